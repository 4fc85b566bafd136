# shellcheck shell=bash
# Stop and start the static pods of the control plane, for the changes in changes.py.
# It needs pids.sh, and `holds` from the change's script.

: "${active_manifests=}" "${parked_manifests=}" "${kubelet_unit=}"

# The verb is `restart` or `try-restart`.
restart_control_plane_kubelet() {
    local verb=$1
    # This clears systemd's start limit, which would refuse the restart.
    systemctl reset-failed "$kubelet_unit" 2> /dev/null
    systemctl "$verb" "$kubelet_unit"
}

# The arguments are the seconds between SIGTERM and SIGKILL, and then the components.
stop_components() {
    local grace=$1 component
    shift
    # shellcheck disable=SC2174  # Only the last directory needs the mode.
    mkdir -p -m 0700 "$parked_manifests" || return 1
    for component; do
        # An interrupted attempt may have parked it already.
        [ -e "$active_manifests/$component.yaml" ] || continue
        mv -fT "$active_manifests/$component.yaml" "$parked_manifests/$component.yaml" || return 1
    done
    sync "$active_manifests" "$parked_manifests" || return 1
    # A kubelet that has not reached an API server since its start ignores a removed manifest, and
    # would replace the processes.
    restart_control_plane_kubelet try-restart || return 1

    changed_components=("$@")
    # shellcheck disable=SC2317,SC2329  # The change's script calls it after a failure.
    found() {
        echo "the processes $(pids_of "${changed_components[@]}") are still running"
    }
    end_component_processes "$grace" "$@"
}

end_component_processes() {
    local grace=$1 signal=TERM begun=$SECONDS pids
    shift
    while true; do
        pids=$(pids_of "$@")
        [ -n "$pids" ] || return 0
        [ $((SECONDS - begun)) -lt "$grace" ] || signal=KILL
        [ $((SECONDS - begun)) -lt $((grace + 20)) ] || return 1
        # shellcheck disable=SC2086  # Each process is one word.
        kill "-$signal" $pids 2> /dev/null
        # A second SIGTERM would cut the shutdown short. Signal 0 does nothing.
        [ "$signal" = KILL ] || signal=0
        sleep 0.05
    done
}

restore_component_manifests() {
    local component active parked
    for component; do
        active=$active_manifests/$component.yaml
        parked=$parked_manifests/$component.yaml
        [ -e "$parked" ] || continue
        if [ -e "$active" ]; then
            # A manifest that kubeadm or an operator has written in the meantime is the newer one.
            mv -fT "$parked" "$parked.replaced" || return 1
        else
            mv -T "$parked" "$active" || return 1
        fi
    done
    sync "$active_manifests" "$parked_manifests" || return 1
    # The directory stays while anything else is parked in it.
    rmdir "$parked_manifests" 2> /dev/null
    return 0
}

# The arguments are the seconds that the kubelet gets to act by itself, and then the components.
start_components() {
    local notice_seconds=$1
    shift
    changed_components=("$@")
    # shellcheck disable=SC2317,SC2329  # The change's script calls it after a failure.
    found() {
        local component
        for component in "${changed_components[@]}"; do
            [ -n "$(pids_of "$component")" ] || echo "$component has no process, or it ends at once."
        done
    }
    if systemctl is-active -q "$kubelet_unit" && wait_for_components "$notice_seconds"; then
        return 0
    fi
    # A restart ends a pod's back-off, which lasts up to five minutes.
    restart_control_plane_kubelet restart && wait_for_components 60
}

wait_for_components() {
    local components_deadline=$((SECONDS + $1))
    until holds; do
        [ "$SECONDS" -lt "$components_deadline" ] || return 1
        sleep 0.2
    done
}
