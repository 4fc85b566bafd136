# shellcheck shell=bash
# Read the service log of a member whose data alone is changed. This needs containers/docker.sh.

# These come from preamble.py.
: "${etcd_unit=}" "${etcd_path=}" "${etcd_neighbours=}" "${etcd_log_files=}"
: "${etcd_engine=}" "${etcd_container=}"

# This matches what the releases of etcd log when the fence makes them exit.
exit_at_fence='member and proxy directories|/proxy(/\.touch)?: not a directory|v2 http proxy has'

# Put its time before each of etcd's lines, which are JSON, in the console format, or text in the
# host's time zone. A line without a time gets that of the previous line.
add_times() {
    # Requorum's scripts run with TZ set to UTC, which would hide the host's own zone.
    awk -v zone="$(env -u TZ date +%z)" '
        match($0, /"ts":"[^"]+/) {time = substr($0, RSTART + 6, RLENGTH - 6)}
        /^20[0-9][0-9]-[0-9]+-[0-9]+T[^ \t]+\t/ {time = $1}
        /^(raft)?20[0-9][0-9][-\/][0-9]+[-\/][0-9]+ [0-9]+:/ {
            time = $1 "T" $2 zone
            sub(/^raft/, "", time)
            gsub("/", "-", time)
        }
        {print (time ? time : "1970-01-01T00:00:00Z"), $0}'
}

# If its parent is PID 1, etcd 3.4 logs to the journal, wherever its output goes.
read_own_journal() {
    local count=$1
    # The lines are selected by the name of a program on the host.
    [[ -z $etcd_engine && -n $etcd_path ]] || return 0
    # Only a unit tells the member's lines from those of another etcd on this host.
    [[ -n $etcd_unit || -z $etcd_neighbours ]] || return 0
    timeout -k 1 5 journalctl -q -r -n "$count" --no-pager --all -o short-iso _TRANSPORT=journal \
        "SYSLOG_IDENTIFIER=${etcd_path##*/}" ${etcd_unit:+"_SYSTEMD_UNIT=$etcd_unit"} 2> /dev/null |
        grep -a '^[0-9]' | tac
}

read_launcher_files() {
    local count=$1 file
    while IFS= read -r file; do
        [ -f "$file" ] || continue
        tail -n "$count" -- "$file" | tr -d '\0' | add_times
    done <<< "$etcd_log_files"
}

# Print the last lines from the first source that has a log: the files, the container, or the unit.
read_launcher_log() {
    local count=$1 lines status
    lines=$(read_launcher_files "$count")
    # If the files have nothing and there is a unit, its whole journal can be read below.
    if [[ -n $lines || -z $etcd_unit ]]; then
        # The first 19 characters are the time, up to the second.
        {
            printf '%s\n' "$lines"
            read_own_journal "$count"
        } | sort -s -k 1,1.19 | tail -n "$count" | grep -a . && return
    fi
    # Asking a stopped Docker would start it. Podman has no daemon.
    if [ "$etcd_engine" = podman ] || { [ -n "$etcd_engine" ] && docker_is_up; }; then
        timeout -k 1 10 "$etcd_engine" logs --timestamps --tail "$count" "$etcd_container" 2>&1
        status=$?
        # After a timeout, the unit's journal would be taken for the rest of this log.
        [[ $status != 0 && $status != 124 && $status != 137 ]] || return "$status"
    fi
    if [ -n "$etcd_unit" ]; then
        timeout -k 1 5 journalctl -u "$etcd_unit" -n "$count" --no-pager --all -o short-iso
    fi
}

# Print the last lines, each after its time. An exit at the fence is no fault, and is left out.
launcher_log() {
    local count=$1
    read_launcher_log "$count" | grep -avE "$exit_at_fence"
    return $((PIPESTATUS[0] | PIPESTATUS[1]))
}
