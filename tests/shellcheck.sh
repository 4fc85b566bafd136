#!/usr/bin/env bash
# Run ShellCheck on CI's script and on every .sh file, committed or not.
set -euo pipefail
cd "$(dirname "$0")/.."

if ! command -v shellcheck > /dev/null || ! git rev-parse --git-dir > /dev/null; then
    echo "The shell scripts were NOT checked. That needs ShellCheck, git and a clone." >&2
    [ "${CI:-}" != true ] || exit 1
    exit 0
fi

git ls-files -z --cached --others --exclude-standard -- .ci/run '*.sh' | xargs -0 shellcheck
