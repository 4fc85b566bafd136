# shellcheck shell=bash disable=SC2154  # The variables come from hosts/launchers/facts/preamble.py.
# Stop and start etcd through its launcher. A command is judged by its effect on etcd, and not by its exit code.
#
# It needs barrier.sh, `is_own_etcd`, `etcd_lives`, `has_open` and `close_stalled`, and the variables `fence_text` and `deletion_note`.

stopped_note=/run/requorum-stopped  # Exists from a completed stop until the next start or boot.

# Run the shell command $1 in the background, through the other arguments. It may become etcd, so it inherits no lock and no
# variable. It is read from a pipe, because `pkill -f` would find it among the arguments.
detach() {
    printf '{ %s\n} < /dev/null\n' "$1" | (
        for descriptor in /proc/"$BASHPID"/fd/*; do
            descriptor=${descriptor##*/}
            ((descriptor < 3)) || exec {descriptor}>&-
        done
        cd "${etcd_directory:-/}" || cd / || exit
        exec env -i PATH="$PATH" HOME=/root setsid "${@:2}" bash --norc
    ) &
}

holds_database() {  # succeeds if process $1 (/proc/PID) has the member's database open, even a deleted one
    local database=$etcd_data_dir/member/snap/db
    has_open "$1" "$database" || [ -n "$(find "$1/fd" -lname "$(readlink -m "$database")*" 2> /dev/null)" ]
}

runs_on_own_data() {
    local process
    for process in /proc/[0-9]*; do
        if is_own_etcd "$process" && holds_database "$process"; then return 0; fi
    done
    return 1
}

parent_of() {  # prints nothing once the process has exited
    awk '$1 == "State:" && $2 == "Z" {exit} $1 == "PPid:" {print $2}' "$1/status" 2> /dev/null
}

count_listeners() {
    grep -cxFf <(cat "$1"/net/tcp{,6} | awk '$4 == "0A" {print "socket:[" $10 "]"}') <(find "$1/fd" -printf '%l\n')
} 2> /dev/null

