# shellcheck shell=bash
# Let the sandbox's client be etcd's user root, without a password.
#
# The copy has the cluster's users, and etcd sees no common name without TLS. So the sandbox gets a
# certificate for root, which nothing else trusts and which is removed with it.

: "${scratch=}"

# This changes `endpoint` and `flags`. The arguments are names in the sandbox, which etcd sees as /mnt.
enable_sandbox_tls() {
    local certificate=$1 key=$2
    local config=(
        '[req]' 'distinguished_name=name'
        '[name]'
        '[own]' 'basicConstraints=CA:TRUE' 'subjectAltName=IP:127.0.0.1'
    )
    if ! openssl req -x509 -newkey rsa:2048 -sha256 -nodes -days 1 -subj /CN=root -extensions own \
        -keyout "$scratch/$key" -out "$scratch/$certificate" \
        -config <(printf '%s\n' "${config[@]}") 2> "$scratch/errors"; then
        echo "openssl could not create the sandbox's certificate: $(tail -n 1 "$scratch/errors")" >&2
        return 1
    fi
    export endpoint=https://127.0.0.1:2379
    flags+=" --client-cert-auth --cert-file /mnt/$certificate --key-file /mnt/$key"
    flags+=" --trusted-ca-file /mnt/$certificate"
}
