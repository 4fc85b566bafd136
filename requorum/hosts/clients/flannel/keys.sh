# shellcheck shell=bash
# Read Flannel's keys from this host's own member, which responds even without a leader.

: "${etcd_client_urls=}" "${etcd_trusted_ca_file=}" "${etcd_peer_cert_file=}" "${etcd_peer_key_file=}"

# Print the v2 API's response for all keys under a prefix. It uses the member's peer certificate.
print_flannel_keys() {
    local prefix=$1 tls=()
    [ -z "$etcd_trusted_ca_file" ] || tls+=(--cacert "$etcd_trusted_ca_file")
    [ -z "$etcd_peer_cert_file" ] || tls+=(--cert "$etcd_peer_cert_file" --key "$etcd_peer_key_file")
    curl -sS --max-time 2 "${tls[@]}" \
        "${etcd_client_urls%%,*}/v2/keys/${prefix#/}?recursive=true" 2> /dev/null
}
