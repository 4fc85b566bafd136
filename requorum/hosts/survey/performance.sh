# shellcheck shell=bash
# Read the metrics of this host's member, and time its commits. performance.py parses the output.
# It needs `ctl`, `http_get` and `print_process_load`.

: "${pid=}" "${etcd_login=}"

# Print the lines that match a pattern, from the first of some URLs that has them.
print_metrics() {
    local pattern=$1 seconds=$2 metrics_url
    shift 2
    for metrics_url; do
        http_get "$metrics_url" /metrics "$seconds" 2> /dev/null | grep -aE "$pattern" && break
        # A member that does not answer would let every URL time out.
        [ "${PIPESTATUS[0]}" != 124 ] || break
    done
    print_process_load "$pid"
}

# Run this command, which is `time_commits` with its arguments, and log in only if etcd demands that.
# Most releases list the alarms without a login, and checking a password takes longer than a commit.
log_in_if_denied() {
    local output
    output=$(etcd_login='' "$@")
    if [[ -n $etcd_login && $output =~ user\ name|permission\ denied ]]; then
        "$@"
    else
        echo "$output"
    fi
}

# The two requests of `time_commits`.
list_alarms() {
    PATIENCE=${1}s ctl alarm list
}

ask_for_empty_key() {
    # A login takes a commit.
    etcd_login='' PATIENCE=${1}s ctl get ''
}
