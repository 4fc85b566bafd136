# shellcheck shell=bash
# Find the etcd for a sandbox. It needs `etcd_binary` and `etcd_version`.

# Print the path of an etcd that has the member's version. Versions fail in different ways, so a
# test with another one would show nothing.
same_etcd() {
    local surveyed_version=$1
    local member_binary host_binary='' path version rejected=''
    member_binary=$(etcd_binary)
    # The image's binary may be unavailable, or may not run on the host. The host's own will do then.
    if [[ -z $member_binary || $member_binary == */proc/* ]]; then
        host_binary=$(type -P etcd)
    fi
    for path in "$member_binary" "$host_binary"; do
        [ -n "$path" ] || continue
        version=$(etcd_version "$path")
        if [ "$version" = "$surveyed_version" ]; then
            echo "$path"
            return
        fi
        # The message names each path only once.
        if [[ $rejected != *"$path,"* ]]; then
            rejected+="${rejected:+ and }$path, version ${version:-unknown}"
        fi
    done
    if [ -z "$surveyed_version" ]; then
        echo "The version of this member's etcd is not known." >&2
        return 1
    fi
    echo "The copy must be tested with etcd $surveyed_version, the version that this member runs." \
        "Found: ${rejected:-none}. Rerun. Requorum surveys again and," \
        "if the container engine works, extracts etcd from the image." >&2
    return 1
}
