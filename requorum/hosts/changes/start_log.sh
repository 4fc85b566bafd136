# shellcheck shell=bash
# Read etcd's service log during a start. Run this just before the start, because it notes the time.
#
# It needs `timed_log`, `etcd_log` and `etcd_lives`.

# Regular expressions for etcd's fatal errors, and for systemd's report of an exit.
: "${start_log_fatal=}" "${start_log_exited=}"
# How often etcd must fail in the same way.
: "${start_log_repeats=}"

log_since=$(date +%s)
log_read=$SECONDS
failures=''

# Print the matching lines of this start alone, so that an earlier failure is not blamed.
logged() {
    local pattern=$1
    local at text
    timed_log 2000 2> /dev/null | grep -aE "$pattern" | tail -n 12 | while read -r at text; do
        [ "$(date -d "$at" +%s 2> /dev/null || echo 0)" -lt "$log_since" ] ||
            printf '%s\n' "$at $text"
    done
}

keeps_failing() {
    local count
    # The callers poll, and the log is read at most once a second.
    [ "$SECONDS" -gt "$log_read" ] || return 1
    # The attempt that is running now may succeed.
    ! etcd_lives || return 1
    # The lines are collected, because a pod's log may have only its newest container.
    failures=$({ echo "$failures"; logged "$start_log_fatal|$start_log_exited"; } | sort -u)
    log_read=$SECONDS
    # Without their times and process IDs, the lines of the same error are equal.
    read -r count _ < <(tr -d 0-9 <<< "$failures" | sort | uniq -c | sort -rn)
    [ "$count" -ge "$start_log_repeats" ]
}

show_failure() {
    local fatal
    fatal=$(
        { echo "$failures"; logged "$start_log_fatal"; } |
            grep -aE "$start_log_fatal" | sort -u | tail -n 4
    )
    if [ -n "$fatal" ]; then
        echo "etcd exited with this error:"
        # Remove the time, and journald's "HOST PROGRAM[PID]: ".
        sed -E 's/^[^ ]+ ([^ ]+ [^ ]+\[[0-9]+\]: )?//' <<< "$fatal"
    else
        echo "etcd did not become ready. These are the last errors and lines of its service log:"
        etcd_log 400 2>&1 | grep -aiE 'panic:|fatal|no space|denied|cannot|error' | tail -n 8
        etcd_log 8
    fi >&2
}