# Run the stop command $1, and wait until every etcd has exited that may have started before the fence.
# An etcd that the command has reached is killed after $2 seconds. The wait ends after $3.
stop_member() {
    local process parent command output
    local begun=$SECONDS
    local -A parents=() listeners=() terminated=()
    for process in /proc/[0-9]*; do
        etcd_fence='' is_own_etcd "$process" || continue
        asked_for "$process/comm"
        [[ $asked != gateway && $asked != grpc-proxy ]] || continue
        parents[$process]=$(parent_of "$process")
        listeners[$process]=$(count_listeners "$process")
    done
    output=$(mktemp /run/requorum-stop.XXXXXX) || return 1
    detach "$1" timeout -k 1 $(($3 - 5)) > "$output" 2>&1
    command=$!
    while ((${#parents[@]})) || kill -0 "$command" 2> /dev/null; do
        for process in "${!parents[@]}"; do
            parent=$(parent_of "$process")
            if [ -z "$parent" ]; then
                unset "parents[$process]"
            elif ((SECONDS - begun > $2)) && is_exiting "$process"; then
                kill -KILL "${process#/proc/}" && echo "etcd had not exited after $2 s, and was killed."
            elif [ -z "${terminated[$process]}" ] && is_left_behind "$process"; then
                kill -TERM "${process#/proc/}" && echo "The launcher has stopped without etcd. Sending SIGTERM."
                terminated[$process]=yes
            fi
        done
        ((SECONDS - begun <= $3)) || break
        close_stalled
        sleep 0.05
    done
    tail -n 5 "$output" >&2
    rm -f "$output"
    if ((${#parents[@]})); then
        echo "etcd is still running (${!parents[*]}) $3 s after this stop command: $1" >&2
        echo "Its data is unchanged, but the fence would block its next start." >&2
        echo "Set a stop_command in the inventory that stops it and rerun, or abort the recovery." >&2
        return 1
    fi
    : > "$stopped_note"
}

# The next two functions use the variables of `stop_member`. They never choose an etcd that has other data.

is_exiting() {  # etcd closes its client ports first, and may then wait for a lost peer
    holds_database "$1" || return 1
    [[ $etcd_launcher != commands || -n ${terminated[$1]} ]] || (($(count_listeners "$1") < ${listeners[$1]}))
}

is_left_behind() {  # A supervisor may signal only the script that has started etcd, now or at an earlier stop.
    [[ $parent != "${parents[$1]}" || $etcd_launcher != commands ]] && ! kill -0 "$command" 2> /dev/null && holds_database "$1"
}

is_stopped() {
    [ -e "$stopped_note" ] && ! etcd_lives
}

# If the data is on a disk of its own, run the shell code $1 in the directory that its mount hides. The code gets the
# fence's path from there. A launcher would start etcd in that directory after a boot without the disk.
beneath_mount() {
    local fence mount_point
    fence=$(readlink -m "$etcd_fence")
    mount_point=$(findmnt -n -o TARGET -T "${fence%/*}" | tail -n 1)
    [[ $mount_point == /?* ]] || return 0
    # shellcheck disable=SC2016
    unshare --mount -- bash -c 'mount -n --make-rprivate / && mount -n --bind "${2%/*}/" /mnt && cd "/mnt/${2##*/}" && eval "$3"' \
        - "${fence#"$mount_point"/}" "$mount_point" "$1"
}

# shellcheck disable=SC2016
place_fence() {  # On a full disk, an empty file is enough.
    rm -f "$stopped_note"
    beneath_mount 'mkdir -p "$(dirname "$1")" && dd if=/dev/null of="$1" conv=notrunc,fsync status=none'  # It may be read-only.
    (set -o noclobber && echo "$fence_text" > "$etcd_fence")
    [ -f "$etcd_fence" ] && sync "$etcd_fence" "$etcd_data_dir"
}

# shellcheck disable=SC2016
remove_fence() {
    [ -f "$etcd_fence" ] || return 0
    beneath_mount 'rm "$1" && rmdir -p "$(dirname "$1")"' 2> /dev/null
    rm -f "$etcd_fence" && sync "$etcd_data_dir"
}

# Remove the fence, and run the start command $1 unless etcd is running. $2 is the stop command, and file $3 gets the output.
launch_member() {
    if [[ $etcd_launcher != commands && ! -e $stopped_note ]] && ! etcd_lives; then
        run_stop_command "$2"  # A launcher ignores a start while it waits after a crash.
    fi
    raise_barrier watch_start "$2" || return 1
    rm -f "$stopped_note"
    remove_fence || { lower_barrier; return 1; }
    output_size=$(stat -c %s "$3" 2> /dev/null)
    runs_on_own_data || run_start_command "$1" "$3"
}

run_stop_command() {  # Command $1 gets $2 seconds.
    detach "$1" timeout -k 1 "${2:-20}" > /dev/null 2>&1
    wait $!
}

run_start_command() {  # File $2 gets the output of command $1. Further arguments are its variables.
    local scope=()
    [ -z "$etcd_unit" ] || systemctl reset-failed "$etcd_unit" 2> /dev/null
    # systemd may end every process of an SSH session with it.
    if [ "$etcd_launcher" = commands ] && systemd-run --scope --quiet true 2> /dev/null; then
        scope=(systemd-run --scope --quiet)
    fi
    (umask 077 && : >> "$2") || return 1
    detach "$1" "${scope[@]}" env "${@:3}" >> "$2" 2>&1
}

name_scripts() {
    if [ -n "$etcd_engine" ]; then
        timeout 10 "$etcd_engine" container inspect -f '{{.Path}} in the container {{.Name}}' "$etcd_container"
    else
        echo "${etcd_definition_files//$'\n'/, }"
    fi 2> /dev/null
}

# Fence the stopped member again, because its launcher has removed $1. $2 names the scripts, if the caller knows them.
report_deletion() {
    local scripts=${2:-$(name_scripts)}
    local finding="etcd's launcher has removed $1. Look at ${scripts:-what the start command runs}."
    [ -d "$etcd_data_dir" ] || install -d -m 700 -o "${etcd_user:-root}" "$etcd_data_dir"
    place_fence
    mkdir -p "${deletion_note%/*}" && echo "$finding" > "$deletion_note" && sync "$deletion_note"
    echo "$finding"
    echo "The launcher was stopped, and the fence is back. Do not start it. Change it so that it removes nothing there."
    echo "Requorum does not continue until you have also removed $deletion_note."
    return 1
} >&2

watch_data() {  # An open file keeps its inode, so a new database or WAL cannot be taken for the old one.
    watched=
    ! compgen -G "$etcd_wal_dir/*.wal" > /dev/null || exec {watched}< "$etcd_wal_dir"
}

is_data_kept() {
    [[ -z $watched || $etcd_wal_dir -ef /proc/$BASHPID/fd/$watched ]]
}

require_data_kept() {  # Without its data, etcd may bootstrap an empty cluster, so run the stop command $1 then.
    ! is_data_kept || return 0
    place_fence
    stop_member "$1" 10 20
    report_deletion "the member's data in $etcd_data_dir at its start"
}

last_exit_at_fence() {
    read_launcher_log 50 2> /dev/null | grep -aE "$exit_at_fence" | tail -n 1
}

# Run the start command $1 on a fenced host without data, until shortly after etcd has exited. Then run the stop command $2.
# File $3 gets the output, and $4 names the scripts. A file in `member` stands for the data.
try_fence() {
    local member=$etcd_data_dir/member
    local end=$((SECONDS + 6)) earlier lost=''
    earlier=$(last_exit_at_fence)
    mkdir_like "$etcd_data_dir" "$member" && : > "$member/requorum.tmp" && rm -f "$stopped_note" || return 1
    start_trial "$1" "$2" "$3" || { rm "$member/requorum.tmp"; rmdir "$member"; return 1; }
    while [[ -f $etcd_fence && -e $member/requorum.tmp ]] && ((SECONDS < end)); do
        if ((end > SECONDS + 2)) && [ "$(last_exit_at_fence)" != "$earlier" ]; then end=$((SECONDS + 2)); fi
        sleep 0.1
    done
    stop_member "$2" 10 60 || return 1
    end_trial
    [ -e "$member/requorum.tmp" ] || lost="a test file in $member"
    [ -f "$etcd_fence" ] || lost="the fence $etcd_fence"
    rm -f "$member/requorum.tmp"
    rmdir "$member" 2> /dev/null
    [ -n "$lost" ] || return 0
    # Without the fence, etcd may have made an empty member, which no later run must take for data.
    [ ! -d "$member/wal" ] || mv -T "$member" "$etcd_data_dir/openshift-backup-trial-$(date +%s)"
    report_deletion "$lost" "$4"
}

runs_on_other_data() {  # succeeds if an etcd has opened another database than the member's
    local process
    for process in /proc/[0-9]*; do
        is_own_etcd "$process" || continue
        other_database=$(find "$process/fd" -lname '*/member/snap/db' -printf %l -quit 2> /dev/null)
        [[ -n $other_database && ! $process/root$other_database -ef $etcd_data_dir/member/snap/db ]] || continue
        [ ! -e "$process/root$other_database" ] || runs_on_own_data || return 0
    done
    return 1
}

explain_start() {  # takes the arguments of `launch_member`
    ! runs_on_own_data || return 0
    echo "No etcd is running on $etcd_data_dir after this start command: $1"
    if runs_on_other_data; then  # It could serve an empty cluster.
        echo "It has started etcd on $other_database instead. Running the stop command."
        stop_member "$2" 10 20
    elif [ -n "$failures" ]; then  # The launcher gets as far as etcd, which exits.
        : 2> /dev/null > "$barrier/failed"
    elif owns_barrier; then
        echo "The launcher cannot reach the other members' client ports during a start, so it must not wait for them."
        echo "If its script never adds or removes a member, list it in etcd.harmless_scripts to allow those connections."
        echo "Running the stop command."
        give_up_start "$2"
    fi
    tail -c +$((output_size + 1)) "$3" | tail -n 3 | cut -c 1-300
    echo "If that command is wrong, set start_command in the inventory, and rerun."
} >&2
