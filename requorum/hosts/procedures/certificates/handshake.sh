# shellcheck shell=bash
# Request /version from a peer port with this host's peer certificate, and print only errors.
# Needs `valid`, `vouch_for_same_subject` and `with_names`.
: "${handshake_seconds=}" "${handshake_url=}" "${handshake_address=}"
# The other side's certificate must have this name, whose kind is "ip" or "hostname".
: "${handshake_name=}" "${handshake_name_kind=}"
: "${peer_cert_file=}" "${peer_key_file=}" "${peer_ca_file=}" "${peer_has_chain=}"

# Set `peer_response` to the response or the error. The other arguments are options of s_client.
request_peer_version() {
    local trusted_pem=$1
    shift
    # `2>&1` covers the whole substitution: an open stderr would keep SSH waiting for s_client.
    exec 3< <(
        exec 2>&1
        # OpenSSL 1.0.2 ignores verification errors without -verify. With -partial_chain, a trusted
        # certificate need not be a root, as in etcd.
        exec timeout "$handshake_seconds" openssl s_client "$@" \
            "-verify_$handshake_name_kind" "$handshake_name" \
            -verify_return_error -verify 8 -partial_chain \
            -CAfile <(printf '%s\n' "$trusted_pem") -quiet \
            < <(printf 'GET /version HTTP/1.0\r\n\r\n')
    )
    # The brace ends etcd's JSON, so this does not wait for the connection to close.
    IFS= read -r -d '}' -t $((handshake_seconds + 1)) peer_response <&3
    # s_client does not always exit when its connection closes, so it is killed. The signal goes to
    # timeout's process group, because timeout alone can leave a just-started s_client behind.
    kill -- -$! 2> /dev/null
    exec 3<&-
}

handshake_with_openssl() {
    local connection=(-connect "$handshake_address") peer_response shown certificate
    if [ -n "$peer_has_chain" ]; then
        # `-cert` would send only the first certificate of the chain.
        connection+=(-xcert "$peer_cert_file" -xkey "$peer_key_file" -xchain "$peer_cert_file")
    else
        connection+=(-cert "$peer_cert_file" -key "$peer_key_file")
    fi
    # OpenSSL 1.0.2 would use an expired CA that precedes the renewed one in the file.
    request_peer_version "$(valid "$peer_ca_file")" "${connection[@]}"
    # Unlike etcd, openssl may reject a certificate that has the same subject as its CA.
    if [[ $peer_response == *'verify error'* ]]; then
        shown=$(timeout "$handshake_seconds" openssl s_client "${connection[@]}" \
            < /dev/null 2> /dev/null)
        if certificate=$(vouch_for_same_subject "$peer_ca_file" <<< "$shown"); then
            request_peer_version "$certificate" "${connection[@]}"
        fi
    fi
    if [[ $peer_response != *etcdserver* ]]; then
        printf '%s\n' "${peer_response:-no response}" | tail -n 4
    fi
}

handshake_with_curl() {
    # The peer port offers HTTP/2 but does not speak it. A curl without this option never tries it.
    local protocol=(--http1.1)
    curl -q "${protocol[@]}" --version > /dev/null 2>&1 || protocol=()
    with_names curl -q "${protocol[@]}" -sSg --noproxy '*' -m "$handshake_seconds" \
        --cert "$peer_cert_file" --key "$peer_key_file" --cacert "$peer_ca_file" \
        "$handshake_url/version" 2>&1 > /dev/null | head -n 4
}

# If the host has neither program, the certificates have been checked on the control node only.
try_peer_handshake() {
    if type -P openssl > /dev/null; then
        handshake_with_openssl
    elif type -P curl > /dev/null; then
        handshake_with_curl
    fi
}
