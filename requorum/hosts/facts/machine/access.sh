# shellcheck shell=bash
# Print the directories that etcd's user cannot use, which requirements.py parses.
#
# It needs `needed_in`, `show_unit` and `of_image`, and `nearest` and these variables from system.sh.

: "${data=}" "${wal=}" "${user=}" "${shown=}" "${near=}"

print_access() {
    # Only root can try something as another user.
    [[ $EUID == 0 && -n $data ]] || return 0
    # `own` has the data directory, and then the WAL directory if that is separate.
    local own=("$data") own_paths resolved
    [[ $wal/ == "$data"/* ]] || own+=("${wal%/}")
    # `own_paths` has them as configured and with links resolved, because both ways must be open.
    mapfile -t resolved < <(readlink -m -- "${own[@]}")
    printf -v own_paths '%s/\n' "${own[@]}" "${resolved[@]}"

    if of_image "$shown"; then
        print_owned_by_root
    elif [ "${user:-root}" != root ]; then
        print_denied
    fi
}

# A container's user is not the unit's. So print what root owns, and let Python judge the modes.
print_owned_by_root() {
    local directory
    for directory in "${own[@]}"; do
        print_if_of_root own "$directory"
    done
    if [ -n "${own[1]}" ]; then
        print_if_of_root wal-parent "$(dirname "$wal")"
    fi
    # requorum.tmp is left by an interrupted change, and is not etcd's file.
    find -H "$data/member" "$wal" ! -name requorum.tmp -user 0 ! -perm /go=w \
        -printf 'root_only=yes\n' -quit 2> /dev/null || true
}

# A missing directory is given with its nearest parent's owner, and with mode 0.
print_if_of_root() {
    local role=$1 directory=$2 use=dedicated owner group mode
    nearest "$directory"
    read -r owner group mode < <(stat -L -c '%u %g %a' "$near")
    if [ ! -d "$directory" ]; then
        mode=0
    elif [ "$role" != own ]; then
        use=$(use_of "$directory")
    fi
    if [ "$owner" = 0 ]; then
        echo "of_root=$group $mode $role $use $directory"
    fi
}

print_denied() {
    local uid gid groups directory
    find_unit_identity || return 0
    if is_data_usable; then
        echo data_usable=yes
    fi
    print_denied_parents
    for directory in "${own[@]}"; do
        if [ -d "$directory" ] && is_denied "$directory" full; then
            echo "denied=own dedicated $directory"
        fi
    done

    # etcd creates a WAL next to its directory and renames it, so it must write to the parent too.
    [ -n "${own[1]}" ] || return 0
    directory=$(dirname "$wal")
    if [ ! -d "$directory" ]; then
        echo "denied=wal-parent dedicated $directory"
    elif is_denied "$directory" full; then
        echo "denied=wal-parent $(use_of "$directory") $directory"
    fi
}

# Set `uid`, `gid` and `groups` as systemd would for etcd. Fail if there is no user to try.
find_unit_identity() {
    local name value
    local -A property=()
    while IFS='=' read -r name value; do
        property[${name:-none}]=$value
    done <<< "$shown"
    # systemd creates a dynamic user at each start, and gives it the directory.
    [ "${property[DynamicUser]}" != yes ] || return 1

    if uid=$(id -u -- "$user" 2> /dev/null); then
        # The primary group comes first.
        groups=$(id -G -- "$user")
        gid=${groups%% *}
    elif [[ $user != *[!0-9]* ]]; then
        # A numeric ID needs no account.
        uid=$user
        gid=$user
        groups=$user
    else
        echo "unknown_user=$user"
        return 1
    fi
    gid=${property[Group]:-$gid}
    groups+=${property[SupplementaryGroups]:+ ${property[SupplementaryGroups]}}
    groups=${groups// /,}
}

run_with_unit_identity() {
    chroot --userspec="$uid:$gid" --groups="$groups" / "$@"
}

# Succeed if etcd's user can read and write all of the member's data, regardless of its owner.
is_data_usable() {
    local unusable
    unusable=$(run_with_unit_identity find -L "$data/member" "$wal" ! -name requorum.tmp \
        ! \( -readable -writable \) -print -quit 2>&1) || return 1
    [ -z "$unusable" ] && ! is_denied "$data" full
}

print_denied_parents() {
    local path parent
    local -A seen=()
    while read -r path; do
        path=${path%/}
        parent=${path%/*}
        while [[ $parent == /?* && -z ${seen[$parent]} ]]; do
            seen[$parent]=yes
            if [ -d "$parent" ] && is_denied "$parent" enter; then
                echo "denied=parent $(use_of "$parent") $parent"
            fi
            parent=${parent%/*}
        done
    done <<< "$own_paths"
}

# Succeed if etcd's user lacks an access, `enter` or `full`, to a directory.
is_denied() {
    # Root opens the directory, so that the result does not depend on what its parents allow.
    local directory=$1 access=$2 opened=/proc/self/fd/0
    local conditions=(-x "$opened")
    [ "$access" = enter ] || conditions+=(-a -r "$opened" -a -w "$opened")
    # Use bash's own `test`, because that of uutils ignores ACLs and supplementary groups.
    run_with_unit_identity bash --norc -c 'test "$@"' test "${conditions[@]}" \
        2> /dev/null < "$directory"
    # Any other failure is chroot's, and says nothing about the directory.
    [ $? = 1 ]
}

# Print `dedicated` if a directory contains only the way to etcd's directories, and else `shared`.
# A shared directory must not be given to etcd's user.
use_of() {
    local directory=$1 entry
    # The usual parents of mount points are shared even if they are empty.
    if [ -n "$(needed_in "$directory" /mnt /media)" ]; then
        echo shared
        return
    fi
    while IFS= read -rd '' entry; do
        # etcd prepares a WAL directory under this suffix.
        entry=${entry%.tmp}
        if [[ $'\n'$own_paths != *$'\n'"$entry"/* ]]; then
            echo shared
            return
        fi
    done < <(find "$directory/" -mindepth 1 -maxdepth 1 ! -name lost+found -print0)
    echo dedicated
}
