# shellcheck shell=bash
# Print the state of etcd's static pod, as `systemctl show` would for a unit.
# This needs `etcd_lives`, kubelet_settings.sh, and `inspect_files` from facts/service.sh.

# `find_runtime` sets these. The unit is the node service.
: "${unit=}" "${profile=}" "${pod_dir=}" "${pod_manifest=}" "${pod_parked=}" "${pod_aside=}"
# These come from pod.py.
: "${saved_manifest=}" "${usual_conf=}" "${pod_logs_glob=}"

# Succeed if the name or the label of etcd's pod appears anywhere in a manifest. A volume, container
# or selector of another pod may match too, so `strays` in pod.py makes the final decision.
maybe_etcd_pod() {
    local file=$1
    # The file is YAML or JSON. Keys and values may be quoted, in braces, or on separate lines.
    local before="(^|[[:space:]{,\"'])" is="[\"']?[[:space:]]*:[[:space:]]*[\"']?"
    sed '/^[[:space:]]*#/d' "$file" | tr '\n' ' ' |
        grep -qE "${before}((openshift\.io/)?component${is}etcd|name${is}(master-)?etcd)"
}

# Print the version of the first etcdctl in a running container, or nothing.
# The liveness probe runs that etcdctl, and not the host's or the extracted one.
probe_etcdctl_version() {
    local comm name folder etcdctl
    for comm in /proc/[0-9]*/comm; do
        { read -r name < "$comm"; } 2> /dev/null || continue
        [ "$name" = etcd ] || continue
        for folder in usr/local/bin usr/bin bin; do
            etcdctl=${comm%comm}root/$folder/etcdctl
            [ -x "$etcdctl" ] || continue
            ETCDCTL_API=2 timeout 5 "$etcdctl" --version 2> /dev/null |
                sed -n 's/^etcdctl version: /Probing=/p'
            return
        done
    done
}

# Print the properties that follow from the manifest's place, the node service and etcd's process.
print_pod_properties() {
    local manifest=$1 shown node_state node_boot=disabled
    local active=inactive sub='manifest moved out' boot=disabled
    shown=$(systemctl show "$unit" -p ActiveState -p UnitFileState)
    # These are the states for which `systemctl is-enabled` succeeds.
    if [[ $shown =~ UnitFileState=(enabled|static|indirect|alias|generated|transient) ]]; then
        node_boot=enabled
    fi
    node_state=${shown#*ActiveState=}
    node_state=${node_state%%$'\n'*}
    if [ "$manifest" = "$pod_manifest" ]; then
        boot=$node_boot
        if etcd_lives; then
            active=active
            sub=running
        elif [ "$node_state" = active ]; then
            active=activating
            sub='no process yet: starting, or in back-off'
        else
            sub='node service not running'
        fi
    elif etcd_lives; then
        active=deactivating
    fi
    printf '%s\n' LoadState=loaded "ActiveState=$active" "SubState=$sub" "UnitFileState=$boot" \
        "FragmentPath=$manifest" DropInPaths= "Profile=$profile" "Manifest=$manifest" \
        "Node=$node_state" "NodeBoot=$node_boot"
}

# Print the files besides this manifest that may define an etcd pod.
print_other_manifests() {
    local manifest=$1 file
    for file in "$pod_manifest" "$pod_parked" "$pod_aside"; do
        if [[ -f $file && $file != "$manifest" ]]; then
            echo "Further=$file"
        fi
    done
    # The kubelet also runs a copy that was left in its directory under another name.
    for file in "$pod_dir"/*; do
        if [[ -f $file && $file != "$pod_manifest" ]] && maybe_etcd_pod "$file"; then
            echo "Perhaps=$(base64 -w0 < "$file") $file"
        fi
    done
}

static_pod() {
    local manifest
    for manifest in "$pod_manifest" "$pod_parked" "$pod_aside"; do
        [ -f "$manifest" ] && break
    done
    print_pod_properties "$manifest"
    echo "Text=$(base64 -w0 < "$manifest")"
    if [ -f "$saved_manifest" ]; then
        echo "Kept=$(base64 -w0 < "$saved_manifest")"
    fi
    print_other_manifests "$manifest"
    if [ "$profile" = kubeadm ]; then
        print_other_pod_path
        compgen -G "$pod_logs_glob/*.log" > /dev/null || echo PodLog=no
        # etcd's settings are all in the manifest, which the control node parses.
        return 0
    fi
    echo "EnvironmentFiles=$usual_conf (ignore_errors=no)"
    inspect_files "$manifest" "$usual_conf"
    # Whether `cluster-health` needs every member depends on the version of etcdctl.
    if [ "$manifest" = "$pod_manifest" ] && grep -q cluster-health "$manifest"; then
        probe_etcdctl_version
    fi
}
