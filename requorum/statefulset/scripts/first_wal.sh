#!/bin/sh
# Start a member that has just been added, and stop it as soon as it has created its WAL. Print `written` if it has.
# Usage: first_wal.sh DATA_DIR WAL_DIR [FLAG...]
data=$1
wal=$2
shift 2
mkdir -p "$data/member" "$(dirname "$wal")" || exit
# The environment is cleared, because etcd would take any ETCD_ variable as a setting.
env -i PATH="$PATH" etcd --data-dir "$data" --wal-dir "$wal" "$@" > "$WORK/log" 2>&1 &
deadline=$(($(date +%s) + 20))
# etcd prepares the WAL under another name, so this directory appears only once it is complete.
while [ ! -d "$wal" ] && kill -0 $! 2> /dev/null && [ "$(date +%s)" -lt $deadline ]; do
    sleep 0.1
done
kill -9 $! 2> /dev/null
wait $! 2> /dev/null
rm -rf "$data/member/snap"
if [ -d "$wal" ]; then
    echo written
else
    tail -n 3 "$WORK/log" >&2
fi
