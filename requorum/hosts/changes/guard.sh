# shellcheck shell=bash disable=SC2154  # guard.py and facts/cluster_addresses.py set the variables.
# Keep the member from running on a host whose data directory is unknown, and read the settings of one start.
#
# It needs launcher.sh, barrier.sh, process.sh, and `is_running` from the host lock.

is_member_process() {  # An init script may be named etcd too, and a script may ask etcd for its version.
    local program first
    program=$(readlink "$1/exe") && [[ ${program##*/} == *etcd* && ${program##*/} != etcdctl* ]] || return 1
    { IFS= read -rd '' first || return 1; IFS= read -rd '' first; } < "$1/cmdline"
    [[ ! $first =~ ^(--?version|--?help|-h|gateway|grpc-proxy)$ ]]
}

is_noted_alive() {  # succeeds if the process that has written file $1 with `note_process` is running
    local pid started
    read -r pid started 2> /dev/null < "$1" && is_running "$pid" "$started"
}

note_process() {
    local identity
    identify_process
    echo "$identity" > "$1"
}

is_guard_needed() {  # A run writes its marker only once it has identified the member, which it then fences.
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

fits_cluster() {  # succeeds if the settings of process $1 (/proc/PID) name a peer URL of this cluster
    local settings
    read_settings "$1"
    names_any "$settings" "$etcd_peer_addresses"
}

is_from_trial() {  # succeeds if process $1 descends from the start command of the present trial
    local barrier_owner word
    read -r barrier_owner < "$guard/trial" && is_owner_alive || return 1
    while IFS= read -rd '' word; do
        [ "$word" != "REQUORUM_TRIAL=${barrier_owner/ /-}" ] || return 0
    done < "$1/environ"
    return 1
}

# Succeed if process $1 has appeared because of the start command. A supervisor's etcd does not descend from that command.
# It counts unless its control group has also started etcd after the stop command, without being asked.
is_started_by_trial() {
    local groups
    is_awaiting_etcd || return 1
    ! is_from_trial "$1" || return 0
    read -rd '' groups < "$1/cgroup"
    ! grep -qsxF -- "${groups//$'\n'/ }" "$guard/unasked"
}

kill_member_process() {  # The first one that a trial has started leaves a copy of its entry in /proc.
    local is_copied='' groups=''
    if is_started_by_trial "$1"; then
        (cd "$1" && exec cp -Pf --parents cmdline environ status cgroup cwd exe root fd/2 ns/net "$guard/copy")
        [[ ! -s $guard/copy/cmdline || ! -L $guard/copy/exe ]] || is_copied=yes
    elif ! is_noted_alive "$guard/trial"; then
        read -rd '' groups < "$1/cgroup"
        groups=${groups//$'\n'/ }
    fi
    kill -KILL "${1#/proc/}"
    [ -z "$is_copied" ] || mv -T "$guard/copy" "$guard/observed"
    [ -z "$groups" ] || grep -qsxF -- "$groups" "$guard/unasked" || echo "$groups" >> "$guard/unasked"
    logger -t requorum "etcd was killed because it has no data. To allow it, remove $guard/guard." &
}

# Kill process $1 if it is this cluster's etcd. One that rejects its settings exits within milliseconds, so it is frozen
# before any program is started to look at it.
guard_against() {
    local program=''
    if fits_cluster "$1"; then
        IFS= read -rd '' program < "$1/cmdline"
        [[ ${program##*/} != etcd* ]] || kill -STOP "${1#/proc/}"
        if is_member_process "$1"; then
            kill_member_process "$1"
        elif [[ ${program##*/} == etcd* ]]; then
            kill -CONT "${1#/proc/}"
        fi
    elif is_from_trial "$1" && is_member_process "$1" && ! fits_cluster "$1"; then  # It may have been starting.
        kill -KILL "${1#/proc/}"
        : > "$guard/misfit"
    fi
}

run_guard() {
    local file name
    renice -n -20 -p $$
    echo -20 > /proc/self/autogroup  # The kernel may share the processor between sessions first.
    : > "$guard/selective"
    note_process "$guard/guard"
    while is_guard_needed; do
        for file in /proc/[0-9]*/comm; do
            read -r name < "$file" || continue
            if [[ $name == etcdctl ]]; then  # Something else than a run may start the launcher, without the barrier.
                ! changes_members "${file%/comm}" || kill -KILL "${file//[!0-9]/}"
            elif [[ $name == etcd* && $name =~ ^etcd[-_]?v?[0-9.]*$ ]]; then
                guard_against "${file%/comm}"
            fi
        done
        [ ! -d "$guard/observed" ] || is_run_alive || rm -rf "$guard/observed"  # The operator may edit the settings.
        is_awaiting_etcd || sleep 0.02
    done
    rm -rf "$guard"
}

is_guarded() {  # The guard of 0.7.0 kills every etcd, and lacks the file `selective`.
    is_noted_alive "$guard/guard" && [ -e "$guard/selective" ]
}

start_guard() {
    local end=$((SECONDS + 10)) pid
    ! is_guarded || return 0
    if is_noted_alive "$guard/guard"; then
        read -r pid _ < "$guard/guard" && kill -KILL "$pid"
    fi
    rm -rf "$guard" && mkdir -m 700 "$guard" || return 1
    run_detached "$(declare -p guard lock marker); run_guard"
    until is_guarded; do
        ((SECONDS < end)) || return 1
        sleep 0.01
    done
}

end_guard() {  # The guard removes its directory as it exits.
    if is_noted_alive "$guard/guard"; then rm -f "$guard/guard"; else rm -rf "$guard"; fi
}

explain_trial() {  # $1 is the start command, and file $2 has its output after byte $3.
    if [ -e "$guard/misfit" ]; then
        echo "This start command has started an etcd that names no peer URL of this cluster, so it was killed: $1"
    else
        echo "No etcd process appeared after this start command: $1"
    fi
    tail -c +$(($3 + 1)) "$2" | tail -n 3 | cut -c 1-300
} >&2

# Run the start command $1 until etcd appears, for at most $4 seconds. Then run the stop command $2. File $3 gets the output.
try_start() {
    local end=$((SECONDS + $4)) starter size
    if ! choose_filter; then
        echo "The launcher was not started, because neither ip nor iptables can keep it from changing the member list." >&2
        return 1
    fi
    start_guard && note_process "$guard/trial" && rm -rf "$guard"/{observed,misfit} && mkdir -p "$guard/copy" || return 1
    size=$(stat -c %s "$3" 2> /dev/null)
    start_trial "$1" "$2" "$3" || return 1
    starter=$!
    while [[ ! -d $guard/observed ]] && ((SECONDS < end)); do
        if [ -n "$starter" ] && ! kill -0 "$starter" 2> /dev/null; then
            wait "$starter" || end=$((SECONDS + 3))
            starter=''
        fi
        sleep 0.05
    done
    run_stop_command "$2" 40
    end_trial
    rm -rf "$guard/copy"
    [ ! -d "$guard/observed" ] || return 0
    explain_trial "$1" "$3" "${size:-0}"
    return 1
}
