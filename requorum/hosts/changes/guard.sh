# shellcheck shell=bash
# Keep the member from running on a host whose data directory is unknown, and read the settings of
# one start. An argument named `process` is a directory /proc/PID.
#
# It needs launcher.sh, barrier.sh, process.sh, and `is_running` from the host lock.
#
# The guard's state is in its directory:
#   guard      The guard's process. Removing this file ends the guard.
#   selective  Shows that the guard kills only this cluster's etcd.
#   trial      The process that is trying the start command.
#   copy       Exists while a trial waits for etcd, and receives that etcd's entry in /proc.
#   observed   The name of `copy` once it is complete.
#   misfit     Shows that the trial has started an etcd of another cluster.
#   unasked    The control groups that have started etcd outside a trial.

# The guard's directory, the host lock, and the recovery's marker.
: "${guard=}" "${lock=}" "${marker=}"
: "${etcd_peer_addresses=}"

is_member_process() {
    local process=$1
    local program first
    # An init script may be named etcd too.
    program=$(readlink "$process/exe") || return 1
    [[ ${program##*/} == *etcd* && ${program##*/} != etcdctl* ]] || return 1
    # A script may ask etcd for its version, or run it as a proxy. The first argument shows that.
    {
        IFS= read -rd '' first || return 1
        IFS= read -rd '' first
    } < "$process/cmdline"
    [[ ! $first =~ ^(--?version|--?help|-h|gateway|grpc-proxy)$ ]]
}

# Succeed if the process that has written a file with `note_process` is running.
is_noted_alive() {
    local note=$1
    local pid started
    read -r pid started 2> /dev/null < "$note" && is_running "$pid" "$started"
}

note_process() {
    local note=$1
    local identity=''
    identify_process
    echo "$identity" > "$note"
}

# A run writes its marker only once it has identified the member, which it then fences.
is_guard_needed() {
    [[ -e $guard/guard && ! $marker -nt $guard/guard ]]
}

is_run_alive() {
    local pid started
    ! is_noted_alive "$guard/trial" || return 0
    read -r _ pid started _ < "$lock" && is_running "$pid" "$started"
}

is_awaiting_etcd() {
    [ -d "$guard/copy" ] && is_noted_alive "$guard/trial"
}

# Succeed if the settings of a process name a peer URL of this cluster.
fits_cluster() {
    local process=$1
    local settings=''
    read_settings "$process"
    names_any "$settings" "$etcd_peer_addresses"
}

# Succeed if a process descends from the start command of the present trial.
is_from_trial() {
    local process=$1
    local barrier_owner word
    read -r barrier_owner < "$guard/trial" || return 1
    is_owner_alive || return 1
    while IFS= read -rd '' word; do
        [ "$word" != "REQUORUM_TRIAL=${barrier_owner/ /-}" ] || return 0
    done < "$process/environ"
    return 1
}

# Succeed if a process has appeared because of the start command.
is_started_by_trial() {
    local process=$1
    local groups
    is_awaiting_etcd || return 1
    ! is_from_trial "$process" || return 0
    # A supervisor's etcd does not descend from that command. It counts unless its control group
    # has also started etcd after the stop command, without being asked.
    read -rd '' groups < "$process/cgroup"
    ! grep -qsxF -- "${groups//$'\n'/ }" "$guard/unasked"
}

# The first process that a trial has started leaves a copy of its entry in /proc.
kill_member_process() {
    local process=$1
    local is_copied='' groups=''
    if is_started_by_trial "$process"; then
        (
            cd "$process" || exit
            exec cp -Pf --parents cmdline environ status cgroup cwd exe root fd/2 ns/net "$guard/copy"
        )
        # A process that has exited meanwhile has neither of these.
        if [[ -s $guard/copy/cmdline && -L $guard/copy/exe ]]; then
            is_copied=yes
        fi
    elif ! is_noted_alive "$guard/trial"; then
        # No trial has asked for this start, so its control group is noted in `unasked` below.
        read -rd '' groups < "$process/cgroup"
        groups=${groups//$'\n'/ }
    fi
    kill -KILL "${process#/proc/}"
    [ -z "$is_copied" ] || mv -T "$guard/copy" "$guard/observed"
    if [ -n "$groups" ] && ! grep -qsxF -- "$groups" "$guard/unasked"; then
        echo "$groups" >> "$guard/unasked"
    fi
    logger -t requorum "etcd was killed because it has no data. To allow it, remove $guard/guard." &
}

# Kill a process if it is this cluster's etcd, or another etcd that the trial has started.
guard_against() {
    local process=$1
    local program=''
    if fits_cluster "$process"; then
        # An etcd that rejects its settings exits within milliseconds, so it is frozen before any
        # program is started to look at it.
        IFS= read -rd '' program < "$process/cmdline"
        [[ ${program##*/} != etcd* ]] || kill -STOP "${process#/proc/}"
        if is_member_process "$process"; then
            kill_member_process "$process"
        elif [[ ${program##*/} == etcd* ]]; then
            # It was frozen above, but is no member, and must not stay frozen.
            kill -CONT "${process#/proc/}"
        fi
    # The settings are read again, because the process may still have been starting the first time.
    elif is_from_trial "$process" && is_member_process "$process" && ! fits_cluster "$process"; then
        kill -KILL "${process#/proc/}"
        : > "$guard/misfit"
    fi
}

run_guard() {
    local file name
    # The guard must be faster than etcd's first election, even on a busy host.
    renice -n -20 -p $$
    # The kernel may share the processor between sessions first.
    echo -20 > /proc/self/autogroup
    : > "$guard/selective"
    note_process "$guard/guard"
    while is_guard_needed; do
        for file in /proc/[0-9]*/comm; do
            read -r name < "$file" || continue
            if [[ $name == etcdctl ]]; then
                # Something other than a run may start the launcher, without the barrier.
                ! changes_members "${file%/comm}" || kill -KILL "${file//[!0-9]/}"
            elif [[ $name == etcd* && $name =~ ^etcd[-_]?v?[0-9.]*$ ]]; then
                guard_against "${file%/comm}"
            fi
        done
        # Once the run has ended, the operator may edit the settings that were observed.
        if [ -d "$guard/observed" ] && ! is_run_alive; then
            rm -rf "$guard/observed"
        fi
        # During a trial there is no pause, in which a short-lived etcd could be missed.
        is_awaiting_etcd || sleep 0.02
    done
    rm -rf "$guard"
}

# The guard of release 0.7.0 kills every etcd, and lacks the file `selective`.
is_guarded() {
    is_noted_alive "$guard/guard" && [ -e "$guard/selective" ]
}

start_guard() {
    local end=$((SECONDS + 10)) pid
    ! is_guarded || return 0
    # A guard that is not selective is replaced.
    if is_noted_alive "$guard/guard"; then
        read -r pid _ < "$guard/guard" && kill -KILL "$pid"
    fi
    rm -rf "$guard" || return 1
    mkdir -m 700 "$guard" || return 1
    run_detached "$(declare -p guard lock marker); run_guard"
    until is_guarded; do
        ((SECONDS < end)) || return 1
        sleep 0.01
    done
}

end_guard() {
    if is_noted_alive "$guard/guard"; then
        # The guard removes its directory as it exits.
        rm -f "$guard/guard"
    else
        rm -rf "$guard"
    fi
}

explain_trial() {
    local start_command=$1 output_file=$2 earlier_bytes=$3
    if [ -e "$guard/misfit" ]; then
        echo "This start command has started an etcd that names no peer URL of this cluster," \
            "so it was killed: $start_command"
    else
        echo "No etcd process appeared after this start command: $start_command"
    fi
    tail -c +$((earlier_bytes + 1)) "$output_file" | tail -n 3 | cut -c 1-300
} >&2

# Run the start command until etcd appears or the time is up. Then run the stop command.
try_start() {
    local tried_start=$1 tried_stop=$2 tried_output=$3 tried_seconds=$4
    local end=$((SECONDS + tried_seconds)) starter size
    if ! choose_filter; then
        echo "The launcher was not started," \
            "because neither ip nor iptables can keep it from changing the member list." >&2
        return 1
    fi
    start_guard || return 1
    note_process "$guard/trial" || return 1
    rm -rf "$guard"/{observed,misfit} || return 1
    mkdir -p "$guard/copy" || return 1
    # The file also has the output of earlier starts, which must not be shown as this one's.
    size=$(stat -c %s "$tried_output" 2> /dev/null)
    start_trial "$tried_start" "$tried_stop" "$tried_output" || return 1
    starter=$!
    while [[ ! -d $guard/observed ]] && ((SECONDS < end)); do
        # A start command may keep running, so `wait` would block unless it has ended.
        if [ -n "$starter" ] && ! kill -0 "$starter" 2> /dev/null; then
            # If the start command has failed, etcd gets only a moment more to appear.
            wait "$starter" || end=$((SECONDS + 3))
            starter=''
        fi
        sleep 0.05
    done
    run_stop_command "$tried_stop" 40
    end_trial
    rm -rf "$guard/copy"
    [ ! -d "$guard/observed" ] || return 0
    explain_trial "$tried_start" "$tried_output" "${size:-0}"
    return 1
}
