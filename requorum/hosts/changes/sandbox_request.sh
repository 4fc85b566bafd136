# shellcheck shell=bash
# Send requests to the sandbox etcd. This file goes inside `ask`, so that it reaches the sandbox.

: "${endpoint=}" "${etcdctl=}" "${etcd_login=}" "${limit=}"
# A subshell may set this to `exec`, so that its process ID becomes that of etcdctl.
: "${launch=}"

# Set `tls` to the options for `request`. The certificate is its own CA.
choose_sandbox_tls_options() {
    local certificate=$1 key=$2
    if [[ $endpoint == https:* ]]; then
        tls=(--cacert="$certificate" --cert="$certificate" --key="$key")
    fi
}

request() {
    ETCDCTL_API=3 ETCDCTL_USER=$etcd_login $launch "$etcdctl" --endpoints="$endpoint" "${tls[@]}" \
        --dial-timeout="${limit}s" --command-timeout="${limit}s" -w json "$@"
}

# Set `revision`, and print the response that it comes from. Any key will do for that.
read_revision() {
    status=$(request get key --keys-only) || return 1
    [[ $status =~ '"revision":'([0-9]+) ]] || return 1
    # shellcheck disable=SC2034  # The caller reads it.
    revision=${BASH_REMATCH[1]}
    echo "$status"
}
