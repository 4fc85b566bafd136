# shellcheck shell=bash
# Close the connections on which a stopping etcd waits for a dead peer. It needs `is_own_etcd`.
#
# Without ss, or without Linux 4.5 with INET_DIAG_DESTROY, this does nothing, and etcd gets killed.

# ss shows `timer:(on,TIME,RETRANSMISSIONS)` for a connection with unacknowledged data.
# `stalled_peers` keeps the peers' addresses from one call to the next.
close_stalled() {
    local state from to details
    while read -r state _ _ from to details; do
        # The ss of RHEL 7 prints the process ID without `pid=`.
        [[ $details =~ '"etcd",'(pid=)?([0-9]+) ]] || continue
        # Another application may run its own etcd on this host.
        is_own_etcd "/proc/${BASH_REMATCH[2]}" || continue
        case $details in
            *'"etcd"'*'timer:(on,'*',0)'*)
                # Nothing has been retransmitted yet, so the connection may be healthy. But waiting
                # for a new dial to a peer that has stalled before would cost another second.
                case "$state${stalled_peers-} " in
                    SYN-SENT*" ${to%:*} "*) ss -Ktn src "$from" dst "$to" > /dev/null 2>&1 ;;
                esac
                ;;
            *'"etcd"'*'timer:(on,'*)
                stalled_peers="${stalled_peers-} ${to%:*}"
                # ss lists what it has closed. Unanswered dials recur, so they are not reported.
                ss -Ktn src "$from" dst "$to" 2> /dev/null | grep -qF "$to" &&
                    [ "$state" = ESTAB ] &&
                    echo "closed stalled connection: $from $to"
                ;;
        esac
    done < <(ss -tnpo 2> /dev/null | grep -F 'timer:(on,')
}
