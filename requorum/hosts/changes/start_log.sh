# shellcheck shell=bash
# Read etcd's service log during a start. Run this just before the start, because it notes the time.
#
# It needs starter.sh, `etcd_log` and `etcd_lives`.

# Regular expressions for etcd's fatal errors, and for systemd's report of an exit.
: "${start_log_fatal=}" "${start_log_exited=}"
# How often etcd must fail in the same way.
: "${start_log_repeats=}"
# For how long the kubelet, or any other starter, may be idle.
: "${start_log_kubelet_idle=}" "${start_log_idle=}"
# `find_runtime` sets this.
: "${unit=}"

log_since=$(date +%s)
log_read=$SECONDS
failures=''
idle_checks=0
has_seen_etcd=''

# Succeed if waiting is pointless: etcd keeps failing, or nothing is trying to start it.
has_start_failed() {
    # The callers poll, and the log is read at most once a second.
    [ "$SECONDS" -gt "$log_read" ] || return 1
    # The attempt that is running now may succeed.
    if etcd_lives; then
        has_seen_etcd=yes
        return 1
    fi
    if keeps_failing || is_start_abandoned; then
        return 0
    fi
    log_read=$SECONDS
    return 1
}

keeps_failing() {
    local count
    # The lines are collected, because a pod's log may have only its newest container.
    failures=$(
        { echo "$failures"; logged_since "$log_since" "$start_log_fatal|$start_log_exited"; } |
            sort -u
    )
    # Without their times and process IDs, the lines of the same error are equal.
    read -r count _ < <(tr -d 0-9 <<< "$failures" | sort | uniq -c | sort -rn)
    [ "$count" -ge "$start_log_repeats" ]
}

# Checks are counted rather than seconds, so that a loaded host gets more time.
is_start_abandoned() {
    local limit=$start_log_idle
    is_starter_idle "$log_since" || return 1
    if is_run_by_kubelet; then
        limit=$start_log_kubelet_idle
    fi
    idle_checks=$((idle_checks + 1))
    ((idle_checks >= limit))
}

has_etcd_run() {
    [ -n "$has_seen_etcd" ] || etcd_lives || was_start_attempted "$log_since"
}

show_failure() {
    local fatal
    fatal=$(
        { echo "$failures"; logged_since "$log_since" "$start_log_fatal"; } |
            grep -aE "$start_log_fatal" | sort -u | tail -n 4
    )
    find_runtime
    if has_own_unit && ! has_etcd_run && show_start_obstacle 2> /dev/null; then
        show_starter_log
    elif [ -n "$fatal" ]; then
        echo "etcd exited with this error:"
        # Remove the time, and journald's "HOST PROGRAM[PID]: ".
        sed -E 's/^[^ ]+ ([^ ]+ [^ ]+\[[0-9]+\]: )?//' <<< "$fatal"
    elif ! has_etcd_run; then
        echo "No start of etcd was seen, and the cause is not known."
        show_starter_log
    else
        echo "etcd did not become ready, and the cause is not known."
        show_service_log || show_starter_log
    fi >&2
}

# Fail if systemd shows no reason why it has not run etcd.
show_start_obstacle() {
    print_unmet_conditions "$log_since" | grep -a . || print_failed_preparation "$log_since" | grep -a . ||
        print_failed_dependencies "$log_since" | grep -a .
}

# Fail if that log is empty.
show_service_log() {
    local last_lines
    last_lines=$(etcd_log 8 2> /dev/null | grep -av '^-- No entries')
    [ -n "$last_lines" ] || return 1
    echo "These are the last errors and lines of its service log:"
    etcd_log 400 2>&1 | grep -aiE 'panic:|fatal|no space|denied|cannot|error' | tail -n 8
    printf '%s\n' "$last_lines"
}

show_starter_log() {
    local last_lines
    last_lines=$(starter_log "$log_since" 2> /dev/null | sed 's/^/  /')
    if [ -n "$last_lines" ]; then
        printf '%s\n' "These are the last lines of $unit, which should start it:" "$last_lines"
    elif [ -n "$unit" ]; then
        echo "$unit should start it, but the journal has no new lines from that unit."
    fi
}
