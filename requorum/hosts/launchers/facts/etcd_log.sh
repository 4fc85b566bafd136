# shellcheck shell=bash
# Read the end of etcd's service log under any runtime. Docker may hang, and a journal may be large,
# so those reads have a time limit.
#
# This needs find_runtime.sh, launcher_log.sh, containers/docker.sh and `pod_log`.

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

# Print those of the last lines that match a pattern, each after its time. Of the lines that match
# `frequent` with the same text, only the newest ten are printed.
logged_matches() {
    local count=$1 pattern=$2 frequent=$3
    find_runtime
    # The log is read backwards, so that a limit cuts off only its oldest lines.
    if has_own_unit; then
        timeout 3 journalctl -u "$unit" -o short-iso --no-pager --all -r -n "$count" 2> /dev/null
    else
        timed_log "$count" | tac
    fi | LC_ALL=C grep -aE "$pattern" | cut -c 1-450 | awk -v frequent="$frequent" '
        match($0, frequent) && ++seen[substr($0, RSTART, RLENGTH)] > 10 {next}
        {print}
        ++printed == 1500 {exit}' | tac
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
