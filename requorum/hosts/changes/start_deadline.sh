# shellcheck shell=bash
# Limit the wait for etcd's start. The time starts over while a joiner is receiving the database.
# Run this before the start.

# `receiving_dir` is empty unless the member is a joiner.
: "${start_patience=}" "${receiving_dir=}" "${receiving_max_periods=}"

# etcd receives a snapshot under one name and renames it twice, so the largest file is measured.
print_received_bytes() {
    {
        echo 0
        find -H "$receiving_dir" -maxdepth 1 -type f -printf '%s\n' 2> /dev/null
    } | sort -n | tail -n 1
}

# Succeed if etcd waits for its disk in most of some samples. A new member syncs dozens of times before it is ready.
is_waiting_for_disk() {
    local waiting=0
    for _ in 1 2 3 4 5; do
        if grep -qsF '(etcd) D ' /proc/[0-9]*/task/*/stat; then
            waiting=$((waiting + 1))
        fi
        sleep 0.2
    done
    ((waiting >= 3))
}

# Succeed if the wait is to start over, because more than a mebibyte has arrived since the last call,
# or because the disk holds etcd up.
is_receiving() {
    local before=$received_bytes
    [ -n "$receiving_dir" ] || return 1
    received_bytes=$(print_received_bytes)
    ((received_bytes - before > 1024 * 1024)) || is_waiting_for_disk || return 1
    # A member that receives the database again and again must still fail.
    receiving_period=$((receiving_period + 1))
    ((receiving_period <= receiving_max_periods))
}

begin_start_wait() {
    start_awaited_since=$SECONDS
}

is_start_late() {
    ((SECONDS - start_awaited_since >= start_patience)) || return 1
    is_receiving || return 0
    begin_start_wait
    return 1
}

[ -z "$receiving_dir" ] || received_bytes=$(print_received_bytes)
receiving_period=1
