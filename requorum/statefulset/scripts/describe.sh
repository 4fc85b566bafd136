#!/bin/sh
# Print where a member's files are, and how much room there is. Nothing is changed.
# The arguments are those of files.sh, without the verb.
set -eu
data=$1
wal=$2

# A directory that cannot be read must not be taken for an empty one.
require_readable() {
    path=$1
    # A path also looks missing if one of its parents cannot be entered.
    while [ ! -e "$path" ]; do
        path=$(dirname "$path")
    done
    if [ -d "$path" ] && ! { [ -r "$path" ] && [ -x "$path" ]; }; then
        echo "$path: Permission denied" >&2
        exit 1
    fi
}

member=$data/member
# An interrupted run may already have moved the member's files aside.
[ ! -d "$3/old/member" ] || member=$3/old/member
[ ! -d "$4/old/wal" ] || wal=$4/old/wal
wal=${wal:-$member/wal}
require_readable "$member/snap"
require_readable "$wal"
room=$(stat -f -c '%a %S %c %d' "$(dirname "$3")")
work_room=$(stat -f -c '%a %S %c %d' "$WORK")
version=$(env -i PATH="$PATH" etcd --version)

echo "member=$member"
echo "wal=$wal"
echo "room=$room"
echo "work_room=$work_room"
echo "version=$(echo "$version" | sed -n 's/^etcd Version: //p')"
for newest_segment in "$wal"/*.wal; do :; done
echo "wal_times=$(LC_ALL=C stat -L -c '%.9W %.9Y %.9Z' "$newest_segment" 2> /dev/null)"
if [ -d "$3/new" ]; then
    echo "staged_kib=$(du -sk "$3/new" | cut -f 1)"
fi
if command -v etcdutl > /dev/null; then
    echo etcdutl=yes
fi
# Bitnami's start script trusts these two files. A recorded removal makes it erase the data.
if [ -f "$data/member_id" ]; then
    echo "member_id=$(head -c 64 "$data/member_id" | tr -cd 0-9a-f)"
fi
if grep -sq 'removed from cluster' "$data/../member_removal.log"; then
    echo removal_log=yes
fi
