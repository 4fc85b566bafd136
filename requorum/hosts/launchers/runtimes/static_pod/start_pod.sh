# shellcheck shell=bash
# Start OpenShift's etcd pod by moving its manifest back, and wait until the change holds.
#
# This needs move_manifest.sh, node_service.sh, the functions of `WATCH_LOG`, `is_receiving`,
# `forced_by_us` and the change's `holds`.

# These come from changes.py.
: "${manifest_home=}" "${manifest_parked=}" "${pod_back_off_seconds=}"

start_openshift_pod() {
    local node_unit=$1 pod_patience=$2
    local begun has_restarted=''
    # The connection may be lost, and --force-new-cluster must still be removed.
    trap '' PIPE
    require_node_service "$node_unit" || return 1
    move_manifest "$manifest_home" || return 1
    begun=$SECONDS
    while true; do
        holds && return 0
        if [ -z "$has_restarted" ] && ((SECONDS - begun >= pod_back_off_seconds)) && ! etcd_lives; then
            has_restarted=yes
            echo "etcd has not started $pod_back_off_seconds s after its manifest was moved back." \
                "Restarting $node_unit to end any back-off." \
                "It may also be waiting for an API server that has no etcd yet," \
                "about 30 s per request."
            systemctl restart "$node_unit"
        fi
        keeps_failing && break
        if ((SECONDS - begun >= pod_patience)); then
            # The time starts over while a database is arriving.
            is_receiving || break
            begun=$SECONDS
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
