# shellcheck shell=bash
# Tell the member from another application's etcd. In doubt, a process counts as the member.
#
# A process is given as /proc/PID. No function starts a program, because polling loops call them.
# It needs `is_workload_etcd` from process.py.

: "${etcd_unit=}" "${etcd_launcher=}" "${etcd_image=}" "${etcd_neighbours=}"
: "${etcd_data_dir=}" "${etcd_fence=}" "${etcd_ports=}"

# Succeed if a process is an etcd, and is not shown to be another application's.
is_own_etcd() {
    local process=$1 name
    { read -r name < "$process/comm"; } 2> /dev/null || return 1
    [[ $name == etcd || $name == "${etcd_comm:-etcd}" ]] || return 1
    is_exiting_at_fence "$process" && return 1
    is_in_neighbour_unit "$process" && return 1
    is_other_member "$process" && return 1
    ! is_workload_etcd "$process"
}

# Succeed if a supervisor has just started a process on a fenced data directory. It will exit at
# once. If it counted, a fenced member would seem to run whenever the supervisor tries again.
is_exiting_at_fence() {
    local process=$1 descriptor stat fields uptime
    [ -f "$etcd_fence" ] || return 1
    # The fence does not stop a process that already has the database open.
    for descriptor in "$process"/fd/*; do
        [ "$descriptor" -ef "$etcd_data_dir/member/snap/db" ] && return 1
    done
    # If its state cannot be read, it has exited already.
    { read -r stat < "$process/stat" && read -r uptime _ < /proc/uptime; } 2> /dev/null || return 0
    read -ra fields <<< "${stat##*) }"
    # It is a zombie, or less than 5 s old. fields[19] is its start, in 1/100 s since the boot.
    [[ ${fields[0]} == Z ]] || ((${uptime%.*} - fields[19] / 100 < 5))
}

# Succeed if a process is in the cgroup of another etcd that discovery has found on this host.
is_in_neighbour_unit() {
    local process=$1 groups='' neighbour
    [ -n "$etcd_neighbours" ] || return 1
    { read -rd '' groups < "$process/cgroup"; } 2> /dev/null
    for neighbour in $etcd_neighbours; do
        [[ $groups$'\n' == */"$neighbour"[/$'\n']* ]] && return 0
    done
    return 1
}

# Succeed if a process is shown to have both other data and other ports.
is_other_member() {
    local process=$1 settings value directory groups=''
    # Until the member's settings have been read, there is nothing to compare with.
    [ -n "$etcd_ports" ] || return 1
    # What runs in the member's unit is the member. But a launcher's unit may run several.
    [ -n "$etcd_launcher" ] || { read -rd '' groups < "$process/cgroup"; } 2> /dev/null
    [[ $groups$'\n' == */"$etcd_unit"[/$'\n']* ]] && return 1

    read_settings "$process"
    find_setting data-dir || return 1
    directory=${value%/}
    find_path_in_process "$process" "$directory"
    [ "$value" -ef "$etcd_data_dir" ] && return 1
    # It has a network of its own, and the member is on the host's. So equal ports mean nothing.
    if [[ -z $etcd_image && -e $process/ns/net && ! $process/ns/net -ef /proc/self/ns/net ]]; then
        return 0
    fi
    # The same path counts even without the same inode, because the directory may be gone.
    [ "$directory" = "${etcd_data_dir%/}" ] && return 1
    ! has_setting_with_member_port
}

# Succeed if `settings`, or else etcd's defaults, have one of the member's ports.
has_setting_with_member_port() {
    local peer_urls=:2380 client_urls=:2379 value port
    find_setting listen-peer-urls && peer_urls=$value
    find_setting listen-client-urls && client_urls=$value
    for port in $etcd_ports; do
        [[ $peer_urls,$client_urls, == *:"$port"[!0-9]* ]] && return 0
    done
    return 1
}

# Set `settings` to the arguments and variables of a process, one on each line.
read_settings() {
    local process=$1 word value yaml=''
    settings=$'\n'
    while IFS= read -rd '' word; do
        settings+=$word$'\n'
    done < "$process/cmdline"
    while IFS= read -rd '' word; do
        [[ $word != ETCD* ]] || settings+=$word$'\n'
    done < "$process/environ"

    # With a YAML file, etcd ignores both, so the file takes their place.
    find_setting config-file || return 0
    find_path_in_process "$process" "$value"
    if [ -f "$value" ]; then
        IFS= read -rd '' -n 65536 yaml < "$value"
    fi
    settings=$'\n'$yaml$'\n'
} 2> /dev/null

# Set `value` to a flag, a variable or a YAML key in `settings`. Fail if it is not there.
find_setting() {
    local setting=$1 variable=${1//-/_} end=$'\n'
    local pattern="$end(--?${setting}[=$end]|ETCD_${variable^^}=|$setting: *)[\"']?([^$end\"']+)"
    [[ $settings =~ $pattern ]] && value=${BASH_REMATCH[2]}
}

# Set `value` to where the host finds a path of a process, which may be in a container.
find_path_in_process() {
    local process=$1 path=$2
    case $path in
        /*) value=$process/root$path ;;
        *) value=$process/cwd/$path ;;
    esac
}
