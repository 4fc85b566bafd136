# shellcheck shell=bash
# Print the certificates that kubeadm has made for a node, which kubeadm_pki.py parses.
# It needs `find_runtime` and `without_keys`.

: "${etcd_peer_trusted_ca_file=}"
: "${pki_line_prefix=}" "${pki_other_kind=}" "${healthcheck_client=}" "${api_server_client=}"

# The arguments are the directories in which the API server's manifest may be.
print_kubeadm_pki() {
    local etcd_pki=${etcd_peer_trusted_ca_file%/*} directory
    local cluster_pki=${etcd_pki%/*}
    find_runtime
    implies_control_plane || return 0
    # kubeadm's directory can be configured, so it is derived from the path of etcd's CA.
    [[ $etcd_peer_trusted_ca_file == /*/* ]] || return 0
    echo "${pki_line_prefix}directory $etcd_pki"

    print_kubeadm_client "$etcd_pki/$healthcheck_client"
    # A node that runs only etcd needs no certificate for an API server.
    for directory; do
        if [ -f "$directory/kube-apiserver.yaml" ]; then
            print_kubeadm_client "$cluster_pki/$api_server_client"
            break
        fi
    done
    print_other_kubeadm_certificates "$cluster_pki"
}

print_kubeadm_client() {
    local stem=$1 pem=''
    # A certificate is useless without its key, and then counts as missing.
    if [ -s "$stem.key" ]; then
        pem=$(without_keys "$stem.crt" | base64 -w0)
    fi
    echo "$pki_line_prefix${stem##*/} $pem"
}

# Print what `kubeadm certs renew all` renews besides etcd's certificates.
print_other_kubeadm_certificates() {
    local cluster_pki=$1 path encoded pem
    for path in "$cluster_pki"/{apiserver,apiserver-kubelet-client,front-proxy-client}.crt; do
        [ -s "$path" ] || continue
        echo "$pki_line_prefix$pki_other_kind $(without_keys "$path" | base64 -w0) $path"
    done
    for path in /etc/kubernetes/{admin,super-admin,controller-manager,scheduler}.conf; do
        [ -s "$path" ] || continue
        sed -nE 's,^[ -]*client-certificate-data: *"?([A-Za-z0-9+/=]+).*,\1,p' "$path" |
            while read -r encoded; do
                # It is decoded first, because the field may contain a private key too.
                pem=$(base64 -d <<< "$encoded" 2> /dev/null | without_keys - | base64 -w0)
                echo "$pki_line_prefix$pki_other_kind $pem $path"
            done
    done
}
