# shellcheck shell=bash
# The functions of `DiscardRestored`. Needs staging.sh, `etcd_lives`, `mkdir_like` and `move_into`.
# `wal_dir` is empty unless the member keeps its WAL outside member/wal.
: "${part=}" "${staged=}" "${installed=}"

# Move the restored data back into the staging directory. It is not deleted in place, so that a
# resumed restore finds complete data wherever this is interrupted.
uninstall_restored_data() {
    local data_dir=$1 wal_dir=$2
    local member=$data_dir/member
    # The data may then have writes of clients, of which there is no other copy.
    if [ "$(database_state "$data_dir")" != "$(cat "$installed/database")" ]; then
        echo "etcd has run on the restored data in $data_dir, so it was not removed." \
            "Finish the restore." >&2
        return 1
    fi
    # The installation has moved the WAL out of `member`, which would be incomplete without it.
    if [ -d "$wal_dir" ]; then
        mkdir_like "$member" "$member/wal" || return 1
        # An interrupted installation may have left this partial copy of a segment.
        rm -rf "$wal_dir/requorum.tmp" || return 1
        find "$wal_dir/" -maxdepth 1 -name '*.wal' -print0 | move_into "$member/wal" || return 1
    fi
    mv -T "$member" "$installed/member"
}

# `started_path` is the staging directory's path after the point of no return.
discard_restored_data() {
    local started_path=$1 wal_dir=$2 data_dir=${part%/*}
    if [ -e "$started_path" ]; then
        echo "The restored cluster has been started." >&2
        return 1
    fi
    # A command of an earlier run may still be writing there.
    if [ -d "$part" ]; then
        take_staging_turn
    fi
    rm -rf "$part" || return 1
    # The data is renamed to $part before it is deleted, so that a remnant never counts as complete.
    if [ -d "$installed" ]; then
        ! etcd_lives || {
            echo "etcd is running, so the restored data was not removed" >&2
            return 1
        }
        # While the restored data is in the staging directory, any other `member` is not ours.
        if [[ ! -e $installed/member && -e $data_dir/member ]]; then
            uninstall_restored_data "$data_dir" "$wal_dir" || return 1
        fi
        mv -T "$installed" "$part" || return 1
    elif [ -d "$staged" ]; then
        mv -T "$staged" "$part" || return 1
    fi
    sync "$data_dir" || return
    rm -rf "$part"
}
