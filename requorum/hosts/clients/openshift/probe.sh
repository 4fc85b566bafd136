# shellcheck shell=bash
# Write, read, watch and delete a Service through this master's API server.
# `probe` in api.py says what that shows, and why it is a Service. It needs `here` from there.

: "${probe_namespace=}" "${probe_watch_path=}" "${probe_watch_seconds=}" "${probe_event_seconds=}"

# The argument is the command that restarts this API server, for the advice after a failure.
probe_master_api() {
    local restart_advice=$1 probe value output
    # The name must be a DNS label of at most 63 characters, which a host name need not be.
    probe=requorum-probe-$(uname -n | cksum | cut -d ' ' -f 1)
    # The value tells this Service from an earlier run's, which a stale cache may still have.
    value="$(uname -n)/$$/$RANDOM$RANDOM"
    # An interrupted run may have left one.
    delete_probe_service > /dev/null 2>&1

    if ! output=$(print_probe_service | here create -f - 2>&1); then
        report_probe_failure write "$output"
        return 1
    fi
    output=$(here get service "$probe" -n "$probe_namespace" \
        -o 'jsonpath={.metadata.annotations.probe}' < /dev/null 2>&1)
    if [ "$output" != "$value" ]; then
        report_probe_failure read "$output"
        return 1
    fi
    watch_and_delete_probe
}

print_probe_service() {
    printf '{"apiVersion":"v1","kind":"Service","spec":{"clusterIP":"None","ports":[{"port":9}]},'
    printf '"metadata":{"name":"%s","namespace":"%s","annotations":{"probe":"%s"}}}' \
        "$probe" "$probe_namespace" "$value"
}

delete_probe_service() {
    here delete service "$probe" -n "$probe_namespace" < /dev/null
}

report_probe_failure() {
    local action=$1 output=$2
    echo "The API server of this master cannot $action with quorum: ${output:-no response}" >&2
}

# Even after a failure, this deletes the Service and ends the watch.
watch_and_delete_probe() {
    local events watcher output result=0
    # oc replaces the subshell, so the first line is the process to end afterwards.
    exec {events}< <(
        echo "$BASHPID"
        by='exec' here get --raw "$probe_watch_path$probe" \
            --request-timeout="${probe_watch_seconds}s" < /dev/null 2>&1
    )
    read -r watcher <&"$events"
    wait_for_probe_event ADDED || result=1
    if ! output=$(delete_probe_service 2>&1); then
        report_probe_failure delete "$output"
        result=1
    fi
    # ADDED may come from the cache's initial list. Only DELETED shows that it still follows etcd.
    if [ "$result" = 0 ]; then
        wait_for_probe_event DELETED || result=1
    fi
    kill "$watcher" 2> /dev/null
    exec {events}<&-
    return "$result"
}

wait_for_probe_event() {
    local type=$1 line='' last='no event'
    while IFS= read -r -t "$probe_event_seconds" line <&"$events"; do
        [[ $line == *'"type":"'"$type"'"'*"$value"* ]] && return 0
        last=$line
    done
    # The watch shows only our own probe. As JSON, it would be redacted like a service log.
    last=${last//'"'/}
    {
        echo "expected the Service $probe as $type in a watch through the API of $(uname -n)," \
            "within $probe_event_seconds s; found ${last:0:200}"
        echo "Unless that shows another cause, the watch cache is stale because etcd's revision" \
            "went back. Run on that master:"
        echo "$restart_advice"
    } >&2
    return 1
}
