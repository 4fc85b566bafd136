# shellcheck shell=bash
# Read the end of etcd's service log under any runtime. Docker may hang, and a journal may be large,
# so those reads have a time limit.
#
# This needs find_runtime.sh, launcher_log.sh and containers/docker.sh.

# `find_runtime` sets the first three, and runtime.py sets the last.
: "${kind=}" "${profile=}" "${unit=}" "${pod_logs_glob=}"

# Print the last lines of kubeadm's etcd, each after its time.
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

# Print the last lines, each after its time.
timed_log() {
    local count=$1
    find_runtime
    case $kind-$profile in
        data-only-*) launcher_log "$count" ;;
        compose-*) service_log --timestamps --tail "$count" ;;
        static-pod-kubeadm) pod_log "$count" ;;
        static-pod-*) timeout -k 1 5 master-logs etcd etcd --timestamps --tail "$count" 2>&1 ;;
        *) timeout -k 1 5 journalctl -u "$unit" -n "$count" --no-pager --all -o short-iso ;;
    esac
}

# Print the newest of the last lines that matches a pattern, after its time.
last_logged() {
    local count=$1 pattern=$2
    find_runtime
    if has_own_unit; then
        # The journal can be read backwards, which ends at the first match.
        timeout 5 journalctl -u "$unit" -o short-iso --no-pager -r -n "$count" 2> /dev/null |
            grep -m 1 -E "$pattern"
    else
        timed_log "$count" | grep -E "$pattern" | tail -n 1
    fi
}

# Print the last lines as etcd wrote them.
etcd_log() {
    local count=$1
    find_runtime
    case $kind-$profile in
        data-only-*) launcher_log "$count" | cut -d ' ' -f 2- ;;
        compose-*) service_log --tail "$count" ;;
        static-pod-kubeadm) pod_log "$count" | sed -E 's/^[0-9]{4}-[^ ]+ //' ;;
        static-pod-*) timeout -k 1 5 master-logs etcd etcd --tail "$count" 2>&1 ;;
        *) timeout -k 1 5 journalctl -u "$unit" -n "$count" --no-pager -o cat ;;
    esac
}
