# shellcheck shell=bash
# Wait until the node service has restarted etcd's pod after an edit of its manifest.
# This needs `etcd_lives`. The wait also needs node_service.sh and the change's `holds`.

# These come from `AwaitPod` in changes.py. The ticks are the old process's start time since boot.
: "${old_pod_pid=}" "${old_pod_ticks=}" "${manifest_home=}" "${pod_restart_seconds=}"

is_old_pod_running() {
    local stat
    read -r stat 2> /dev/null < "/proc/$old_pod_pid/stat" || return 1
    # shellcheck disable=SC2086  # This splits the fields that follow the process's name.
    set -- ${stat##*) }
    # Process IDs are reused, so compare the start time too.
    [ "${20}" = "$old_pod_ticks" ]
}

# Succeed if no restart of the old process is to be expected. The times are in milliseconds.
is_old_pod_current() {
    local uptime now edited ticks_per_second edit_age process_age
    read -r uptime _ < /proc/uptime || return 1
    now=$(($(date +%s%N) / 1000000)) || return 1
    edited=$(stat -c %.3Y "$manifest_home") || return 1
    ticks_per_second=$(getconf CLK_TCK 2> /dev/null || echo 100)
    edit_age=$((now - ${edited/[.,]/}))
    process_age=$((10#${uptime/./} * 10 - old_pod_ticks * 1000 / ticks_per_second))
    # A process that is younger than the edit is already the result of the restart.
    ((process_age < edit_age)) && return 0
    # There is no restart if the edit has restored the manifest that the node service last saw.
    ((edit_age >= pod_restart_seconds * 1000))
}

has_pod_restarted() {
    local may_stay=$1
    if is_old_pod_running; then
        # The caller allows this if the edit may cause no restart, so that waiting would be in vain.
        [ -n "$may_stay" ] && is_old_pod_current
    else
        etcd_lives
    fi
}

await_pod_restart() {
    local pod_patience=$1 begun=$SECONDS
    # shellcheck disable=SC2034  # `signal_late` keeps its state here.
    local last_signal=''
    until holds; do
        ((SECONDS - begun < pod_patience)) || return 1
        if is_old_pod_running; then
            signal_late $((SECONDS - begun)) "$old_pod_pid"
        fi
        sleep 0.1
    done
}
