# shellcheck shell=bash
# Restart flanneld, and verify that a new process is ready and that this host's lease is in etcd.
#
# The file `flannel_note` records the pending restart. `docker_options` is written by flanneld, and
# `docker_served` keeps what it was before. It needs `queue_flannel_restart` from changes.py.

: "${flannel_unit=}" "${flannel_note=}" "${flannel_subnet_file=}" "${flannel_seconds=}"
: "${flannel_prefix=}" "${flannel_ca=}" "${flannel_cert=}" "${flannel_key=}" "${flannel_advice=}"
: "${flannel_docker_unit=}" "${docker_options=}" "${docker_served=}" "${docker_restart_seconds=}"

# The arguments are flanneld's endpoints.
restart_flannel() {
    local endpoints=("$@") responses old_state begun subnet
    # A running flanneld keeps its routes, but a new one cannot start without this key.
    if ! responses=$(read_flannel_key config); then
        echo "expected Flannel's network in etcd (v2 API, $flannel_prefix/config)," \
            "found: $responses flanneld was not restarted" >&2
        echo "$flannel_advice" >&2
        return 1
    fi
    old_state=$(print_flannel_state)
    begun=$SECONDS
    # This clears systemd's start limit, which would refuse the restart.
    systemctl reset-failed "$flannel_unit" 2> /dev/null
    # This tells an abort that flanneld may have been restarted.
    chmod u+x "$flannel_note"
    # After an interruption, only the first copy shows what Docker was started with.
    [ -e "$docker_served" ] || cat "$docker_options" 2> /dev/null > "$docker_served"

    queue_flannel_restart || return 1
    wait_for_new_flanneld "$old_state" $((begun + flannel_seconds)) || return 1
    verify_flannel_lease "$subnet" || return 1
    give_docker_its_subnet "$subnet" || return 1
    rm -f "$docker_served" "$flannel_note" && sync "$(dirname "$flannel_note")"
}

# Succeed if one of the endpoints can read a key with quorum. Otherwise print all their responses.
read_flannel_key() {
    local name=$1 endpoint response responses='' tls=()
    [ -z "$flannel_ca" ] || tls+=(--cacert "$flannel_ca")
    [ -z "$flannel_cert" ] || tls+=(--cert "$flannel_cert")
    [ -z "$flannel_key" ] || tls+=(--key "$flannel_key")
    for endpoint in "${endpoints[@]}"; do
        response=$(curl -sS --max-time 5 "${tls[@]}" \
            "$endpoint/v2/keys$flannel_prefix/$name?quorum=true" 2>&1)
        [[ $response == '{"action":"get"'* ]] && return 0
        responses+="$endpoint: $response; "
    done
    echo "$responses"
    return 1
}

print_flannel_state() {
    systemctl show "$flannel_unit" -p ActiveState -p MainPID -p ExecMainStartTimestampMonotonic |
        tr '\n' ' '
}

# It sets `subnet`.
wait_for_new_flanneld() {
    local old_state=$1 deadline=$2 new_state
    until is_new_flanneld_ready; do
        if [ "$SECONDS" -ge "$deadline" ]; then
            echo "expected a new flanneld process to be ready within $flannel_seconds s;" \
                "found: before $old_state, now $new_state" >&2
            journalctl -u "$flannel_unit" -n 5 --no-pager -o cat >&2
            return 1
        fi
        sleep 0.1
    done
}

is_new_flanneld_ready() {
    new_state=$(print_flannel_state) || return 1
    # The restart was only queued, so the old process may still be the active one.
    [ "${new_state#*MainPID=}" != "${old_state#*MainPID=}" ] || return 1
    [[ $new_state = *ActiveState=active* ]] || return 1
    # flanneld writes this file once it has a lease.
    subnet=$(sed -n 's/^FLANNEL_SUBNET=//p' "$flannel_subnet_file" 2> /dev/null) || return 1
    [ -n "$subnet" ]
}

verify_flannel_lease() {
    local subnet=$1 address lease responses
    # The file has the subnet's first host address, and the key has its network address.
    address=${subnet%/*}
    lease=${address%.*}.$((${address##*.} - 1))-${subnet#*/}
    responses=$(read_flannel_key "subnets/$lease") && return 0
    echo "expected the lease of this host in etcd ($flannel_prefix/subnets/$lease)," \
        "found: $responses" >&2
    return 1
}

give_docker_its_subnet() {
    local subnet=$1
    # A restart of Docker also restarts etcd's container, so only a new subnet justifies it.
    [ "$(cat "$docker_served")" != "$(cat "$docker_options")" ] || return 0
    # A stopped Docker reads the options when it starts.
    systemctl is-active --quiet "$flannel_docker_unit" || return 0
    timeout "$docker_restart_seconds" systemctl restart "$flannel_docker_unit" && return 0
    echo "Docker failed to restart." \
        "It needs a restart because Flannel gave this host a new subnet ($subnet)." >&2
    return 1
}
