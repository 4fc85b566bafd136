# shellcheck shell=bash
# List the v2 keys of a sandbox etcd. Needs `read2`.
# This file becomes part of `ask`, because only that function reaches the sandbox.
: "${etcdctl=}" "${endpoint=}" "${limit=}" "${etcd_login=}"

# `read2` calls this. etcdctl's default timeout of 5 s is too short for a large store.
ctl2() {
    ETCDCTL_API=2 ETCDCTL_USERNAME=$v2_login "$etcdctl" --no-sync --endpoints="$endpoint" \
        "${v2_tls_options[@]}" --timeout="${limit}s" --total-timeout="${limit}s" "$@"
}

# `denial` is the text with which etcd rejects a user.
list_sandbox_v2_keys() {
    local certificate=$1 key_file=$2 denial=$3
    local v2_login=$etcd_login v2_tls_options=() output
    # The certificate is root's, and its own CA. A login would take precedence over it.
    if [[ $endpoint == https:* ]]; then
        v2_login=
        v2_tls_options=(--ca-file="$certificate" --cert-file="$certificate" --key-file="$key_file")
    fi
    # Reads fail until etcd has elected itself. The sandbox's time limit ends this loop.
    until output=$(read2 2>&1); do
        # Waiting does not help against this error.
        if [[ $output == *"$denial"* ]]; then
            echo "$output" >&2
            return 1
        fi
        sleep 0.05
    done
    printf '%s\n' "$output"
}
