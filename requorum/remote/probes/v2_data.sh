# shellcheck shell=bash
# Search a running member's files for v2 data, which run/upgrade.py judges. This also runs in a POSIX shell.

# Usage: print_v2_data SNAP_DIR WAL_DIR CONTENT_PATTERN REQUEST_PATTERN
# Prints the index of the newest Raft snapshot, how many of its lines match, and the last matches in the WAL in base64.
# A caller that sets pipefail gets a failure if a file cannot be searched.
print_v2_data() {
    local snapshot='' index=0 count=0 path first
    export LC_ALL=C
    for path in "$1"/*-*.snap; do
        [ ! -e "$path" ] || snapshot=$path
    done
    if [ -n "$snapshot" ]; then
        index=${snapshot##*-}
        index=$((0x${index%.snap}))
        count=$(grep -caE "$3" "$snapshot") || [ $? = 1 ] || return 1
    fi
    echo "$index"
    echo "$count"

    # etcd replays the WAL from that snapshot. A segment's name ends with the index of its first entry.
    local pattern=$4 directory=$2
    set --
    for path in "$directory"/*-*.wal; do
        [ -r "$path" ] || {
            echo "$path cannot be read" >&2
            return 1
        }
        first=${path##*-}
        [ $((0x${first%.wal})) -gt "$index" ] || set --
        set -- "$@" "$path"
    done
    # A new segment is 64 MB of zeros, each of which would be a line for grep.
    cat "$@" | tr -s '\0' | { grep -aozP "$pattern" || [ $? = 1 ]; } | tail -c 200 | base64 -w0
}
