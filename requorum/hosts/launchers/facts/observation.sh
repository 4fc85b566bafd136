# shellcheck shell=bash
# Functions that show how a host starts etcd. They change nothing. Their output contains secrets, and is never recorded.
#
# They need `print_file` and `answer` from config_files.py.

declare -A seen=()

# Describe process $1, from /proc or from a copy $2 of its entry there. Nothing is printed if it has ended.
show_process() {
    local process=${2:-/proc/$1} arguments environment directory program written user
    arguments=$(tr '\0' '\1' < "$process/cmdline") || return 0
    environment=$(grep -az '^ETCD_' "$process/environ" | tr '\0' '\1')
    user=$(awk '/^Uid:/ {print $3}' "$process/status")
    directory=$(readlink "$process/cwd") && program=$(readlink "$process/exe") || return 0
    written=${arguments%%$'\1'*}
    if [[ $written == /* && $written -ef $process/exe ]]; then
        program=$written  # The kernel names a process after the link through which it was started.
    fi
    answer "arguments $1" "$arguments"
    answer "cgroup $1" "$(< "$process/cgroup")"
    answer "environment $1" "$environment"
    answer "directory $1" "${directory% (deleted)}"
    answer "program $1" "${program% (deleted)}"
    answer "user $1" "$(name_user "$user")"
    if [[ $process/root -ef / && $(readlink "$process/ns/net") == "$(readlink /proc/self/ns/net)" ]]; then
        answer "on-host $1" yes
    fi
    if [ -f "$process/fd/2" ] || [ -S "$process/fd/2" ]; then
        answer "output $1" "$(readlink "$process/fd/2")"
    fi
}

# Print the name of user $1, or the ID if it has none.
name_user() {
    local entry
    entry=$(timeout 3 getent passwd "$1") || entry=$1
    echo "${entry%%:*}"
}

# Print file $1 if it is a small text without keys. Do the same for the files that it names, $2 levels deep.
show_text() {
    local text named
    [[ -f $1 && -z ${seen[$1]} && ${#seen[@]} -lt 200 ]] || return 0
    seen[$1]=yes
    case $1 in
        /var/log/* | *.log | *.out) answer "named-log $1" yes; return;;
        /proc/* | /sys/* | /dev/* | /etc/*shadow | *.key | *.pid | */functions | */init-functions) return;;
    esac
    ! IFS= read -rd '' -n 65536 text < "$1" || return 0
    [[ $text != *'-----BEGIN '* ]] || return 0
    print_file "$1"
    [ "$2" -gt 0 ] || return 0
    while read -r named; do
        show_text "$named" $(($2 - 1))
    done < <(grep -avE '^\s*([#;]|Exec(Stop|Reload))' <<< "$text" | grep -aoE '/[[:alnum:]_.@+/-]+')
}

show_unit() {
    local path paths
    paths=$({ systemctl show -p FragmentPath -- "$1"; systemctl show -p DropInPaths -- "$1"; } | cut -d = -f 2-)
    answer unit "$paths"
    for path in $paths; do
        show_text "$path" 3
    done
}

# Print file $1 as process $2 sees it.
show_through_process() {
    local text
    text=$(head -c 262144 "/proc/$2/root$1") && answer "inner $2 $1" "$text"
}

# Print file $1 of container $2, which engine $3 need not be running.
show_through_engine() {
    local text
    text=$(timeout 10 "$3" cp "$2:$1" - | tar -xO) && answer "inner $2 $1" "$text"
}

# Print the owner of $1, or else that of the nearest directory above it.
show_path() {
    local path=$1
    [ ! -e "$1" ] || answer "exists $1" yes
    [[ ! -f $1 || ! -x $1 ]] || answer "executable $1" yes
    while [[ ! -e $path && $path == /* ]]; do
        path=${path%/*}
    done
    answer "owner $1" "$(name_user "$(stat -Lc %u "${path:-/}")")"
}

show_account() {
    ! timeout 3 getent passwd "$1" > /dev/null || answer "account $1" yes
}

show_modified() {
    answer "modified $1" "$(date -r "$1" '+%F %T')"
}

show_time() {
    answer "time $1" "$(date -d "@$1" '+%F %T')"
}

# Say whether process $2 sees the host's own file at path $1.
show_shared() {
    [ ! "/proc/$2/root$1" -ef "$1" ] || answer "shared $2 $1" yes
}

# Print the last lines that match pattern $1, of a log of kind $2 and name $3.
show_log() {
    answer "log $2 $3" "$(
        case $2 in
            file) [ ! -f "$3" ] || timeout 5 tac -- "$3";;
            unit) timeout 5 journalctl -qar -o cat -u "$3";;
            journal) timeout 5 journalctl -qar -o json PACKAGE={embed,etcdmain,pkg/flags} "$3";;
            *) timeout 5 "$2" logs --tail 50000 "$3" 2>&1 | tac;;
        esac | grep -aE -m 200 "$1" | tac
    )"
}
