# shellcheck shell=bash
# Recognize an etcd that has had no leader since its start, without waiting for a query to time out.
#
# etcd accepts no connection until it has had a leader. After that it accepts at once, even if it is
# slow to respond. This needs ctl.sh, and a client or an earlier query that has tried to connect.

# Succeed if connections to the client port stay queued for so many tenths of a second.
is_not_accepting() {
    # shellcheck disable=SC2034  # `own_access` sets all four, and they must not reach the caller.
    local url='' ca cert key
    local tenths=$1 port left
    own_access
    port=${url##*:}
    printf -v port :%04X "${port%%/*}" 2> /dev/null
    for ((left = tenths; left >= 0; left--)); do
        has_only_queued_connections "$port" || return 1
        [ "$left" = 0 ] || sleep 0.1
    done
}

# The argument is a port as /proc/net/tcp has it, such as :094B.
has_only_queued_connections() {
    local port=$1
    in_client_network cat /proc/net/tcp /proc/net/tcp6 2> /dev/null | awk -v port="$port" '
        substr($2, length($2) - 4) != port {next}
        # State 0A is a listening socket. Field 5 ends with the length of its queue.
        $4 == "0A" && $5 !~ /:0+$/ {waiting = 1; next}
        # A connection gets an inode, which is field 10, when it is accepted.
        $4 == "0A" || $10 > 0 {accepts = 1}
        END {exit !waiting || accepts}'
}
