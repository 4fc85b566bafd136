# shellcheck shell=bash
# Read the end of etcd's service log under any runtime. Docker may hang, and a journal may be large,
# so those reads have a time limit.
#
# This needs find_runtime.sh, launcher_log.sh, containers/docker.sh, `pod_log` and `select_newest`.

# `find_runtime` sets these.
: "${kind=}" "${profile=}" "${unit=}"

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

# Print the same lines, with the newest first.
reversed_log() {
    local count=$1
    find_runtime
    if has_own_unit; then
        timeout 3 journalctl -u "$unit" -o short-iso --no-pager --all -r -n "$count" 2> /dev/null
    else
        # These logs are read from their oldest line, so a failure takes the newest ones.
        { timed_log "$count" || printf '\nthe log is cut short\n'; } | tac
    fi
}

# Print those of the last lines that `select_newest` selects, each after its time.
logged_matches() {
    local count=$1 pattern=$2 frequent=$3
    reversed_log "$count" | select_newest "$pattern" "$frequent"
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
