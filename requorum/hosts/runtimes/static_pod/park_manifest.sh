# shellcheck shell=bash
# Stop OpenShift's etcd pod by moving its manifest away, and wait until etcd stays gone.
#
# This needs move_manifest.sh, node_service.sh, pod_processes.sh, `etcd_lives`, `close_stalled`
# and the change's `holds`.

# The first comes from facts/preamble.py, and the others from changes.py.
: "${etcd_wal_dir=}" "${manifest_home=}" "${pod_exit_seconds=}" "${pod_settle_seconds=}"

await_parked_pod() {
    local node_unit=$1 destination=$2 may_start=$3
    local begun=$SECONDS last_seen=$SECONDS last_signal='' pod_pids
    while true; do
        if holds; then
            # If the node service itself has stopped a steady pod, then it starts no other.
            [[ -z $last_signal && -z $may_start ]] && return 0
            # Otherwise a start may be under way, so etcd must stay gone for a while.
            ((SECONDS - last_seen >= pod_settle_seconds)) && return 0
        fi
        if etcd_lives; then
            last_seen=$SECONDS
            pod_pids=$(member_pod_processes)
            if [ -n "$pod_pids" ]; then
                # shellcheck disable=SC2086  # Each ID is an argument.
                signal_late $((SECONDS - begun)) $pod_pids
            fi
        fi
        if ((SECONDS - begun > pod_exit_seconds)); then
            report_etcd_outliving_manifest "$pod_exit_seconds" "$destination"
            echo "If it was started outside the pods, kill it by hand." \
                "Otherwise read the node service's log:" >&2
            echo "  journalctl -u $node_unit" >&2
            return 1
        fi
        close_stalled
        sleep 0.1
    done
}

park_manifest() {
    local node_unit=$1 destination=$2
    local is_steady='' may_start=''
    if etcd_lives; then
        require_node_service "$node_unit" || return 1
        # Without a WAL, this process may be part of a crash loop.
        if [ -d "${etcd_wal_dir:-/}" ]; then
            is_steady=yes
        fi
    fi
    # The node service finishes a start that it has begun, even without the manifest.
    if [[ -z $is_steady && -f $manifest_home ]] && systemctl is-active -q "$node_unit"; then
        may_start=yes
    fi
    move_manifest "$destination" || return 1
    await_parked_pod "$node_unit" "$destination" "$may_start"
}
