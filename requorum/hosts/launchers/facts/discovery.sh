# shellcheck shell=bash
# Print whatever may show how this host runs etcd, as KEY=VALUE lines that discovery.py parses.
#
# This needs find_runtime.sh, programs.sh, the other discovery_*.sh files, read_only.sh,
# `list_containers` and `print_file`. All of them run with `nullglob`.

# `find_runtime` sets these.
: "${kind=}" "${unit=}" "${profile=}" "${pod_manifest=}" "${pod_parked=}"
# These come from discovery.py and runtime.py.
: "${usual_data=}" "${usual_conf=}" "${kubeadm_pods=}" "${compose_fence=}"
: "${observed_record=}" "${own_unit_folder=}"

discover_usual_data() {
    local path
    for path in "$usual_data"/member "$usual_data"/*/member; do
        if [ -e "$path" ]; then
            echo "data=$path"
        fi
    done
}

# Look for a manifest of kubeadm's etcd where operators usually move one.
discover_moved_manifests() {
    local certificate=/etc/kubernetes/pki/etcd/server.crt
    [[ -d $kubeadm_pods || -f $certificate ]] || return 0
    echo kubelet=yes
    [[ -f $certificate || -f /etc/kubernetes/kubelet.conf ]] || echo reset=yes
    # A node without etcd's certificate or data shows no sign of having had such a manifest.
    [[ -f $certificate || -d $usual_data/member ]] || return 0
    # Other users' files are never suggested, because the kubelet would run them as root.
    timeout 2 find -H /etc/kubernetes /root /home /tmp -xdev -maxdepth 3 \
        -type f -uid "$EUID" -size -64k -iname '*etcd*' \
        -exec grep -lsE '^ +component: "?etcd"?\s*$' {} + 2> /dev/null |
        head -n 20 | sed 's/^/moved=/'
}

discover_docker() {
    local listed_docker_root path
    type -P docker > /dev/null || return 0
    echo docker=yes
    list_containers etcd
    for path in "$listed_docker_root"/volumes/*/_data/{,*/}member/snap; do
        [ -d "$path" ] || continue
        # The directory of a restore is not a member's data.
        [[ $path == */openshift-backup-restore-*/member/snap ]] && continue
        echo "volume_data=${path%/snap}"
    done
}

# The arguments are the units to print even if nothing points to them.
discover_deployment() {
    local candidate_units=("$@") host_name='' machine_id=''
    shopt -s nullglob
    # `find_runtime` would otherwise repeat the result of an earlier discovery.
    unset etcd_unit etcd_launcher
    find_runtime
    {
        read -r host_name < /proc/sys/kernel/hostname
        read -r machine_id < /etc/machine-id
    } 2> /dev/null
    printf '%s\n' "runtime=$kind $unit" "hostname=$host_name" "machine=$machine_id"
    discover_usual_data
    if [ "$profile" = kubeadm ]; then
        print_file "$pod_manifest"
        # If it is in neither place, `find_runtime` has found it where operators set it aside.
        [[ -f $pod_manifest || -f $pod_parked ]] || echo aside=yes
    fi
    if [ "$kind" = service ]; then
        discover_moved_manifests
    fi
    print_file "$usual_conf"
    discover_processes
    # OpenShift's pod or container is the member. Next to kubeadm's pod, there may be another etcd.
    if [[ $kind == service || $profile == kubeadm ]]; then
        discover_rootless_podman
        discover_docker
        if [ -e "$compose_fence" ]; then
            echo compose_fence=yes
        fi
        add_candidate_units
        describe_units "${candidate_units[@]}"
        describe_unit_users
        # shellcheck disable=SC2154  # discovery_units.sh declares this array.
        print_read_only_by_design "$own_unit_folder" "$usual_conf" "${!fetched_files[@]}"
        if [ -e "$observed_record" ]; then
            echo record=yes
        fi
    fi
    echo end=yes
}
