# shellcheck shell=bash
# Tell whether a joiner is still receiving the database. Run this before its start.

: "${receiving_dir=}" "${receiving_max_periods=}"

# etcd receives a snapshot under one name and renames it twice, so the largest file is measured.
print_received_bytes() {
    {
        echo 0
        find -H "$receiving_dir" -maxdepth 1 -type f -printf '%s\n' 2> /dev/null
    } | sort -n | tail -n 1
}

# Succeed if the wait is to start over, because more than a mebibyte has arrived since the last call.
is_receiving() {
    local before=$received_bytes
    received_bytes=$(print_received_bytes)
    ((received_bytes - before > 1024 * 1024)) || return 1
    # A member that receives the database again and again must still fail.
    receiving_period=$((receiving_period + 1))
    ((receiving_period <= receiving_max_periods))
}

received_bytes=$(print_received_bytes)
receiving_period=1
