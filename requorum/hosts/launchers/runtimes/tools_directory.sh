# shellcheck shell=bash
# Create and remove the directory for the programs of etcd's image.
#
# Invariant: callers use one path. If programs cannot run there, as on a noexec /var, it is a link to another directory.
# The link is created first and removed last, so an interrupted run leaves nothing that the next one cannot find.
#
# It needs `beside_etcd` from hosts/launchers/facts/runtime.py.

other_places=(/usr/local/lib /opt /usr/lib /srv /root /run)

nearest_directory() {  # prints directory $1, or its nearest parent that exists
    local path=$1
    until [ -d "$path" ]; do path=$(dirname "$path"); done
    echo "$path"
}

is_protected() {  # succeeds if no other user can replace directory $1, or what it contains
    local path=$1 owner mode
    while read -r owner mode < <(stat -c '%u %a' "$path"); do
        (((owner == 0 || owner == EUID) && (8#$mode & 8#022) == 0)) || return 1
        [ "$path" != / ] || return 0
        path=$(dirname "$path")
    done
    return 1
}

tools_size() {  # prints the bytes that the image's programs take; 0 if no container is running
    local name path size total=0
    for name in etcd etcdctl etcdutl; do
        path=$(beside_etcd "$name" apart) && size=$(stat -L -c %s "$path" 2> /dev/null) && total=$((total + size))
    done
    echo "$total"
}

try_place() (  # fails, and prints why, unless directory $1 has $2 bytes free and a program that is copied there runs
    read -r blocks block_size < <(stat -f -c '%f %S' "$1")
    if ((blocks * block_size < $2)); then
        echo "less than $(($2 / 1000000 + 1)) MB is free"
        exit 1
    fi
    probe=$1/requorum-probe.$BASHPID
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

choose_tools_directory() {  # prints $1 or the directory that it must link to. If there is none, it fails and prints why.
    local needed place reason reasons
    needed=$(tools_size)
    place=$(nearest_directory "${1%/*}")
    if reason=$(try_place "$place" "$needed"); then
        echo "$1"
        return
    fi
    reasons="$place: $reason"
    for place in "${other_places[@]}"; do
        place=$(readlink -e "$place") || continue
        if ! is_protected "$place"; then
            reason="users other than root can change it"
        elif [[ $(stat -f -c %T "$place") =~ ^(nfs|cifs|smb|ceph) ]]; then
            reason="other hosts may share it"
        elif reason=$(try_place "$place" "$needed"); then
            echo "$place/requorum-extracted-${1##*/}"
            return
        fi
        reasons+=$'\n'"$place: $reason"
    done
    echo "$reasons"
    return 1
}

remove_tools_directory() {  # removes $1, and the directory that `create_tools_directory` has linked it to
    local name=${1##*/} target
    if target=$(readlink "$1") && [[ $target == /*/requorum-extracted-"$name" ]]; then
        rm -rf --one-file-system -- "$target" || return 1
    fi
    rm -rf --one-file-system -- "$1"
}

create_tools_directory() {  # creates $1 in the place $2, which `choose_tools_directory` has printed
    mkdir -p "${1%/*}" || return 1
    if [ "$2" != "$1" ]; then
        ln -sT "$2" "$1" && sync "${1%/*}" && rm -rf --one-file-system -- "$2" || return 1
    fi
    mkdir -m 0755 "$2"
}
