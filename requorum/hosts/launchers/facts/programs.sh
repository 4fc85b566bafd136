# shellcheck shell=bash
# Print the processes that show how a host runs etcd, for discovery.sh. This needs `asked_for`.

# These come from discovery.py.
: "${proxy_subcommands=}" "${launcher_daemons=}"

# Print the cgroup, the name and the executable of the programs in services and containers.
# A script's executable is its interpreter.
list_programs() {
    local etcd_groups=$1 file group name executable
    grep -HsE '^[0-9]+:(name=systemd)?:/.' /proc/[0-9]*/cgroup /dev/null |
        while IFS=: read -r file _ _ group; do
            # A node may have hundreds of pods, so only those with an etcd count.
            [[ $group == *kubepods* && $etcd_groups != *"$group"* ]] && continue
            { read -r name < "${file%cgroup}comm"; } 2> /dev/null || continue
            # A zombie has no command line.
            { read -rd '' executable _ < "${file%cgroup}cmdline"; } 2> /dev/null || continue
            printf 'program=%s\t%s\t%s\n' "$group" "${name//[^[:print:]]/?}" "${executable##*/}"
        done | sort -u
}

# Set `group` to systemd's cgroup of a process (/proc/PID), under cgroup v1 or v2.
find_group_of_process() {
    local process=$1 controller path
    group=''
    while IFS=: read -r _ controller path; do
        case $controller in
            '' | name=systemd) [ "$path" = / ] || group=$path ;;
        esac
    done 2> /dev/null < "$process/cgroup"
}

# Print each etcd process and then all programs. Add etcd's services to `candidate_units`.
discover_processes() {
    local comm process name asked group service etcd_groups=''
    for comm in /proc/[0-9]*/comm; do
        { read -r name < "$comm"; } 2> /dev/null || continue
        if [[ -n $name && "|$launcher_daemons|" == *"|$name|"* ]]; then
            echo "daemon=$name"
        fi
        [[ $name =~ ^etcd[-_]?v?[0-9.]*$ ]] || continue
        # Neither a proxy nor the `etcd --version` of a concurrent survey is a member.
        asked_for "$comm"
        [[ $asked =~ ^(--version|$proxy_subcommands)$ ]] && continue
        process=${comm%/comm}
        find_group_of_process "$process"
        # A process that has just exited would look like an etcd outside any unit.
        [ -e "$comm" ] || continue
        echo "process=${process##*/} $group"
        etcd_groups+=" $group"
        # This etcd may be in a snap or a chroot, where its paths need not lead to the host's files.
        if [[ ! $process/root -ef / && $process/ns/net -ef /proc/self/ns/net ]]; then
            echo "other_root=${process##*/}"
        fi
        if [[ $group == */system.slice/*.service* ]]; then
            service=${group%.service*}
            candidate_units+=("${service##*/}.service")
        fi
    done
    list_programs "$etcd_groups"
}
