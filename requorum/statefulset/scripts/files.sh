#!/bin/sh
# Exchange a member's files. Every verb can be repeated after an interruption, and none deletes old data.
# While a volume has neither old nor new data, `member` is a plain file. etcd then cannot bootstrap an empty cluster.
# Usage: files.sh VERB DATA_DIR WAL_DIR OWN_DIR OWN_WAL_DIR
# WAL_DIR is empty unless it is separate. The last two are Requorum's directories on the volumes of the first two.
set -eu
data=$2
wal=$3
own=$4
own_wal=$5

move() {
    # The path is optional, or an interrupted call has moved it already.
    [ -e "$1" ] || return 0
    to=$2
    # mv would overwrite an existing file, or move the source into an existing directory.
    [ ! -e "$to" ] || to=$to.$(date +%s)
    mkdir -p "$(dirname "$to")"
    mv "$1" "$to"
}

take_out() {
    mkdir -p "$data"
    # A plain file of this name is the placeholder from an earlier call, and no data.
    [ ! -d "$data/member" ] || move "$data/member" "$own/$1/member"
    echo "Requorum has moved this directory to $own." > "$data/member"
    move "$wal" "$own_wal/$1/wal"
}

put_in() {
    # The WAL comes first, so that the placeholder keeps etcd from starting without it.
    move "$own_wal/$1/wal" "$wal"
    [ ! -f "$data/member" ] || rm "$data/member"
    move "$own/$1/member" "$data/member"
}

case $1 in
    clear)
        rm -rf "$own/new" "$own_wal/new"
        ;;
    move-aside)
        # These are Bitnami's files about the old member. Its start script would apply them to the new data.
        move "$data/../member_removal.log" "$own/old/member_removal.log"
        move "$data/member_id" "$own/old/member_id"
        move "$data/new_member_envs" "$own/old/new_member_envs"
        take_out old
        ;;
    install)
        if [ -d "$own/new/member" ] && [ ! -d "$data/member" ]; then
            mkdir -p "$own/new/member/snap"
            # This is noted first, so that no interruption leaves new data in place without the note.
            touch "$own/installed"
            put_in new
        elif [ -d "$own/new/member" ] || [ ! -f "$own/installed" ]; then
            # Either other data is in the way, or the new data is gone without having been installed.
            echo "Something else has changed $data or $own/new" >&2
            exit 1
        fi
        ;;
    withdraw)
        # Without the note, the data in place may be the old data. `put-back` would delete it from `new`.
        [ ! -f "$own/installed" ] || take_out new
        rm -f "$own/installed"
        ;;
    put-back)
        put_in old
        move "$own/old/member_id" "$data/member_id"
        move "$own/old/new_member_envs" "$data/new_member_envs"
        move "$own/old/member_removal.log" "$data/../member_removal.log"
        rm -rf "$own/new" "$own_wal/new"
        rmdir "$own_wal/old" "$own/old" "$own_wal" "$own" 2> /dev/null || true
        ;;
esac
# The image's sync may lack -f, which flushes only these file systems.
sync -f "$(dirname "$own")" "$(dirname "$own_wal")" 2> /dev/null || sync
