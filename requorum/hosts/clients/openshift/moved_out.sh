# shellcheck shell=bash
# OpenShift's documentation stops etcd by moving every manifest out of the directory of static pods.
# That takes away the API server and the controllers too.

: "${master_pods=}"

# Print the command that moves a component's manifest back. Fail if it has not been moved.
moved_out() {
    local component=$1 label manifest
    label="openshift\.io/component[^a-z]+$component\b"
    # This master has no static pods at all.
    [ -d "$master_pods" ] || return 1
    grep -qsE "$label" "$master_pods"/* && return 1
    manifest=$(grep -lsE "$label" "${master_pods%/*}"/*/* | head -n 1)
    # If it is in no neighbouring directory, the printed command searches the home directories.
    if [ -z "$manifest" ]; then
        manifest="\$(grep -rl 'openshift.io/component: $component' /root /home | head -n 1)"
    fi
    echo "mv $manifest $master_pods/"
}
