# shellcheck shell=bash
# Read the log of etcd's static pod, under kubeadm or RKE2.

# This comes from pod_log.py.
: "${pod_logs_glob=}"

# Print the last lines of the log, each after its time.
pod_log() {
    local count=$1 files id
    # shellcheck disable=SC2086  # The variable is a glob.
    mapfile -t files < <(ls -1trLd $pod_logs_glob/*.log $pod_logs_glob/*.log.*[0-9] 2> /dev/null)
    if [ -f "${files[0]}" ]; then
        # The container runtime writes the stream and a flag between the time and etcd's line.
        tail -q -n "$count" "${files[@]}" 2> /dev/null | tail -n "$count" |
            sed -E 's/^([^ ]+) std(out|err) [FP] /\1 /'
    elif type -P crictl > /dev/null; then
        # The kubelet's podLogsDir is elsewhere.
        id=$(timeout -k 1 5 crictl ps --all --latest --quiet --name '^etcd$' \
            --label io.kubernetes.pod.namespace=kube-system 2> /dev/null) || return
        [ -n "$id" ] || return 1
        timeout -k 1 5 crictl logs --timestamps --tail "$count" "$id" 2>&1
    fi
}
