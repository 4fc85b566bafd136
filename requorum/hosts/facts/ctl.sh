# shellcheck shell=bash
# Run etcdctl against this host's own member. It needs `tool`, `dial`, `with_names` and `is_signed`.
#
# state/ctl2.sh hands `own_access` and its helpers to another bash by name. List a new helper there.

: "${etcd_client_urls=}" "${etcd_auto_tls=}" "${etcd_login=}"
: "${etcd_trusted_ca_file=}" "${etcd_cert_file=}" "${etcd_key_file=}"
: "${etcd_peer_trusted_ca_file=}" "${etcd_peer_cert_file=}" "${etcd_peer_key_file=}"
: "${etcd_client_cert=}" "${etcd_client_key=}"

# Set `url`, `ca`, `cert` and `key` for connecting to this host's own member.
own_access() {
    choose_own_url
    # Without a CA for clients, trust the member's own certificate.
    ca=${etcd_trusted_ca_file:-$etcd_cert_file}
    # A peer certificate is valid for client authentication, which the server's need not be.
    cert=$etcd_peer_cert_file
    key=$etcd_peer_key_file
    if [ -z "$cert" ]; then
        cert=$etcd_cert_file
        key=$etcd_key_file
    fi
    # If clients have their own CA, it may accept only the server's certificate.
    if [[ -n $etcd_trusted_ca_file && $etcd_trusted_ca_file != "$etcd_peer_trusted_ca_file" ]] &&
        ! is_signed "$ca" "$cert" && is_signed "$ca" "$etcd_cert_file"; then
        cert=$etcd_cert_file
        key=$etcd_key_file
    fi
    # The operator's choice, which is `etcd.auth` in the inventory, overrides both.
    if [ -n "$etcd_client_cert" ]; then
        cert=$etcd_client_cert
        key=$etcd_client_key
    fi
}

# Set `url`. etcdctl fails if any of several URLs is down, so use only the first that is reachable.
choose_own_url() {
    local candidate
    url=${etcd_client_urls%%,*}
    [[ $etcd_client_urls == *,* ]] || return 0
    for candidate in ${etcd_client_urls//,/ }; do
        if is_url_open_here "$candidate" 2> /dev/null; then
            url=$candidate
            return 0
        fi
    done
}

is_url_open_here() {
    local endpoint=${1#*://} host address dialed=''
    endpoint=${endpoint%%/*}
    host=${endpoint%:*}
    host=${host#[}
    host=${host%]}
    dial 1 "$host" "${endpoint##*:}" || return 1
    # The address must also be local: behind a load balancer, another host's member might respond.
    read -r address _ < <(timeout 1 getent ahosts "$dialed") || return 1
    [[ $(ip route get "$address") == local* ]]
}

# Run etcdctl with the v3 API and these arguments. PATIENCE overrides the timeout.
ctl() {
    local url ca cert key options output etcdctl=${etcdctl_path:-etcdctl}
    own_access
    options=(--endpoints="$url" --command-timeout="${PATIENCE:-${etcd_patience:-5s}}")
    [ -z "$ca" ] || options+=(--cacert="$ca")
    [ -z "$cert" ] || options+=(--cert="$cert" --key="$key")
    # With auto-tls, the member signs its own certificate, and makes a new one whenever its data
    # directory is emptied. There is nothing to verify it against.
    if [[ -n $etcd_auto_tls && $url == https:* ]]; then
        options+=(--insecure-transport=false --insecure-skip-tls-verify)
    fi
    # A host that runs etcd in a container may have etcdctl only in the image.
    if ! type -P "$etcdctl" > /dev/null && ! etcdctl=$(tool etcdctl); then
        echo "etcdctl was found neither on the host nor in the image of a running etcd." >&2
        return 127
    fi
    if [ -z "$etcd_login" ]; then
        ETCDCTL_API=3 with_names "$etcdctl" "${options[@]}" "$@"
        return
    fi
    # A login needs quorum, and a learner refuses it. Most releases answer these requests without one.
    if [[ "$1 $2" == "endpoint status" || "$1 $2" == "member list" ]] &&
        output=$(ETCDCTL_API=3 with_names "$etcdctl" "${options[@]}" "$@" 2> /dev/null); then
        printf '%s\n' "$output"
        return
    fi
    if [ "$1" = move-leader ]; then
        output=$(ETCDCTL_API=3 ETCDCTL_USER=$etcd_login \
            with_names "$etcdctl" --dial-timeout=5s "${options[@]}" "$@" 2>&1) && return
        if [[ $output != *'conflicting environment variable'* ]]; then
            printf '%s\n' "$output" >&2
            return 1
        fi
        # Before 3.4.21 and 3.5.5, this command rejects a login in a variable. Their etcd does not ask for one.
        ETCDCTL_API=3 with_names "$etcdctl" "${options[@]}" "$@"
        return
    fi
    # The login is in the environment, because arguments are visible in the process list.
    ETCDCTL_API=3 ETCDCTL_USER=$etcd_login \
        with_names "$etcdctl" --dial-timeout=5s "${options[@]}" "$@"
}
