# shellcheck shell=bash
# Stage a copy of a database and a WAL, and exchange it for a member's files. It needs data_dir.sh.

# The member's directories.
: "${put_data=}" "${put_snap=}" "${put_wal=}"
# The directory that receives the replaced files, and the one within it that has the staged copy.
: "${put_aside=}" "${put_staged=}"

# Copy any number of files into `snap` or `wal` of the staged copy.
stage_files() {
    local subdirectory=$1
    shift
    [ $# != 0 ] || return 0
    rq_watch_size "Copy the data" 0 "$put_staged" \
        cp -pL --reflink=auto -t "$put_staged/$subdirectory" -- "$@"
}

# Create the missing directories with the owner of a file, and run the command that stages the files.
stage_data() {
    local owned_file=$1
    local directory
    shift
    is_movable "$put_snap" || return 1
    is_movable "$put_wal" || return 1
    rm -rf "$put_staged" || return 1
    for directory in "$put_data"{,/member} "$put_snap" "$put_wal" \
        "$put_aside"{,/snap,/wal} "$put_staged"{,/snap,/wal}; do
        [ ! -d "$directory" ] || continue
        # shellcheck disable=SC2174  # A parent that is not in this list must stay open to etcd's user.
        mkdir -p -m 700 "$directory" || return 1
        chown --reference="$owned_file" "$directory" || return 1
    done
    if "$@" && sync "$put_staged"/*/*; then
        return 0
    fi
    rm -rf "$put_staged"
    return 1
}

# The WAL leaves first and arrives last. Its newest segment is the last to leave and the first to
# arrive. So what an interruption leaves never looks like complete, older data.
exchange_staged_data() {
    contents "$put_wal" -print0 | sort -z | move_into "$put_aside/wal" || return 1
    contents "$put_snap" -print0 | move_into "$put_aside/snap" || return 1
    contents "$put_staged/snap" -print0 | move_into "$put_snap" || return 1
    contents "$put_staged/wal" -print0 | sort -rz | move_into "$put_wal" || return 1
    if has_selinux_labels; then
        chcon -R --reference="$put_data" "$put_snap/" "$put_wal/"
    fi
    sync "$put_snap" "$put_wal" "$put_data/member" "$put_data" || return
    rmdir "$put_staged"/{snap,wal} "$put_staged"
}
