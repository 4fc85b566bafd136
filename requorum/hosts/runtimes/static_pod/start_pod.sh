# shellcheck shell=bash
# Start OpenShift's etcd pod by moving its manifest back, and wait until the change holds.
#
# This needs move_manifest.sh, node_service.sh, the functions of `WATCH_LOG`, start_deadline.sh,
# `forced_by_us` and the change's `holds`.

# The first comes from start_deadline.sh, and the others from changes.py.
: "${start_awaited_since=}" "${manifest_home=}" "${manifest_parked=}" "${pod_back_off_seconds=}"

start_openshift_pod() {
    local node_unit=$1 has_restarted=''
    # The connection may be lost, and --force-new-cluster must still be removed.
    trap '' PIPE
    require_node_service "$node_unit" || return 1
    move_manifest "$manifest_home" || return 1
    begin_start_wait
    while true; do
        holds && return 0
        if [ -z "$has_restarted" ] && ((SECONDS - start_awaited_since >= pod_back_off_seconds)) &&
            ! etcd_lives; then
            has_restarted=yes
            echo "etcd has not started $pod_back_off_seconds s after its manifest was moved back." \
                "Restarting $node_unit to end any back-off." \
                "It may also be waiting for an API server that has no etcd yet," \
                "about 30 s per request."
            systemctl restart "$node_unit"
        fi
        if has_start_failed || is_start_late; then
            break
        fi
        sleep 0.2
    done

    show_failure
    # The node service would otherwise force a new cluster at every restart of the pod.
    if forced_by_us; then
        move_manifest "$manifest_parked"
    fi
    return 1
}
