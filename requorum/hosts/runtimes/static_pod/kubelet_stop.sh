# shellcheck shell=bash
# Stop kubeadm's etcd pod without waiting for the kubelet. kubelet.py explains why.
#
# This needs move_manifest.sh, pod_processes.sh, `etcd_lives`, `close_stalled` and the change's
# `holds`.

# These come from kubelet.py.
: "${manifest_home=}" "${pod_term_seconds=}" "${pod_exit_seconds=}"

signal_kubeadm_pod() {
    local signal=$1 peer_port=$2 pids
    pids=$(pod_processes "$peer_port")
    [ -n "$pids" ] || return 0
    # shellcheck disable=SC2086  # Each ID is an argument.
    kill -s "$signal" $pids 2> /dev/null
}

await_kubeadm_pod_exit() {
    local peer_port=$1 destination=$2
    local begun=$SECONDS times_gone=0 next_signal=TERM
    # One look is not enough, because the container runtime may still be finishing a start.
    while ((times_gone < 4)); do
        sleep 0.05
        if holds; then
            times_gone=$((times_gone + 1))
            continue
        fi
        times_gone=0
        # The kubelet would start etcd again after every signal.
        if [ -e "$manifest_home" ]; then
            echo "Something has recreated $manifest_home." >&2
            return 1
        fi
        if ((SECONDS - begun > pod_exit_seconds)); then
            report_etcd_outliving_manifest "$pod_exit_seconds" "$destination"
            echo "If it was started outside the pod, kill it by hand." \
                "Otherwise check whether its disk responds." >&2
            return 1
        fi
        if [ "$next_signal" = TERM ] && ((SECONDS - begun > pod_term_seconds)); then
            echo "etcd is still running $pod_term_seconds s after SIGTERM. Sending SIGKILL."
            next_signal=KILL
        fi
        signal_kubeadm_pod "$next_signal" "$peer_port"
        close_stalled
    done
}

stop_kubeadm_pod() {
    local node_unit=$1 peer_port=$2 destination=$3
    local is_known_to_kubelet=''
    # The connection may be lost, and etcd must still end.
    trap '' PIPE
    if [ -f "$manifest_home" ] || etcd_lives; then
        is_known_to_kubelet=yes
    fi
    move_manifest "$destination" || return 1
    # With neither an active manifest nor a process, there is no pod to stop.
    [ -n "$is_known_to_kubelet" ] || return 0
    signal_kubeadm_pod TERM "$peer_port"
    # This also resets systemd's limit on starts.
    systemctl reset-failed "$node_unit" 2> /dev/null
    # A start that the kubelet has already begun could bring etcd back. A restart makes it forget.
    systemctl try-restart "$node_unit" || return 1
    await_kubeadm_pod_exit "$peer_port" "$destination"
}
