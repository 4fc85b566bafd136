# shellcheck shell=bash
# Run etcdctl with the v2 API against this host's member, with the credentials of `ctl`.
# It needs ctl.sh.

: "${etcd_login=}"

ctl2() {
    local url='' ca='' cert='' key='' etcdctl options
    own_access
    # The first option keeps etcdctl from turning to other members. The default timeouts, 2 s and
    # 5 s, are too short under load.
    options=(--no-sync --endpoints="$url" --timeout 30s --total-timeout 60s)
    [ -z "$ca" ] || options+=(--ca-file="$ca")
    [ -z "$cert" ] || options+=(--cert-file="$cert" --key-file="$key")
    if ! etcdctl=$(tool etcdctl); then
        echo "no etcdctl was found" >&2
        return 127
    fi
    ETCDCTL_API=2 ETCDCTL_USERNAME=$etcd_login with_names "$etcdctl" "${options[@]}" "$@"
}

# Run `ctl2` for at most so many seconds, because some v2 commands have no timeout.
ctl2_within() {
    local seconds=$1 functions
    shift
    # `timeout` cannot run a function, so a new bash gets the definitions.
    functions=$(declare -f addresses_for dial find_container_pid in_client_network with_names \
        own_access choose_own_url is_url_open_here beside_etcd asked_for tool ctl2)
    etcd_login=$etcd_login timeout "$seconds" bash -c "$functions; ctl2 \"\$@\"" ctl2 "$@"
}
