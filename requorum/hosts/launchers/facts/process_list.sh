# shellcheck shell=bash
# Print one line for each etcd process, which process.py parses.
# It needs process.sh and open_files.sh.

list_etcd_processes() {
    local process
    for process in /proc/[0-9]*; do
        if is_own_etcd "$process"; then
            print_etcd_process "$process"
        fi
    done
}

# Print nothing for a process that exits meanwhile.
print_etcd_process() {
    local process=$1 stat fields argv environ controller path group='' held=''
    read -r stat < "$process/stat" || return 0
    # shellcheck disable=SC2206  # After the program's name, there are only a letter and numbers.
    fields=(${stat##*) })
    local state=${fields[0]} started=${fields[19]}
    # A zombie has exited, and holds neither files nor ports.
    [ "$state" != Z ] || return 0
    argv=$(base64 -w0 < "$process/cmdline") || return 0
    environ=$(base64 -w0 < "$process/environ") || return 0
    # systemd's hierarchy has no controller under cgroup v2, and a name under v1.
    while IFS=: read -r _ controller path; do
        case $controller in
            '' | name=systemd) [ "$path" = / ] || group=$path ;;
        esac
    done 2> /dev/null < "$process/cgroup"
    only_open "$process"
    printf '%s %s %s %s %s\n' \
        "${process#/proc/}" "$started" "$argv" "$environ" "${group// /_}${held:+ $held}"
}
