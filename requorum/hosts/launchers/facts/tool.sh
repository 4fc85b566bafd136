# shellcheck shell=bash
# Find etcd, etcdctl or etcdutl. This needs `asked_for` from runtime.py.
#
# `ctl2_within` hands these two functions to another bash by name. So they call no other helper,
# and all their variables are exported.

# These come from preamble.py.
: "${etcd_unit=}" "${etcd_image=}" "${etcd_path=}" "${etcd_neighbours=}"
# These come from runtime.py.
export extracted_tools image_services image_bin_folders kubelet_service proxy_subcommands

# Print the path of a program in the root directory of a running etcd.
# With a second argument, only an etcd in the member's own container counts.
beside_etcd() {
    local program=$1 only_in_container=$2
    local comm process name asked folder neighbour
    for comm in /proc/[0-9]*/comm; do
        { read -r name < "$comm"; } 2> /dev/null || continue
        [ "$name" = etcd ] || continue
        process=${comm%/comm}
        # A node of kubeadm may run other etcd clusters as workloads, which have their own network.
        if [[ $etcd_unit == "$kubelet_service" && ! $process/ns/net -ef /proc/1/ns/net ]]; then
            # A namespace that cannot be read is not known to differ.
            [[ -e $process/ns/net && -e /proc/1/ns/net ]] && continue
        fi
        if [ -n "$only_in_container" ]; then
            [ "$process/root" -ef / ] && continue
            # Another application's etcd, or a proxy, may use another image.
            for neighbour in $etcd_neighbours; do
                grep -qsF "/$neighbour" "$process/cgroup" && continue 2
            done
            asked_for "$comm"
            [[ $asked =~ ^($proxy_subcommands)$ ]] && continue
        fi
        for folder in $image_bin_folders; do
            if [ -x "$process/root/$folder/$program" ]; then
                echo "$process/root/$folder/$program"
                return
            fi
        done
    done
    return 1
}

# Print the path of a program. The member's image is preferred to the host.
tool() {
    local program=$1 path_variable=$1_path path
    local since_3_6='etcdctl version: 3\.([6-9]|[1-9][0-9])'
    # The discovery has set `etcd_path`, `etcdctl_path` and `etcdutl_path` to the likely places.
    if [ -x "${!path_variable}" ]; then
        echo "${!path_variable}"
        return
    fi

    # What the host's distribution packages may be years older than the image.
    if [[ -n $etcd_image || " $image_services " == *" $etcd_unit "* ]]; then
        if [ -x "$extracted_tools/$program" ]; then
            echo "$extracted_tools/$program"
            return
        fi
        if path=$(beside_etcd "$program" apart); then
            # The container's program may need libraries that only the image has.
            if type -P "$program" > /dev/null && ! "$path" --help &> /dev/null; then
                path=$(type -P "$program")
            fi
            echo "$path"
            return
        fi
        # Some images have no etcdutl. Before 3.6, their etcdctl does the same work and has the
        # member's version. Fail then, so that the caller does not use the host's etcdutl.
        if [ "$program" = etcdutl ] && type -P etcdutl > /dev/null; then
            path=$extracted_tools/etcdctl
            if [ -x "$path" ] || path=$(beside_etcd etcdctl apart); then
                [[ $(ETCDCTL_API=3 "$path" version 2> /dev/null) =~ $since_3_6 ]] || return 1
            fi
        fi
    fi

    type -P "$program" && return
    # Only etcd itself may have been linked into PATH.
    if [ -L "$etcd_path" ]; then
        path=$(readlink -f "$etcd_path")
        path=${path%/*}/$program
        if [ -x "$path" ]; then
            echo "$path"
            return
        fi
    fi
    if [ -x "$extracted_tools/$program" ]; then
        echo "$extracted_tools/$program"
        return
    fi
    beside_etcd "$program"
}
