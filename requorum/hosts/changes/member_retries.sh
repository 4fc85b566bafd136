# shellcheck shell=bash
# Repeat a change of the member list while etcd refuses it, as it does briefly after a join.

# An array of the messages that cause a retry.
: "${transient_member_errors=}"

is_transient_member_error() {
    local output=$1
    local message
    for message in "${transient_member_errors[@]}"; do
        [[ $output != *"$message"* ]] || return 0
    done
    return 1
}

# The further arguments are the command.
retry_member_change() {
    local seconds=$1
    local deadline=$((SECONDS + seconds)) output
    shift
    until output=$("$@" 2>&1); do
        if ! is_transient_member_error "$output" || ((SECONDS >= deadline)); then
            echo "$output" >&2
            return 1
        fi
        sleep 0.1
    done
    return 0
}
