# shellcheck shell=bash
# Time requests that etcd has to commit. `parse_commits` in run/performance/facts.py reads the output.

print_milliseconds() {
    echo $(($(date +%s%N) / 1000000))
}

# The first two arguments name functions, which get the seconds that they may take. `request` lists the
# alarms, and prints any error. `connect` asks for an empty key, which etcd rejects without using its
# disk or its peers. That takes the client's start, the name lookup, the connection and the handshake.
time_commits() {
    local request=$1 connect=$2 limit_seconds=$3 quick_milliseconds=$4 began error milliseconds overhead
    for _ in 1 2; do
        began=$(print_milliseconds)
        if error=$("$request" "$limit_seconds" 2>&1); then
            error=
        else
            error=${error:-the request has failed}
        fi
        milliseconds=$(($(print_milliseconds) - began))
        if ((milliseconds > quick_milliseconds / 2)); then
            began=$(print_milliseconds)
            "$connect" "$limit_seconds" &> /dev/null
            overhead=$(($(print_milliseconds) - began))
            # If even this has timed out, the failed request may never have reached the member.
            [[ -z $error ]] || ((overhead < limit_seconds * 1000)) || return 0
            milliseconds=$((milliseconds - overhead))
        fi
        echo "commit=$milliseconds ${error//$'\n'/ }"
        [[ -z $error ]] && ((milliseconds <= quick_milliseconds)) || return 0
    done
}
