# shellcheck shell=bash
# Detect what runs etcd on this host. Scripts outside this package call `find_runtime` and then the
# predicates at the end of this file.

# These come from preamble.py, and are empty until the discovery has run.
: "${etcd_unit=}" "${etcd_launcher=}" "${etcd_user=}" "${etcd_engine=}"
# These come from runtime.py.
: "${usual_service=}" "${container_service=}" "${docker_service=}" "${kubelet_service=}"
: "${enterprise_node_service=}" "${origin_node_service=}"
: "${openshift_pods=}" "${openshift_manifest=}" "${openshift_parked=}" "${openshift_aside=}"
: "${kubeadm_pods=}" "${kubeadm_manifest=}" "${kubeadm_parked=}" "${kubeadm_aside=}"

# shellcheck disable=SC2034  # The callers of `find_runtime` read these variables.
use_pod_profile() {
    profile=$1
    pod_dir=$2
    pod_manifest=$3
    pod_parked=$4
    pod_aside=$5
}

is_unit_installed() {
    local name=$1 folder
    for folder in /etc /run /usr/lib /lib; do
        # A mask is a link to /dev/null, so it does not count as a file.
        [ -f "$folder/systemd/system/$name" ] && return 0
    done
    return 1
}

is_member_in_kubeadm_pod() {
    local text=''
    # A host may have both kubeadm's etcd and a unit. The discovery has chosen between them.
    if [ -n "$etcd_unit" ]; then
        [ "$etcd_unit" = "$kubelet_service" ] && return 0
        return 1
    fi
    [[ -f $kubeadm_manifest || -f $kubeadm_parked ]] && return 0
    # The file in the place where operators set a manifest aside may be no manifest at all.
    { IFS= read -rd '' text < "$kubeadm_aside"; } 2> /dev/null
    [[ $text == *containers*hostPath* ]]
}

# Set `kind`, `unit` and the variables of `use_pod_profile`. This starts no process.
find_runtime() {
    unit=$etcd_unit
    use_pod_profile openshift \
        "$openshift_pods" "$openshift_manifest" "$openshift_parked" "$openshift_aside"
    if [ -n "$etcd_launcher" ]; then
        kind=data-only
    elif [ "$etcd_unit" = "$docker_service" ]; then
        kind=compose
    elif [[ -f $openshift_manifest || -f $openshift_parked || -f $openshift_aside ]]; then
        kind=static-pod
        unit=$origin_node_service
        if is_unit_installed "$enterprise_node_service"; then
            unit=$enterprise_node_service
        fi
    elif is_member_in_kubeadm_pod; then
        kind=static-pod
        unit=$kubelet_service
        use_pod_profile kubeadm \
            "$kubeadm_pods" "$kubeadm_manifest" "$kubeadm_parked" "$kubeadm_aside"
    elif is_unit_installed "$container_service"; then
        kind=container
        unit=$container_service
    else
        kind=service
        # OpenShift's units do not run etcd once the manifest or the container's unit is gone.
        case $etcd_unit in
            '' | "$container_service" | "$enterprise_node_service" | "$origin_node_service")
                unit=$usual_service
                ;;
        esac
    fi
}

# Run `systemctl show` for etcd's unit, with the given options.
show_unit() {
    if [ "$kind" != data-only ]; then
        systemctl show "$unit" "$@"
    elif [ -n "$etcd_user" ]; then
        # A launcher's unit does not describe etcd, so only the user is known.
        printf '%s\n' "User=$etcd_user" LoadState=loaded
    fi
}

unit_reports_readiness() {
    [ "$kind" = service ]
}

has_own_unit() {
    [[ $kind = service || $kind = container ]]
}

edits_settings() {
    [ "$kind" != data-only ]
}

is_run_by_kubelet() {
    [ "$kind" = static-pod ]
}

implies_control_plane() {
    [ "$profile" = kubeadm ]
}

# Succeed if the image's files can tell etcd's version while no container is running.
has_inspectable_image() {
    [[ $profile = kubeadm || $kind = compose || $etcd_engine = docker ]]
}
