# shellcheck shell=bash
# Read the metrics of a server's etcd, and time its commits. performance.py parses the output.
# It needs `ask_gateway` from server.sh, and `print_process_load`.

: "${server_dir=}" "${gateway=}"

print_metrics() {
    local metrics_url=$1 pattern=$2 seconds=$3 pid=$4 tls=$server_dir/tls/etcd
    curl -sS --noproxy '*' --max-time "$seconds" \
        --cacert "$tls/server-ca.crt" --cert "$tls/client.crt" --key "$tls/client.key" \
        "$metrics_url/metrics" | grep -aE "$pattern"
    [ -z "$pid" ] || print_process_load "$pid"
}

# The two requests of `time_commits`.
list_alarms() {
    local seconds=$1 answer
    answer=$(ask_gateway "$server_dir" "$gateway/v3/maintenance/alarm" '{"action":"GET"}' "$seconds" 2>&1)
    echo "$answer"
    # curl also exits with 0 if etcd answers with an error.
    [[ $answer == *'"header"'* ]]
}

ask_for_empty_key() {
    ask_gateway "$server_dir" "$gateway/v3/kv/range" '{}' "$1"
}
