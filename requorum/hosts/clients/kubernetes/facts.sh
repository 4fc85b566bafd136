# shellcheck shell=bash
# Print the state of this host's control plane, which facts.py parses. It needs pids.sh.

: "${active_manifests=}" "${parked_manifests=}" "${api_component=}" "${kubeconfig=}"
: "${original_manifest=}" "${manifest_heading=}" "${original_heading=}" "${etcd_client_urls=}"

# The arguments are the components. It prints nothing on a host without an API server.
print_control_plane() {
    local active=$active_manifests/$api_component.yaml parked=$parked_manifests/$api_component.yaml
    local manifest='' component
    [ -d "$active_manifests" ] || return 0
    # If both exist, the active one was written after the other was parked.
    if [ -e "$active" ]; then
        manifest=$active
    elif [ -e "$parked" ]; then
        manifest=$parked
    fi
    # A manifest that cannot be seen or read must not be taken for a missing one.
    if [ ! -x "$active_manifests" ] || [[ -n $manifest && ! -r $manifest ]]; then
        echo "$active: Permission denied" >&2
        return 1
    fi
    [ -n "$manifest" ] || return 0

    for component; do
        print_component_state "$component"
    done
    # Queries of the API server need both.
    command -v curl > /dev/null || echo 'missing curl'
    grep -qs client-key-data: "$kubeconfig" || echo "missing $kubeconfig"
    echo "clock $(date +%s)"
    echo "own $(uname -n) $(hostname -I 2> /dev/null)"
    echo "member ${etcd_client_urls//,/ }"
    print_api_certificates "$manifest"
    print_ca_key_paths "$manifest"
    print_addresses_in_files

    # The checksum shows whether the text has reached the control node unchanged.
    echo "sum $(sha256sum < "$manifest")"
    echo "$manifest_heading"
    cat "$manifest" || return 1
    printf '\n%s\n' "$original_heading"
    cat "$original_manifest" 2> /dev/null || true
}

print_component_state() {
    local component=$1
    [ ! -e "$active_manifests/$component.yaml" ] || echo "active $component"
    [ ! -e "$parked_manifests/$component.yaml" ] || echo "parked $component"
    [ -z "$(pids_of "$component")" ] || echo "running $component"
    # The kubelet reads every file that is not hidden, so a forgotten copy would keep the pod running.
    grep -lsE "^[^#]*\bname\"?: *[\"']?${component}[\"']?,?[[:space:]]*$" "$active_manifests"/* |
        grep -vxF "$active_manifests/$component.yaml" | sed 's/^/copy /'
}

# Print the administrator's certificate and the API server's, so that their dates can be checked.
print_api_certificates() {
    local manifest=$1 path
    sed -n "s,^[ -]*client-certificate-data: *\([^ ]*\),certificate \1 $kubeconfig,p" \
        "$kubeconfig" 2> /dev/null
    # shellcheck disable=SC2013  # The pattern admits no spaces.
    for path in $(sed -nE "s/^[^#]*--(etcd-certfile|tls-cert-file)=([^ \"']*).*/\2/p" "$manifest"); do
        [ ! -r "$path" ] || echo "certificate $(base64 -w0 < "$path") $path"
        [[ $path != */apiserver.crt || ! -e ${path%/*}/ca.key ]] || echo "signable $path"
    done
}

# Print the keys that lie beside the certificates of the cluster's CA and the front proxy's, as kubeadm leaves them.
print_ca_key_paths() {
    local manifest=$1 stem
    # shellcheck disable=SC2013  # The pattern admits no spaces.
    for stem in $(sed -nE "s/^[^#]*--(requestheader-)?client-ca-file=([^ \"']*)\.crt.*/\2/p" "$manifest"); do
        [ ! -s "$stem.key" ] || echo "authority $stem.key"
    done
}

# Print "address PATH:SETTING" for the API server in each kubeconfig, and for the kubelet's own address.
print_addresses_in_files() {
    grep -HsoE '(server: https://|node-ip[= ])[][0-9a-fA-F.:]+' "${kubeconfig%/*}"/*.conf /root/.kube/config \
        /etc/{default,sysconfig}/kubelet /var/lib/kubelet/kubeadm-flags.env | sed 's/^/address /'
}
