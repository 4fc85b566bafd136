# shellcheck shell=bash
# Functions that show how a host starts etcd. They change nothing. Their output contains secrets,
# and is never recorded.
#
# They need `print_file` and `answer` from config_files.py.

declare -A seen=()

# Describe a process, from /proc or from a copy of its entry there. Print nothing if it has ended.
show_process() {
    local pid=$1 process=${2:-/proc/$1}
    local arguments environment directory program written user
    # A variable cannot hold a NUL byte, so the byte 1 separates the words.
    arguments=$(tr '\0' '\1' < "$process/cmdline") || return 0
    environment=$(grep -az '^ETCD_' "$process/environ" | tr '\0' '\1')
    user=$(awk '/^Uid:/ {print $3}' "$process/status")
    directory=$(readlink "$process/cwd") || return 0
    program=$(readlink "$process/exe") || return 0
    # The kernel names a process after the link through which it was started.
    written=${arguments%%$'\1'*}
    if [[ $written == /* && $written -ef $process/exe ]]; then
        program=$written
    fi
    answer "arguments $pid" "$arguments"
    answer "cgroup $pid" "$(< "$process/cgroup")"
    answer "environment $pid" "$environment"
    answer "directory $pid" "${directory% (deleted)}"
    answer "program $pid" "${program% (deleted)}"
    answer "user $pid" "$(name_user "$user")"
    if has_hosts_root_and_network "$process"; then
        answer "on-host $pid" yes
    fi
    # Only a file or the journal's socket leads to a log that can be read later.
    if [ -f "$process/fd/2" ] || [ -S "$process/fd/2" ]; then
        answer "output $pid" "$(readlink "$process/fd/2")"
    fi
}

has_hosts_root_and_network() {
    local process=$1
    [[ $process/root -ef / ]] || return 1
    # In a copy of the entry this link leads nowhere, so its text is compared.
    [[ $(readlink "$process/ns/net") == "$(readlink /proc/self/ns/net)" ]]
}

# Print the name of a user, or the ID if it has none.
name_user() {
    local uid=$1 entry
    entry=$(timeout 3 getent passwd "$uid") || entry=$uid
    echo "${entry%%:*}"
}

# Print a file if it is a small text without keys. Do the same for the files that it names, down to
# the given depth, and for 200 files at most.
show_text() {
    local file=$1 depth=$2 text named
    [[ -f $file && -z ${seen[$file]} ]] || return 0
    ((${#seen[@]} < 200)) || return 0
    seen[$file]=yes
    case $file in
        /var/log/* | *.log | *.out)
            answer "named-log $file" yes
            return
            ;;
        # These are secret, or say nothing about etcd's settings.
        /proc/* | /sys/* | /dev/* | /etc/*shadow | *.key | *.pid | */functions | */init-functions)
            return
            ;;
    esac
    # `read` succeeds only if the file has a NUL byte or is too large.
    IFS= read -rd '' -n 65536 text < "$file" && return 0
    [[ $text == *'-----BEGIN '* ]] && return 0
    print_file "$file"
    ((depth > 0)) || return 0
    # Comments, and the commands for a stop or a reload, play no part in a start.
    while read -r named; do
        show_text "$named" $((depth - 1))
    done < <(grep -avE '^\s*([#;]|Exec(Stop|Reload))' <<< "$text" |
        grep -aoE '/[[:alnum:]_.@+/-]+')
}

# Print the properties with a unit's files. One call for each keeps them in this order.
list_unit_paths() {
    local unit=$1
    systemctl show -p FragmentPath -- "$unit"
    systemctl show -p DropInPaths -- "$unit"
}

show_unit() {
    local unit=$1 path paths
    paths=$(list_unit_paths "$unit" | cut -d = -f 2-)
    answer unit "$paths"
    for path in $paths; do
        show_text "$path" 3
    done
}

# Print a file as a process sees it.
show_through_process() {
    local path=$1 pid=$2 text
    text=$(head -c 262144 "/proc/$pid/root$path") || return
    answer "inner $pid $path" "$text"
}

# Print a file of a container, which need not be running.
show_through_engine() {
    local path=$1 container=$2 engine=$3 text
    text=$(timeout 10 "$engine" cp "$container:$path" - | tar -xO) || return
    answer "inner $container $path" "$text"
}

# Succeed if the input has the text that etcd's own program prints for `--version`. A program that
# embeds etcd lacks it. Running an unknown program to ask could start its service.
is_etcd_program() {
    grep -qaF 'etcd Version: '
}

# Say if a program is not etcd. Nothing is said about a script, which may run etcd.
show_program() {
    local path=$1 magic=''
    read -rn 4 magic < "$path"
    if [[ $magic == $'\177ELF' ]] && ! is_etcd_program < "$path"; then
        answer "kind $path" other
    fi
}

# Say if a container, which need not be running, has etcd at none of these paths.
show_etcd_in_container() {
    local engine=$1 container=$2 path error copy=(cp)
    shift 2
    if [ "$engine" = docker ]; then
        # Podman always follows links.
        copy+=(-L)
    fi
    for path; do
        error=$(
            exec 3>&1
            timeout 20 "$engine" "${copy[@]}" "$container:$path" - 2>&3 | is_etcd_at "$path" && exit 0
            # A file that was not read to its end may still be etcd.
            ((PIPESTATUS[0] != 124)) || exit 0
            exit 1
        ) && return 0
        # Only the engine's word that a file is missing shows that it is.
        [[ -z $error || ${error,,} =~ 'could not '(find|be\ found)|'no such '(file|container:path) ]] || return 0
    done
    answer "etcd-in $container" absent
}

is_etcd_at() {
    local path=$1
    if [[ $path == */etcd ]]; then
        # It may be a script. A directory of that name does not count.
        [[ $(tar -tv | head -c 1) == - ]]
    else
        is_etcd_program
    fi
}

# Print the owner of a path, or else that of the nearest directory above it.
show_path() {
    local path=$1 nearest=$1
    if [ -e "$path" ]; then
        answer "exists $path" yes
    fi
    if [[ -f $path && -x $path ]]; then
        answer "executable $path" yes
    fi
    while [[ ! -e $nearest && $nearest == /* ]]; do
        nearest=${nearest%/*}
    done
    answer "owner $path" "$(name_user "$(stat -Lc %u "${nearest:-/}")")"
}

show_account() {
    local user=$1
    if timeout 3 getent passwd "$user" > /dev/null; then
        answer "account $user" yes
    fi
}

show_modified() {
    local path=$1
    answer "modified $path" "$(date -r "$path" '+%F %T')"
}

show_time() {
    local epoch_seconds=$1
    answer "time $epoch_seconds" "$(date -d "@$epoch_seconds" '+%F %T')"
}

# Say whether a process sees the host's own file at a path.
show_shared() {
    local path=$1 pid=$2
    if [ "/proc/$pid/root$path" -ef "$path" ]; then
        answer "shared $pid $path" yes
    fi
}

# The source is `file`, `unit`, `journal` or a container engine. The name selects one of its logs.
read_log_backwards() {
    local source=$1 name=$2
    case $source in
        file) [ ! -f "$name" ] || timeout 5 tac -- "$name" ;;
        unit) timeout 5 journalctl -qar -o cat -u "$name" ;;
        journal) timeout 5 journalctl -qar -o json PACKAGE={embed,etcdmain,pkg/flags} "$name" ;;
        *) timeout 5 "$source" logs --tail 50000 "$name" 2>&1 | tac ;;
    esac
}

# Print the last lines of a log that match a pattern.
show_log() {
    local pattern=$1 source=$2 name=$3 lines
    lines=$(read_log_backwards "$source" "$name" | grep -aE -m 200 "$pattern" | tac)
    answer "log $source $name" "$lines"
}
