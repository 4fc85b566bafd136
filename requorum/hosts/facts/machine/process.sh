# shellcheck shell=bash disable=SC2154  # The variables come from hosts/launchers/facts/preamble.py.
# Tell another application's etcd from the member, by the settings of its process. No function starts a program.

read_settings() {  # sets `settings` to the arguments and variables of process $1 (/proc/PID), or to its YAML file
    local word value
    settings=$'\n'
    while IFS= read -rd '' word; do settings+=$word$'\n'; done < "$1/cmdline"
    while IFS= read -rd '' word; do [[ $word != ETCD* ]] || settings+=$word$'\n'; done < "$1/environ"
    find_setting config-file || return 0
    [[ $value == /* ]] && value=$1/root$value || value=$1/cwd/$value
    word=''
    [ ! -f "$value" ] || IFS= read -rd '' -n 65536 word < "$value"
    settings=$'\n'$word$'\n'
} 2> /dev/null

find_setting() {  # sets `value` to setting $1 in `settings`, and fails if it is not there
    local variable=${1//-/_} end=$'\n'
    local pattern="$end(--?$1[=$end]|ETCD_${variable^^}=|$1: *)[\"']?([^$end\"']+)"
    [[ $settings =~ $pattern ]] && value=${BASH_REMATCH[2]}
}

# Succeed if process $1 is shown to have both other data and other ports. In doubt, it may be the member.
is_other_member() {
    local settings value directory groups='' urls port
    [ -n "$etcd_ports" ] || return 1
    [ -n "$etcd_launcher" ] || { read -rd '' groups < "$1/cgroup"; } 2> /dev/null
    [[ $groups$'\n' != */"$etcd_unit"[/$'\n']* ]] || return 1
    read_settings "$1"
    find_setting data-dir || return 1
    directory=${value%/}
    [[ $directory == /* ]] && value=$1/root$directory || value=$1/cwd/$directory
    [ ! "$value" -ef "$etcd_data_dir" ] || return 1
    if [[ -z $etcd_image && -e $1/ns/net && ! $1/ns/net -ef /proc/self/ns/net ]]; then
        return 0  # It has a network of its own, and the member is on the host's.
    fi
    [ "$directory" != "${etcd_data_dir%/}" ] || return 1
    find_setting listen-peer-urls && urls=$value || urls=:2380
    find_setting listen-client-urls && urls+=,$value || urls+=,:2379
    for port in $etcd_ports; do
        [[ $urls, != *:"$port"[!0-9]* ]] || return 1
    done
}
