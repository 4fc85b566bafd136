# shellcheck shell=bash
# Print what etcd's supervisor, the logs and its files show about its last end, for ending.py.
# It needs `etcd_lives`, starter.sh, and the functions of LOG in launchers/facts/runtime.py.

: "${recent_seconds=}" "${telling_lines=}" "${reload_sign=}" "${tls_variables=}"
: "${unit=}" "${pod_manifest=}" "${etcd_launcher=}" "${etcd_engine=}" "${etcd_container=}"
: "${etcd_path=}" "${etcd_config_files=}" "${etcd_definition_files=}"
: "${etcd_data_dir=}" "${etcd_wal_dir=}"

print_ending() {
    local unit_properties='' unit_log=''
    # Once a process has run this long, the end of the one before it is of no interest.
    etcd_lives "$recent_seconds" && return 0
    find_runtime
    export TZ=UTC LC_ALL=C
    # Any of these sources may be missing on a host.
    {
        if has_own_unit; then
            print_unit_ending
            print_unmet_conditions 0 | sed 's/^/obstacle /'
        elif is_run_by_kubelet; then
            print_pod_endings
            etcd_lives || print_kubelet_lines $(($(date +%s) - recent_seconds)) | head -n 2 | sed 's/^/kubelet: /'
        else
            print_docker_endings
        fi
        print_telling_log_lines
        print_file_changes
    } 2> /dev/null
    if etcd_lives; then
        echo lives=yes
    fi
    echo "now=$(date +%s)"
}

# It also sets `unit_properties` and `unit_log`.
print_unit_ending() {
    # systemd 219 lacks these two properties, and fails if it is asked for them.
    unit_properties=$(show_ending_properties -p MemoryMax,LimitNOFILESoft) ||
        unit_properties=$(show_ending_properties)
    # The other properties only serve to find files. ExecStart may contain secrets.
    grep -E '^(ExecMain|Result|Need|User|Memory|Timeout|Limit)' <<< "$unit_properties"
    # An edit and a start are often in the same second. systemd 219 prints fractions only in a
    # format without the year.
    unit_log=$(read_unit_journal -o short-iso-precise) ||
        unit_log=$(read_unit_journal -o short-precise --since=-300days | add_year_to_log)

    # If the unit runs a container, only the engine knows its memory limit.
    [ -n "$etcd_container" ] || return 0
    if [[ $unit_properties == *podman* ]]; then
        timeout -k 1 5 podman container inspect "$etcd_container"
    else
        docker_is_up && ask_docker container inspect "$etcd_container"
    fi | summarize_container_state | grep -oi 'Memory:.*\|OOMKilled:true'
}

show_ending_properties() {
    systemctl show "$unit" \
        -p ExecMainCode,ExecMainStatus,ExecMainExitTimestamp,Result,NeedDaemonReload,User \
        -p MemoryLimit,TimeoutStartUSec,LimitNOFILE \
        -p FragmentPath,DropInPaths,EnvironmentFiles,ExecStart,ExecStartPre "$@"
}

read_unit_journal() {
    timeout -k 1 5 journalctl -u "$unit" -n 3000 --no-pager --all "$@"
}

# Turn "Mar 01 02:00:00.000000" into ISO 8601. A month after the present one is last year's.
add_year_to_log() {
    awk -v now="$(date +%Y%m)" '$3 ~ /^[0-9:.]+$/ {
        month = (index("JanFebMarAprMayJunJulAugSepOctNovDec", $1) + 2) / 3
        year = int(now / 100) - (month > now % 100)
        printf "%d-%02d-%sT%sZ%s\n", year, month, $2, $3, substr($0, 23)
    }'
}

# The kubelet creates a container for each run, and ends the name of its log with its ID.
print_pod_endings() {
    local log_file id
    # shellcheck disable=SC2012  # These names have no spaces, and ls sorts them by time.
    for log_file in $(ls -t /var/log/containers/*etcd-*_kube-system_etcd-*.log | head -n 3); do
        id=${log_file##*-}
        inspect_pod_container "${id%.log}" | summarize_container_state
        # It soon removes old containers, but names the log itself after their number.
        readlink "$log_file" | sed -nE 's,.*/([0-9]+)\.log$,restarts \1,p'
    done
}

inspect_pod_container() {
    local id=$1
    cat "/var/lib/containerd/io.containerd.grpc.v1.cri/containers/$id/status" && return
    timeout -k 1 3 crictl inspect "$id" && return
    docker_is_up && ask_docker container inspect "$id"
}

print_docker_endings() {
    local id=''
    docker_is_up || return 0
    if [ -z "$etcd_launcher" ]; then
        # Without a unit, a pod or a launcher, etcd is a service of Compose.
        id=$(service_ids | head -n 1)
    elif [ "$etcd_engine" = docker ]; then
        id=$etcd_container
    fi
    [ -n "$id" ] || return 0
    ask_docker container inspect "$id" | summarize_container_state
    # A restart erases the last end from that state, but not from the events.
    ask_docker events --since 1 --until "$(date +%s.%N)" -f container="$id" \
        -f event=start -f event=die -f event=oom -f event=kill |
        sed -E 's/^([^ ]+) container ([a-z]+) (.*[( ](exitCode=[0-9]+))?.*/\1 - engine: \2 \4/'
}

# Reduce the JSON description of a container to one line without its settings.
summarize_container_state() {
    grep -oiE '"(StartedAt|FinishedAt|ExitCode|OOMKilled|Reason|Memory)": *"?[^",}]*' |
        tr -d '" ' | xargs -r echo state
}

print_telling_log_lines() {
    # etcd prints its usage after an error in its flags. The added word makes grep print the end of
    # the log too.
    printf '%s\nUsage\n' "${unit_log:-$(timed_log 3000)}" |
        grep -aE -B 3 ' systemd\[1\]: |'"$telling_lines"'|(^| )[Uu]sage(:|$| of)' |
        tail -n 800 | cut -c 1-3000
    # The kernel logs each process that it kills for lack of memory.
    timeout -k 1 3 journalctl -k -n 3000 --no-pager -o short-iso |
        grep -E "Killed process [0-9]+ \(${etcd_comm:-etcd}\)"
}

# Print when etcd's files last changed, because the cause of its end may have been corrected since.
print_file_changes() {
    local files path timed=()
    mapfile -t files < <(list_files_of_start)
    for path in "${files[@]}"; do
        if [[ -f $path || $path == "$reload_sign" ]]; then
            timed+=("$path")
        fi
    done
    # Of a link, both its own time and its target's count.
    stat -c 'file %.6Z %n' "${timed[@]}"
    stat -Lc 'file %.6Z %n' "${timed[@]}"
    # The owner or the mode of any parent may explain "permission denied".
    for path in "${files[@]}" "$etcd_data_dir"/member/snap/db "$etcd_wal_dir"/*.wal; do
        while [[ $path == /?* ]]; do
            printf '%s\0' "$path"
            path=${path%/*}
        done
    done | sort -zu | timeout 3 xargs -0 stat -Lc 'path %.6Z %U:%G %a %n'
}

# Print the paths on which a start of etcd depends.
list_files_of_start() {
    local variable
    grep -oE '/[^ ;"]+' <<< "$unit_properties"
    type -P etcd
    printf '%s\n' "$etcd_config_files" "$etcd_path" "$etcd_definition_files"
    for variable in $tls_variables; do
        printf '%s\n' "${!variable}"
    done
    printf '%s\n' "$pod_manifest" /etc/group "$reload_sign"
}
