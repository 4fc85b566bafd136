# shellcheck shell=bash
# Print the end of etcd's service log. This needs `timed_log`.
# `ERRORS_COMMAND` in service_log.py describes the output, and why some lines are left out.

print_last_errors() {
    local separator=$1 recent_log
    echo "$(date +%s.%N) $(cut -d ' ' -f 1 /proc/uptime)"
    recent_log=$(timed_log 400 2>/dev/null | grep -avE 'took too long|request stats|trace\[')
    printf '%s\n' "$recent_log" |
        grep -aiE '"level":"(warn|error|fatal|panic)"| [WEC] \| |error|fail|cannot|could not|mismatch|file descriptor' |
        grep -avE '"level":"(info|debug)"|rejected connection.*EOF' |
        grep -avE 'simple token is not|grpc server on single port|insecure client requests|unrecognized environment' |
        tail -n 100 | cut -c 1-1500
    echo "$separator"
    printf '%s\n' "$recent_log" | tail -n 60 | cut -c 1-800
}
