# shellcheck shell=bash
# Print the status, the quorum and the member list of this host's member, which api.py parses.
#
# It stops before any query that would time out without a leader, and gives the reason on standard
# error. That is a finding, so it still succeeds.
# It needs `ctl`, `etcd_lives` and `is_not_accepting`, after `find_runtime`.

: "${unit=}" "${with_health=}" "${PATIENCE=}"

print_member_api() {
    local status members has_quorum=''
    if unit_reports_readiness; then
        is_service_worth_asking || return 0
    else
        is_process_worth_asking || return 0
    fi
    status=$(ctl endpoint status -w json) || return 0
    # The status is a JSON list, or null. etcdctl 2.x prints its help instead.
    if [[ $status != [[n]* ]]; then
        echo "this host's etcdctl does not support the v3 API" >&2
        return 0
    fi
    echo "status=$status"
    if ! has_leader_in_status "$status" || has_just_lost_leader; then
        echo "the member has no leader" >&2
        return 0
    fi

    if [ -n "$with_health" ]; then
        ctl endpoint health 2>&1 | sed 's/^/health=/' &
    fi
    print_quorum_and_alarms "$status" &
    members=$(ctl member list -w json) && echo "list=$members"
    wait
}

# systemd reports etcd as active only once it has had a leader. Before that, every query times out.
is_service_worth_asking() {
    local state
    state=$(systemctl show "$unit" -p ActiveState)
    [ "$state" = ActiveState=active ] && return 0
    # systemd knows nothing about an etcd that was started outside its unit.
    if [[ $state != *=activating ]] && etcd_lives; then
        PATIENCE=${etcd_patience:-3s}
        return 0
    fi
    echo "etcd is not active" >&2
    return 1
}

# A container gives no such signal. Without a leader, it lets one short query time out.
is_process_worth_asking() {
    if ! etcd_lives; then
        echo "etcd is not running" >&2
        return 1
    fi
    # Skip even that query, unless etcd has only just started and may soon have a leader.
    if etcd_lives 5 && is_not_accepting 10; then
        echo "etcd accepts no connections because it has had no leader since it started" >&2
        return 1
    fi
    PATIENCE=${etcd_patience:-3s}
}

has_leader_in_status() {
    local status=$1
    [[ $status == *'"leader":'[1-9]* ]]
}

# For two election timeouts after quorum is lost, a member still names its leader. Notice that before
# the health check and its long timeout, and print the newer status. Set `has_quorum` if the read succeeds.
has_just_lost_leader() {
    local status
    [ -n "$with_health" ] || return 1
    for _ in 1 2; do
        if PATIENCE=1s read_through_quorum 2> /dev/null; then
            has_quorum=yes
            return 1
        fi
        # The member may only be slow. So it must say itself that it has no leader.
        status=$(ctl endpoint status -w json 2> /dev/null) || continue
        if [[ $status == *'"Status"'* ]] && ! has_leader_in_status "$status"; then
            echo "status=$status"
            return 0
        fi
    done
    return 1
}

# A linearizable read succeeds only through a leader that has quorum.
read_through_quorum() {
    ctl get --consistency=l requorum/probe -w json > /dev/null
}

print_quorum_and_alarms() {
    local status=$1
    [ -n "$has_quorum" ] || read_through_quorum || return 0
    echo linear=yes
    # The status of 3.2 and 3.3 has neither this field nor the alarms. List them only now, because
    # without quorum the request would stay in the WAL.
    if [[ $status != *'"raftAppliedIndex"'* ]]; then
        { ctl alarm list || echo "unknown: etcdctl alarm list fails"; } | sed 's/^/alarm=/'
    fi
}
