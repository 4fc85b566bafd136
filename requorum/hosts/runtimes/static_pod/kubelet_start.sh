# shellcheck shell=bash
# Start kubeadm's etcd pod: call `launch_kubeadm_pod`, and then `await_kubeadm_pod`.
#
# Invariant: if a forced start fails or is terminated, the manifest is left parked, without the
# flag. `RunPod` in kubelet.py explains the order of the steps.
#
# This needs move_manifest.sh, the functions of `WATCH_LOG`, `dial`, `serves`, start_deadline.sh,
# `forced_by_us` and `remove_manifest_force`.

# This comes from facts/preamble.py.
: "${etcd_client_urls=}"
# These come from start_deadline.sh.
: "${start_patience=}" "${start_awaited_since=}"
# These come from kubelet.py.
: "${manifest_home=}" "${manifest_parked=}" "${pod_node_unit=}" "${pod_must_serve=}"
: "${pod_retry_seconds=}" "${pod_probe_seconds=}"

# Wait briefly for the client port, once. etcdctl pauses for a second after a refused connection.
await_port() {
    local address=${etcd_client_urls%%,*}
    address=${address#*://}
    [[ -z $has_awaited_port && $address == *:* ]] || return 0
    has_awaited_port=yes
    for _ in {1..20}; do
        dial 1 "${address%:*}" "${address##*:}" 2> /dev/null && break
        sleep 0.05
    done
    return 0
}

is_pod_ready() {
    etcd_lives || return 1
    # shellcheck disable=SC2034  # `show_failure` reads it.
    has_seen_etcd=yes
    [ -n "$pod_must_serve" ] || return 0
    await_port
    serves
}

control_kubelet() {
    local verb=$1
    # This also resets systemd's limit on starts.
    systemctl reset-failed "$pod_node_unit" 2> /dev/null
    systemctl "$verb" "$pod_node_unit"
}

restart_kubelet() {
    control_kubelet restart
    kubelet_started_at=$SECONDS
}

# Take any force away, print the reason that the arguments give, and fail.
give_up_pod_start() {
    # A further signal must not interrupt the removal of the flag.
    trap '' INT TERM
    if [ -n "$is_pod_forced" ]; then
        move_manifest "$manifest_parked" && remove_manifest_force
    fi
    show_failure
    # The kubelet may have been stopped, or may still remember the forced pod.
    if [ -n "$is_pod_forced" ]; then
        control_kubelet restart
    fi
    echo "$*" >&2
    return 1
}

check_pod_deadline() {
    is_start_late || return 0
    give_up_pod_start "etcd is not serving after $start_patience s."
}

# Call this while etcd has no process.
end_back_off() {
    if has_start_failed; then
        give_up_pod_start "etcd is not running after $((SECONDS - start_awaited_since)) s."
    elif ((SECONDS - kubelet_started_at >= pod_retry_seconds)); then
        echo "etcd is not running after $((SECONDS - start_awaited_since)) s." \
            "Restarting $pod_node_unit to end any back-off."
        restart_kubelet
        # The interval doubles, so that an image pull can finish.
        pod_retry_seconds=$((pod_retry_seconds * 2))
    fi
}

# Call this while etcd runs but is not ready.
reset_probes() {
    ((SECONDS - kubelet_started_at >= pod_probe_seconds)) || return 0
    echo "etcd is still starting. Restarting $pod_node_unit, so that no probe kills it."
    restart_kubelet
}

await_ordinary_start() {
    until is_pod_ready; do
        check_pod_deadline || return 1
        if etcd_lives; then
            reset_probes
        else
            end_back_off || return 1
        fi
        sleep 0.1
    done
}

await_pod_process() {
    while true; do
        check_pod_deadline || return 1
        etcd_lives && return 0
        end_back_off || return 1
        sleep 0.1
    done
}

unforce_running_pod() {
    # containerd kills a container if the kubelet ends before the request to start it has returned.
    sleep 1
    # A running kubelet would react to the changes of the manifest.
    control_kubelet stop || return 1
    move_manifest "$manifest_parked" || return 1
    remove_manifest_force
}

await_forced_start() {
    await_pod_process || return 1
    if ! unforce_running_pod; then
        give_up_pod_start "The flag could not be removed."
        return 1
    fi
    sleep 0.1
    until is_pod_ready; do
        check_pod_deadline || return 1
        # The kubelet is stopped, so nothing restarts etcd now.
        if ! etcd_lives; then
            give_up_pod_start "etcd has exited after its start with --force-new-cluster."
            return 1
        fi
        sleep 0.1
    done
}

launch_kubeadm_pod() {
    # The connection may be lost, and --force-new-cluster must still be removed.
    trap '' PIPE HUP
    if forced_by_us; then
        is_pod_forced=yes
    fi
    trap 'give_up_pod_start "The start was interrupted."; exit 1' INT TERM
    move_manifest "$manifest_home" || return 1
    if ! control_kubelet start; then
        give_up_pod_start "$pod_node_unit does not start."
        return 1
    fi
    begin_start_wait
    kubelet_started_at=$SECONDS
}

await_kubeadm_pod() {
    if [ -n "$is_pod_forced" ]; then
        await_forced_start || return 1
    else
        await_ordinary_start || return 1
    fi
    # A forced start has parked the manifest again.
    move_manifest "$manifest_home"
}
