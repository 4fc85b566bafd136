# shellcheck shell=bash
# Save a snapshot in a directory. The file of checksums comes last, and shows that it is complete.
#
# It needs snapshot_status.sh, `digest` and `ctl`.

: "${sums_name=}" "${status_name=}"

# The further arguments are the command that creates snapshot.db in the current directory. That
# command may leave a note, whose name is the fourth argument.
save_snapshot_in() {
    local snapshot_dir=$1 snapshot_bytes=$2 saves_status=$3 note_name=$4
    local snapshot_lock_fd
    shift 4
    set -o pipefail
    # shellcheck disable=SC2174  # Only the directory with the snapshot has to be private.
    mkdir -p -m 0700 "$snapshot_dir" || return 1
    cd "$snapshot_dir" || return 1

    # An attempt whose connection was lost may still be running, and may yet succeed.
    exec {snapshot_lock_fd}< . || return 1
    flock "$snapshot_lock_fd" 2> /dev/null
    [ ! -f "$sums_name" ] || return 0

    rm -f snapshot.db snapshot.db.part "$status_name" || return 1
    if rq_watch_size "Save the snapshot" "$snapshot_bytes" snapshot.db \
        write_and_flush_snapshot "$@" >&2 &&
        seal_snapshot "$snapshot_dir" "$saves_status" "$note_name"; then
        return 0
    fi
    # Free the space of the incomplete copy.
    rm -f snapshot.db snapshot.db.part "$status_name" "$sums_name.part"
    return 1
}

save_snapshot_by_etcdctl() {
    local seconds=$1
    PATIENCE=${seconds}s ctl snapshot save snapshot.db
}

write_and_flush_snapshot() {
    # The pipe carries nothing, and only signals the end. With `exit`, the subshell keeps it open.
    ("$@" >&2; exit) | flush_growing_snapshot
}

# Flush every second until the input ends. One flush at the end would take seconds, and stall etcd.
flush_growing_snapshot() {
    # An exit code above 128 means that `read` has timed out.
    while read -r -t 1; [ $? -gt 128 ]; do
        # The file may not exist at this moment. The block is then skipped without a message,
        # whereas a write error is shown through descriptor 3.
        {
            # This writes nothing, and only flushes the open file, even if it has been renamed.
            dd of=/dev/stdin count=0 conv=notrunc,fdatasync status=none 2>&3 || return 1
        } 3>&2 2> /dev/null < snapshot.db.part
    done
    return 0
}

seal_snapshot() {
    sync snapshot.db || return 1
    print_snapshot_sums "$@" > "$sums_name.part" || return 1
    sync "$sums_name.part" && mv -fT "$sums_name.part" "$sums_name" && sync .
}

print_snapshot_sums() {
    local snapshot_dir=$1 saves_status=$2 note_name=$3
    local sum file status_pid=''
    if [ -n "$saves_status" ]; then
        # If this fails, the verification runs the command again, and reports its error.
        { status_record snapshot.db "$snapshot_dir" > "$status_name" || rm -f "$status_name"; } &
        status_pid=$!
    fi
    sum=$(digest < snapshot.db) || return 1
    echo "$sum  ./snapshot.db" || return 1
    [ -z "$status_pid" ] || wait "$status_pid"
    for file in "$status_name" "$note_name"; do
        if [ -f "$file" ]; then
            sync "$file" || return 1
            sha256sum "./$file" || return 1
        fi
    done
}
