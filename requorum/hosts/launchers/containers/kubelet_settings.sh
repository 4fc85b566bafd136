# shellcheck shell=bash
# Find out from where the kubelet's next start reads static pods. Requorum restarts the kubelet to
# start etcd, so its files count, and not the settings of the running process.
# This needs `etcd_lives`.

# `find_runtime` sets these.
: "${unit=}" "${pod_dir=}" "${pod_manifest=}"

# Print the value of a flag's last occurrence in a text.
last_kubelet_flag() {
    local flag=$1 text=$2
    grep -oE -- "--${flag}[= ]+[\"']?[^\"' ;]+" <<< "$text" | tail -n 1 |
        sed -E "s/^--${flag}[= ]+[\"']?//"
}

# Print `PodPath=` and `PodPathFile=` if the kubelet is known not to read etcd's manifest.
print_other_pod_path() {
    local shown unit_files flags path file config drop_ins line is_flag=''
    shown=$(systemctl show "$unit" -p ExecStart,Environment,EnvironmentFiles,FragmentPath,DropInPaths)
    mapfile -t unit_files < <(sed -nE 's/^EnvironmentFiles?=(\S+).*/\1/p' <<< "$shown")
    # An environment file overrides the unit's own variables.
    flags="$shown $(grep -hsv '^\s*#' "${unit_files[@]}" /dev/null)"
    path=$(last_kubelet_flag pod-manifest-path "$flags")
    if [ -n "$path" ]; then
        mapfile -t -O "${#unit_files[@]}" unit_files < <(
            sed -nE 's/^(FragmentPath|DropInPaths)=//p' <<< "$shown" | tr ' ' '\n'
        )
        file=$(grep -lsE -- '^[^#]*--pod-manifest-path' "${unit_files[@]}" /dev/null | tail -n 1)
        is_flag=yes
    else
        config=$(last_kubelet_flag config "$flags")
        [ -f "$config" ] || return 0
        drop_ins=$(last_kubelet_flag config-dir "$flags")
        line=$(grep -HsoE "^[^#]*staticPodPath[\"']?\s*:\s*[\"']?[^\"' ,}#]*" "$config" \
            ${drop_ins:+"$drop_ins"/*.conf} | tail -n 1 | tr -d '\r')
        file=${line%%:*}
        path=${line##*[:\"\' ]}
        # A running pod shows that there is a setting which was not found here.
        [ -n "$path" ] || ! etcd_lives || return 0
        [[ -z $path || $path == /* ]] || path=${config%/*}/$path
    fi
    [[ $path != *[\$%]* ]] || return 0 # It has a variable.
    reaches_manifest "$path" && return 0
    printf '%s\n' ${is_flag:+PodPathFlag=yes} "PodPath=$path" "PodPathFile=${file:-$config}"
}

# Succeed if a path is the manifest or its directory, or has a link to the manifest.
reaches_manifest() {
    local path=$1
    [ -n "$path" ] || return 1
    [ "$path" -ef "$pod_dir" ] && return 0
    readlink -m "$path" "$path"/* | grep -qxF "$(readlink -m "$pod_manifest")"
}
