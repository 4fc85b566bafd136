# shellcheck shell=bash
# Run the commands that stop and start etcd through its launcher. A command is judged by its effect
# on etcd, and not by its exit code. A `process` is a path of the form /proc/PID.
#
# This needs `is_own_etcd`, `asked_for`, `etcd_lives`, `has_open` and `close_stalled`.

# These come from launchers/facts/preamble.py. The first is set if no supervisor is known.
: "${etcd_operators_commands=}" "${etcd_unit=}" "${etcd_directory=}" "${etcd_data_dir=}"

# This file exists from a completed stop until the next start or boot.
stopped_note=/run/requorum-stopped

# Run a shell command in the background. Any further arguments are a program that wraps its shell.
detach() {
    local shell_command=$1
    shift
    # The command is read from a pipe, because `pkill -f` would find it among the arguments.
    printf '{ %s\n} < /dev/null\n' "$shell_command" | (
        # It may become etcd, so it inherits no lock and no variable.
        for descriptor in /proc/"$BASHPID"/fd/*; do
            descriptor=${descriptor##*/}
            ((descriptor < 3)) || exec {descriptor}>&-
        done
        cd "${etcd_directory:-/}" || cd / || exit
        exec env -i PATH="$PATH" HOME=/root setsid "$@" bash --norc
    ) &
}

run_stop_command() {
    local stop_command=$1 seconds=${2:-20}
    detach "$stop_command" timeout -k 1 "$seconds" > /dev/null 2>&1
    wait $!
}

# Any further arguments are variables for the command, as NAME=VALUE.
run_start_command() {
    local start_command=$1 output_file=$2 scope=()
    if [ -n "$etcd_unit" ]; then
        # After a crash loop, systemd's start limit would refuse the start.
        systemctl reset-failed "$etcd_unit" 2> /dev/null
    fi
    # systemd may end every process of an SSH session with it.
    if [ -n "$etcd_operators_commands" ] && systemd-run --scope --quiet true 2> /dev/null; then
        scope=(systemd-run --scope --quiet)
    fi
    (umask 077 && : >> "$output_file") || return 1
    detach "$start_command" "${scope[@]}" env "${@:3}" >> "$output_file" 2>&1
}

# Succeed if a process has the member's database open.
holds_database() {
    local process=$1 database=$etcd_data_dir/member/snap/db
    has_open "$process" "$database" && return 0
    # A deleted database can only be recognized by its former path.
    [ -n "$(find "$process/fd" -lname "$(readlink -m "$database")*" 2> /dev/null)" ]
}

runs_on_own_data() {
    local process
    for process in /proc/[0-9]*; do
        if is_own_etcd "$process" && holds_database "$process"; then
            return 0
        fi
    done
    return 1
}

# Succeed if any program has the member's database open and listens, whatever its name is.
is_data_served() {
    local process
    for process in /proc/[0-9]*; do
        if has_open "$process" "$etcd_data_dir/member/snap/db"; then
            (($(count_listeners "$process") == 0)) || return 0
        fi
    done
    return 1
}

# The absence of a process is not enough, because a launcher may be between two starts.
is_stopped() {
    [ -e "$stopped_note" ] && ! etcd_lives
}

# Print the ID of a process's parent, or nothing once the process has exited.
parent_of() {
    local process=$1
    awk '$1 == "State:" && $2 == "Z" {exit} $1 == "PPid:" {print $2}' "$process/status" 2> /dev/null
}

# Print the number of a process's sockets that are in the state LISTEN, which is 0A.
count_listeners() {
    local process=$1
    grep -cxFf <(cat "$process"/net/tcp{,6} | awk '$4 == "0A" {print "socket:[" $10 "]"}') \
        <(find "$process/fd" -printf '%l\n')
} 2> /dev/null

# Run the stop command, and wait until every etcd has exited that may have started before the fence.
# An etcd that the command has reached is killed after `kill_after` seconds.
stop_member() {
    local stop_command=$1 kill_after=$2 time_limit=$3
    local begun=$SECONDS process output stop_pid
    # The functions below share these tables. They have each remaining etcd's parent and number of
    # listeners from before the stop, and whether this script has sent it SIGTERM.
    local -A parents=() listeners=() terminated=()
    note_processes_to_stop
    output=$(mktemp /run/requorum-stop.XXXXXX) || return 1
    detach "$stop_command" timeout -k 1 $((time_limit - 5)) > "$output" 2>&1
    stop_pid=$!
    while ((${#parents[@]})) || kill -0 "$stop_pid" 2> /dev/null; do
        for process in "${!parents[@]}"; do
            help_process_exit "$process" "$stop_pid" "$begun" "$kill_after"
        done
        ((SECONDS - begun <= time_limit)) || break
        close_stalled
        sleep 0.05
    done
    tail -n 5 "$output" >&2
    rm -f "$output"
    if ((${#parents[@]})); then
        echo "etcd is still running (${!parents[*]}) $time_limit s after this stop command:" \
            "$stop_command"
        echo "Its data is unchanged, but the fence would block its next start."
        echo "Set a stop_command in the inventory that stops it and rerun, or abort the recovery."
        return 1
    fi >&2
    : > "$stopped_note"
}

note_processes_to_stop() {
    local process asked
    for process in /proc/[0-9]*; do
        # `is_own_etcd` would ignore a young etcd on a fenced host, but it may predate the fence.
        etcd_fence='' is_own_etcd "$process" || continue
        # A proxy has no data, and may keep running.
        asked_for "$process/comm"
        [[ $asked == gateway || $asked == grpc-proxy ]] && continue
        parents[$process]=$(parent_of "$process")
        listeners[$process]=$(count_listeners "$process")
    done
}

# Forget a process that has exited, and signal one that will not exit by itself.
help_process_exit() {
    local process=$1 stop_pid=$2 begun=$3 kill_after=$4
    local pid=${process#/proc/} parent
    parent=$(parent_of "$process")
    if [ -z "$parent" ]; then
        unset "parents[$process]"
    elif ((SECONDS - begun > kill_after)) && is_exiting "$process"; then
        kill -KILL "$pid" && echo "etcd had not exited after $kill_after s, and was killed."
    elif [ -z "${terminated[$process]}" ] && is_left_behind "$process" "$parent" "$stop_pid"; then
        kill -TERM "$pid" && echo "The launcher has stopped without etcd. Sending SIGTERM."
        terminated[$process]=yes
    fi
}

# Succeed if a process is known to have been asked to exit.
is_exiting() {
    local process=$1
    # An etcd that has other data is never signalled.
    holds_database "$process" || return 1
    # A known supervisor's stop command is trusted, and so is this script's own SIGTERM.
    [[ -z $etcd_operators_commands || -n ${terminated[$process]} ]] && return 0
    # The operator's command may be wrong, so its effect must show. etcd closes its client ports
    # first, and may then wait for a lost peer.
    (($(count_listeners "$process") < ${listeners[$process]}))
}

# Succeed if the launcher has stopped without this process. A supervisor may signal only the script
# that has started etcd, now or at an earlier stop.
is_left_behind() {
    local process=$1 parent=$2 stop_pid=$3
    # If etcd still has its parent, the operator's command has not even ended that script.
    [[ -n $etcd_operators_commands && $parent == "${parents[$process]}" ]] && return 1
    # A stop command that is still running may yet reach etcd.
    kill -0 "$stop_pid" 2> /dev/null && return 1
    # An etcd that has other data is never signalled.
    holds_database "$process"
}
