# shellcheck shell=bash disable=SC2154  # guard.py sets `guard`, `lock` and `marker`.
# Keep etcd from running on a host whose data directory is unknown, and read the settings of one start.
#
# It needs `detach` and `run_start_command` from launcher.sh, and `is_running` from the host lock.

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
    local stat fields
    read -r stat < "/proc/$BASHPID/stat"
    read -ra fields <<< "${stat##*) }"
    echo "$BASHPID ${fields[19]}" > "$1"
}

is_guard_needed() {  # A run writes its marker only once it has identified the member, which it then fences.
    [[ -e $guard/guard && ! $marker -nt $guard/guard ]]
}

is_run_alive() {
    local pid started
    ! is_noted_alive "$guard/trial" || return 0
    read -r _ pid started _ < "$lock" && is_running "$pid" "$started"
}

changes_members() {  # A voter that a start script adds to a cluster of one would cost its quorum.
    local word words=''
    while IFS= read -rd '' word; do words+="$word "; done < "$1/cmdline"
    [[ $words =~ ' member '(add|remove)' ' ]]
}

kill_member_process() {  # During a trial, the first one leaves a copy of its entry in /proc.
    local is_copied=''
    if [[ -d $guard/copy ]]; then
        (cd "$1" && exec cp -Pf --parents cmdline environ status cgroup cwd exe root fd/2 ns/net "$guard/copy")
        [[ ! -s $guard/copy/cmdline || ! -L $guard/copy/exe ]] || is_copied=yes
    fi
    kill -KILL "${1#/proc/}"
    [ -z "$is_copied" ] || mv -T "$guard/copy" "$guard/process"
}

run_guard() {
    local file process
    renice -n -20 -p $$
    note_process "$guard/guard"
    while is_guard_needed; do
        # shellcheck disable=SC2013  # The paths have no spaces.
        for file in $(grep -lsxE 'etcdctl|etcd[-_]?v?[0-9.]*' /proc/[0-9]*/comm); do
            process=${file%/comm}
            if changes_members "$process"; then
                kill -KILL "${process#/proc/}"
            elif is_member_process "$process"; then
                kill_member_process "$process"
                logger -t requorum "etcd was killed because it has no data. To allow it, remove $guard/guard." &
            fi
        done
        [ ! -d "$guard/process" ] || is_run_alive || rm -rf "$guard/process"  # The operator may edit the settings.
        [ -d "$guard/copy" ] || sleep 0.02
    done
    rm -rf "$guard"
}

is_guarded() {
    is_noted_alive "$guard/guard"
}

start_guard() {
    local end=$((SECONDS + 10))
    ! is_guarded || return 0
    rm -rf "$guard" && mkdir -m 700 "$guard" || return 1
    run_start_command "$(declare -p guard lock marker; declare -f); run_guard" /dev/null
    until is_guarded; do
        ((SECONDS < end)) || return 1
        sleep 0.01
    done
}

end_guard() {  # The guard removes its directory as it exits.
    if is_guarded; then rm -f "$guard/guard"; else rm -rf "$guard"; fi
}

# Run the start command $1 until etcd appears, for at most $4 seconds. Then run the stop command $2. File $3 gets the output.
try_start() {
    local end=$((SECONDS + $4)) starter size
    start_guard && note_process "$guard/trial" && rm -rf "$guard/process" && mkdir -p "$guard/copy" || return 1
    size=$(stat -c %s "$3" 2> /dev/null)
    run_start_command "$1" "$3" && starter=$!
    while [[ ! -d $guard/process ]] && ((SECONDS < end)); do
        if [ -n "$starter" ] && ! kill -0 "$starter" 2> /dev/null; then
            wait "$starter" || end=$((SECONDS + 3))
            starter=''
        fi
        sleep 0.05
    done
    rm -rf "$guard/copy"
    detach "$2" timeout -k 1 40 > /dev/null 2>&1
    wait $!
    [ ! -d "$guard/process" ] || return 0
    echo "No etcd process appeared after this start command: $1" >&2
    tail -c +$((size + 1)) "$3" | tail -n 3 | cut -c 1-300 >&2
    return 1
}
