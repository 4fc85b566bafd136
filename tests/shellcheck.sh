#!/usr/bin/env bash
# Run ShellCheck on CI's script and on every .sh file, committed or not.
set -euo pipefail
cd "$(dirname "$0")/.."

# These scripts are older than this check. Do not add to the list.
unchecked=(
    bench/backup_floor.sh
    bench/floor.sh
    bench/kubeadm_floor.sh
    bench/restore_floor.sh
    bench/undelete_floor.sh
    lab/standins/etcdctl.sh
    lab/standins/rhel7/options.sh
)

git ls-files -z --cached --others --exclude-standard -- .ci/run '*.sh' "${unchecked[@]/#/:!}" | xargs -0 shellcheck
