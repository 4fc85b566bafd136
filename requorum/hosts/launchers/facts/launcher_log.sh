# shellcheck shell=bash disable=SC2154  # The variables come from hosts/launchers/facts/preamble.py.
# Read the log of a member whose data alone is changed. It needs `docker_is_up`.

exit_at_fence='member and proxy directories|/proxy(/\.touch)?: not a directory|v2 http proxy has'

add_times() {  # puts its time before each of etcd's lines. A line without one gets that of the previous line.
    awk -v zone="$(env -u TZ date +%z)" '
        match($0, /"ts":"[^"]+/) {time = substr($0, RSTART + 6, RLENGTH - 6)}
        /^(raft)?20[0-9][0-9][-\/][0-9]+[-\/][0-9]+ [0-9]+:/ {
            time = $1 "T" $2 zone; sub(/^raft/, "", time); gsub("/", "-", time)
        }
        {print (time ? time : "1970-01-01T00:00:00Z"), $0}'
}

read_own_journal() {  # If its parent is PID 1, etcd 3.4 logs to the journal, wherever its output goes.
    [[ -z $etcd_engine && -n $etcd_path && (-n $etcd_unit || -z $etcd_neighbours) ]] || return 0
    timeout -k 1 5 journalctl -q -n "$1" --no-pager --all -o short-iso _TRANSPORT=journal \
        "SYSLOG_IDENTIFIER=${etcd_path##*/}" ${etcd_unit:+"_SYSTEMD_UNIT=$etcd_unit"} 2> /dev/null | grep -a '^[0-9]'
}

read_launcher_log() {
    local file lines
    lines=$(while IFS= read -r file; do
        [ ! -f "$file" ] || tail -n "$1" -- "$file" | tr -d '\0' | add_times
    done <<< "$etcd_log_files")
    if [[ -n $lines || -z $etcd_unit ]]; then
        { printf '%s\n' "$lines"; read_own_journal "$1"; } | sort -s -k 1,1.19 | tail -n "$1" | grep -a . && return
    fi
    if [ "$etcd_engine" = podman ] || { [ -n "$etcd_engine" ] && docker_is_up; }; then
        timeout -k 1 10 "$etcd_engine" logs --timestamps --tail "$1" "$etcd_container" 2>&1 && return
    fi
    [ -z "$etcd_unit" ] || timeout -k 1 5 journalctl -u "$etcd_unit" -n "$1" --no-pager --all -o short-iso
}

launcher_log() {  # prints the last $1 lines, each after its time. An exit at the fence is no fault, and is left out.
    read_launcher_log "$1" | grep -avE "$exit_at_fence"
}
