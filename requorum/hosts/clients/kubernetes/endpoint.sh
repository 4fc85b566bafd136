# shellcheck shell=bash
# Print where the cluster's endpoint leads, as this host sees it, which endpoint.py parses. It needs api.sh.

# The arguments are kubeconfigs.
print_endpoints() {
    local kubeconfig configmap
    for kubeconfig; do
        grep -s server: "$kubeconfig" | print_endpoints_in "$kubeconfig"
    done
    # Nodes that join, kubeadm and kube-proxy take the endpoint from these.
    for configmap in kube-public/configmaps/cluster-info kube-system/configmaps/{kubeadm-config,kube-proxy}; do
        api GET "/api/v1/namespaces/$configmap" | print_endpoints_in "${configmap##*/}"
    done
    return 0
}

# Print "PLACE ENDPOINT ADDRESS..." for each endpoint in the input. There is no address if its name does not resolve.
print_endpoints_in() {
    local place=$1 endpoint host addresses
    grep -oE "(server: [\\\"']*https://|controlPlaneEndpoint: [\\\"']*)[][A-Za-z0-9._:-]+" |
        sed -E "s,^[^ ]* [\\\"']*(https://)?,," | sort -u |
        while read -r endpoint; do
            host=$(sed -E 's/:[0-9]+$//; s/[][]//g' <<< "$endpoint")
            addresses=$(timeout 5 getent ahosts "$host" | awk '!seen[$1]++ {printf " %s", $1}')
            echo "$place $endpoint$addresses"
        done
}
