# shellcheck shell=bash
# Create and remove the directory for the programs of etcd's image.
#
# Invariant: callers use one path. If programs cannot run there, as on a noexec /var, it is a link
# to another directory. The link is created first and removed last, so an interrupted run leaves
# nothing that the next one cannot find.
#
# This needs `beside_etcd` from facts/tool.sh.

other_places=(/usr/local/lib /opt /usr/lib /srv /root /run)

# Print a directory, or its nearest parent that exists.
nearest_directory() {
    local path=$1
    until [ -d "$path" ]; do
        path=$(dirname "$path")
    done
    echo "$path"
}

# Succeed if no other user can replace a directory, or what it contains. Root runs programs from it.
is_protected() {
    local path=$1 owner mode
    while read -r owner mode < <(stat -c '%u %a' "$path"); do
        ((owner == 0 || owner == EUID)) || return 1
        # Neither the group nor others may write.
        (((8#$mode & 8#022) == 0)) || return 1
        [ "$path" = / ] && return 0
        path=$(dirname "$path")
    done
    return 1
}

# Print the bytes that the image's programs take, or 0 if no container is running.
tools_size() {
    local name path size total=0
    for name in etcd etcdctl etcdutl; do
        path=$(beside_etcd "$name" apart) || continue
        size=$(stat -L -c %s "$path" 2> /dev/null) || continue
        total=$((total + size))
    done
    echo "$total"
}

# Fail, and print why, unless a directory has room and a program that is copied there runs.
try_place() (
    local directory=$1 needed_bytes=$2
    read -r blocks block_size < <(stat -f -c '%f %S' "$directory")
    if ((blocks * block_size < needed_bytes)); then
        echo "less than $((needed_bytes / 1000000 + 1)) MB is free"
        exit 1
    fi
    probe=$directory/requorum-probe.$BASHPID
    trap 'rm -f "$probe" 2> /dev/null' EXIT
    if ! error=$(install -m 0700 "$BASH" "$probe" 2>&1); then
        echo "it cannot be written to (${error##*: })"
        exit 1
    fi
    if ! error=$("$probe" -c : 2>&1); then
        echo "programs cannot run there (${error##*: })"
        exit 1
    fi
)

# Print the path itself, or the directory that it must link to. If there is none, fail and say why.
choose_tools_directory() {
    local path=$1 needed place reason reasons
    needed=$(tools_size)
    # Callers run the programs through this path in any case, so a link would make it no safer.
    # Only the other places are therefore checked for who else can change them.
    place=$(nearest_directory "${path%/*}")
    if reason=$(try_place "$place" "$needed"); then
        echo "$path"
        return
    fi
    reasons="$place: $reason"
    for place in "${other_places[@]}"; do
        # Skip a place that this host lacks. `is_protected` has to see the real parents.
        place=$(readlink -e "$place") || continue
        if ! is_protected "$place"; then
            reason="users other than root can change it"
        elif [[ $(stat -f -c %T "$place") =~ ^(nfs|cifs|smb|ceph) ]]; then
            reason="other hosts may share it"
        elif reason=$(try_place "$place" "$needed"); then
            echo "$place/requorum-extracted-${path##*/}"
            return
        fi
        reasons+=$'\n'"$place: $reason"
    done
    echo "$reasons"
    return 1
}

remove_tools_directory() {
    local path=$1
    local name=${path##*/} target
    # The target of a link is removed only if its name shows that Requorum has created it.
    if target=$(readlink "$path") && [[ $target == /*/requorum-extracted-"$name" ]]; then
        rm -rf --one-file-system -- "$target" || return 1
    fi
    rm -rf --one-file-system -- "$path"
}

# Create the directory in the place that `choose_tools_directory` has printed.
create_tools_directory() {
    local path=$1 place=$2
    mkdir -p "${path%/*}" || return 1
    if [ "$place" != "$path" ]; then
        ln -sT "$place" "$path" || return 1
        # After a power failure, the directory must not exist without the link that leads to it.
        sync "${path%/*}" || return 1
        # A leftover directory whose link is gone would make mkdir fail.
        rm -rf --one-file-system -- "$place" || return 1
    fi
    mkdir -m 0755 "$place"
}
