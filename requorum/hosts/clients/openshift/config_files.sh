# shellcheck shell=bash
# Read the configuration of an OpenShift master, for facts.py.

: "${master_config=}"

# End the script unless this host is an OpenShift master whose configuration can be read.
require_master_config() {
    local kubeadm_manifests=$1 kubernetes_answer=$2 reason='Permission denied'
    # The inventory lists the masters of Kubernetes under the same key. Another platform reads those.
    if [[ ! -d ${master_config%/*} && -d $kubeadm_manifests ]]; then
        echo "$kubernetes_answer"
        exit 0
    fi
    [[ -f $master_config && -r $master_config ]] && return 0
    # Only root can be sure that it is missing.
    if [ "$EUID" -eq 0 ]; then
        reason='no such file'
    fi
    echo "$master_config: $reason" >&2
    exit 1
}

print_master_config() {
    local original=$1 sum_heading=$2 config_heading=$3 original_heading=$4
    # The checksum shows whether the text has reached the control node unchanged.
    echo "$sum_heading"
    sha256sum < "$master_config" || exit 1
    echo "$config_heading"
    cat "$master_config" || exit 1
    # The original exists only while a recovery has edited the file.
    printf '\n%s\n' "$original_heading"
    cat "$original" 2> /dev/null || true
}
