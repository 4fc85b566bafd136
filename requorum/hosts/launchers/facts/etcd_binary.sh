# shellcheck shell=bash
# Find the etcd that the member's next start runs. This needs find_runtime.sh and tool.sh.

# These come from preamble.py.
: "${etcd_image=}" "${etcd_path=}"
# These come from runtime.py.
: "${extracted_tools=}" "${extracted_image_note=}" "${systemd_search_path=}"

# Succeed if etcd runs from an image. Call `find_runtime` first.
of_image() {
    local exec_start=$1
    [[ $kind != service && $kind != data-only ]] && return 0
    [[ -n $etcd_image || $exec_start =~ (docker|podman)' run ' ]]
}

# Succeed if the extracted etcd is from the image that is configured now.
extracted_is_current() {
    local exec_start=$1
    local definition="$exec_start $etcd_image" separators=$'["\',{}[:space:]]'
    local image manifest
    [ -x "$extracted_tools/etcd" ] || return 1
    { read -r image < "$extracted_image_note"; } 2> /dev/null || return 1
    # If the image was unknown at the extraction, there is nothing to compare.
    [ -n "$image" ] || return 0
    if [ "$kind" = static-pod ]; then
        for manifest in "$pod_manifest" "$pod_parked" "$pod_aside"; do
            [ -f "$manifest" ] || continue
            # An image that is named only in a comment does not count.
            definition=$(sed -E 's/(^|[[:space:]])#.*//' "$manifest")
            break
        done
    fi
    definition=${definition//$separators/ }
    [[ " $definition " == *" $image "* ]]
}

# Print the path of that etcd. A caller that has the unit's ExecStart may pass it.
etcd_binary() {
    local exec_start=$1 path
    # shellcheck disable=SC2034  # `find_runtime` must not overwrite the caller's variables.
    local kind unit profile pod_dir pod_manifest pod_parked pod_aside
    find_runtime
    [ $# -gt 0 ] || exec_start=$(show_unit -p ExecStart 2> /dev/null)
    # The host's etcd never stands in for an image's. It may be installed just for its etcdctl.
    if of_image "$exec_start"; then
        if extracted_is_current "$exec_start"; then
            echo "$extracted_tools/etcd"
        else
            beside_etcd etcd apart
        fi
        return
    fi
    if [ -x "$etcd_path" ]; then
        echo "$etcd_path"
        return
    fi
    # Try each path in the command that ends in a name such as etcd or etcd-v3.5.
    while read -r path; do
        if [[ -f $path && -x $path ]]; then
            echo "$path"
            return
        fi
    done < <(grep '^ExecStart=' <<< "$exec_start" | grep -oE '/[^][ ;"]*/etcd(-?v?[0-9][0-9.]*)?\b')
    # A shell in ExecStart searches systemd's PATH.
    if [[ $exec_start == *'argv[]='* ]]; then
        (PATH=$systemd_search_path && type -P etcd) && return
    fi
    # Without a unit, any etcd is the best guess.
    tool etcd
}

# Print the version that a binary reports, or nothing.
etcd_version() {
    local binary=$1 output
    output=$("$binary" --version 2> /dev/null)
    [[ $output == *'etcd Version: '* ]] || return 0
    output=${output#*'etcd Version: '}
    printf %s "${output%%$'\n'*}"
}
