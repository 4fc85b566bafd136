# shellcheck shell=bash
# Print the versions of the etcd, etcdctl and etcdutl that a recovery would use, for system.py.
#
# It needs the functions of launchers/facts/runtime.py and image_files.py, after `find_runtime`.
# `shown` has the unit's ExecStart. `no_tools_note` exists if the image's programs could not be
# extracted, so that the recovery uses the host's.

: "${shown=}" "${no_tools_note=}" "${etcd_image=}" "${etcdctl_path=}" "${etcdutl_path=}"

print_versions() {
    local binary etcdctl server_version='' client_version='' utility_version='' version_source=''
    if binary=$(etcd_binary "$shown"); then
        server_version=$(etcd_version "$binary")
    fi
    # Look for it after etcd, or a container that starts in between would seem to lack etcdctl.
    etcdctl=$(tool etcdctl)

    if [ -z "$server_version" ] && has_inspectable_image; then
        with_image "$etcd_image" print_versions_in_image && return 0
        # A reinstalled host has not pulled the image yet. kubeadm's tags are etcd's version and a
        # build number.
        if [[ ${etcd_image%@*} =~ :v?(3\.[0-9]+\.[0-9]+)(-[0-9]+)?$ ]]; then
            server_version=${BASH_REMATCH[1]}
            etcdctl=
        fi
    fi
    if [ -z "$server_version" ] && of_image "$shown"; then
        find_version_of_stopped_container
    fi
    find_client_version
    find_utility_version
    if is_version_assumed; then
        version_source=assumed
    fi
    printf '%s\n' "etcd=$server_version" "etcd_from=$version_source" "etcdctl=$client_version" \
        ${utility_version:+"etcdutl=$utility_version"}
}

# Succeed if etcd runs from an image, and neither that image's binary nor the host's was asked.
is_version_assumed() {
    [[ -z $version_source && ! -e $binary ]] && of_image "$shown"
}

find_version_of_stopped_container() {
    server_version=$(etcd_log 20000 |
        sed -nE 's/.*("etcd-version":"|etcd Version: )([0-9][0-9A-Za-z.+~-]*).*/\2/p' | tail -n 1)
    # The host's own etcd may be another version, so it counts only if the recovery has to use it.
    if [[ -z $server_version && -e $no_tools_note ]]; then
        server_version=$(etcd_version "$(type -P etcd)")
        version_source=${server_version:+host}
    fi
}

# Print the version that etcdctl or etcdutl reports, or nothing. The path may be empty.
print_tool_version() {
    local name=$1 path=$2
    [ -n "$path" ] || return 0
    if [[ $(ETCDCTL_API=3 "$path" version 2> /dev/null) =~ $name' version: '([^[:space:]]+) ]]; then
        echo "${BASH_REMATCH[1]}"
    fi
}

find_client_version() {
    if is_replaced_by_extraction "$etcdctl" "$etcdctl_path"; then
        etcdctl=
    fi
    client_version=$(print_tool_version etcdctl "$etcdctl")
    # Both come from one image, and a crash-looping container may be gone before etcdctl is asked.
    if [[ -z $client_version && ! -e $etcdctl ]] && is_version_assumed; then
        client_version=$server_version
    fi
}

find_utility_version() {
    local etcdutl
    etcdutl=$(tool etcdutl) || return 0
    is_replaced_by_extraction "$etcdutl" "$etcdutl_path" && return 0
    utility_version=$(print_tool_version etcdutl "$etcdutl")
}

# Succeed if a program of the host does not count, because a recovery extracts that of the image.
is_replaced_by_extraction() {
    local path=$1 discovered_path=$2
    # This concerns an image whose version is known, but whose programs are out of reach for now.
    [[ -n $server_version && ! -e $binary ]] || return 1
    [ ! -e "$no_tools_note" ] || return 1
    # `tool` prefers a discovered path even to the extracted program.
    [ "$path" != "$discovered_path" ] || return 1
    of_image "$shown"
}

# Print the versions of the programs in an image. Fail, and print nothing, if its etcd cannot run.
print_versions_in_image() {
    local image_root=$1 name path version tool_version
    path=$(program_in "$image_root" etcd) || return 1
    version=$(etcd_version "$path") || return 1
    [ -n "$version" ] || return 1
    printf '%s\n' "etcd=$version" etcd_from=
    for name in etcdctl etcdutl; do
        choose_program_for_image "$image_root" "$name" "$version"
        tool_version=$(print_tool_version "$name" "$path")
        # The parser requires the line of etcdctl. That of etcdutl is optional.
        if [[ -n $tool_version || $name == etcdctl ]]; then
            echo "$name=$tool_version"
        fi
    done
}

# Set `path` to the program that `tool` will choose once the image's programs are extracted.
choose_program_for_image() {
    local image_root=$1 name=$2 version=$3 discovered=${2}_path
    path=${!discovered}
    # What an earlier run has extracted may be from another image.
    [[ -x $path && $path != */requorum/tools* ]] && return 0
    path=$(program_in "$image_root" "$name") && return 0
    # Some images have no etcdutl. Before 3.6, their etcdctl does the same work.
    if [[ $name == etcdutl && $version != 3.[0-5].* ]]; then
        path=$(type -P etcdutl)
    fi
}
