# shellcheck shell=bash
# Keep the liveness probe of kubeadm's pod from killing etcd while a request blocks it. A restarted
# kubelet has forgotten the failed probes. The caller defines that request as `block_etcd`.

# Restart the kubelet at an interval, until the standard input is closed.
reset_probe_repeatedly() {
    local node_unit=$1 interval=$2
    while true; do
        read -rt "$interval" _
        # Only a timeout gives a status above 128.
        (($? > 128)) || return 0
        echo "etcd is still busy. Restarting $node_unit, so that no probe kills it."
        systemctl reset-failed "$node_unit" 2> /dev/null
        systemctl try-restart "$node_unit"
    done
}

keep_pod_alive() {
    local node_unit=$1 probe_interval=$2 busy_pipe request_status
    # etcd continues even if the connection is lost.
    trap '' PIPE HUP
    # The pipe closes however this script ends, so the restarts end too.
    exec {busy_pipe}> >(reset_probe_repeatedly "$node_unit" "$probe_interval" >&2)
    block_etcd
    request_status=$?
    exec {busy_pipe}>&-
    return "$request_status"
}
