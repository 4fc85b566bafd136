# shellcheck shell=bash
# Ask Patroni's nodes for their state, all at once.

patroni_answers=()

# The request has no credentials, so etcd's hosts need not know Patroni's CA.
get_patroni_state() {
    local scheme=$1 host=$2 port=$3
    local request=$'GET /patroni HTTP/1.0\r\n\r'
    if [ "$scheme" = https ]; then
        openssl s_client -quiet -connect "$host:$port" <<< "$request"
    else
        # bash takes an IPv6 address without its brackets.
        exec 3<> "/dev/tcp/${host//[][]/}/$port" && echo "$request" >&3 && cat <&3
    fi
}
# `timeout` cannot run a function, so another bash has to inherit it.
export -f get_patroni_state

# Print the node's number and its response. The other arguments are those of `get_patroni_state`.
ask_patroni() {
    local number=$1 response
    shift
    response=$(timeout 4 bash -c 'get_patroni_state "$@"' - "$@" 2> /dev/null |
        head -c 65536 | base64 -w0)
    echo "$number $response"
}

# Each answer has a pipe of its own, so that long ones do not interleave.
begin_patroni_request() {
    local pipe
    exec {pipe}< <(ask_patroni "$@")
    patroni_answers+=("$pipe")
}

print_patroni_answers() {
    local pipe
    for pipe in "${patroni_answers[@]}"; do
        cat <&"$pipe"
    done
}
