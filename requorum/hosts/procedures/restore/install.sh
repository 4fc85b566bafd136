# shellcheck shell=bash
# The functions of `InstallRestored`. A repeated call continues where an interrupted one ended.
# Needs staging.sh, `etcd_lives`, `contents`, `mkdir_like` and `move_into`.
# `wal_dir` is empty unless the member keeps its WAL outside member/wal.
: "${staged=}" "${installed=}"

# Rename the staging directory. From then on, whatever is in the data directory counts as restored.
begin_restored_installation() {
    local data_dir=$1 wal_dir=$2 old_files
    if [ ! -d "$staged/member" ]; then
        echo "$staged does not contain the restored data" >&2
        return 1
    fi
    old_files=$(
        contents "$data_dir" -name member
        [ ! -d "$wal_dir" ] || contents "$wal_dir"
    )
    # etcd would start on the old data, or on a mixture of old and restored data.
    if [ -n "$old_files" ]; then
        # shellcheck disable=SC2086  # Splitting puts the paths on one line.
        echo "The old data has not been moved aside:" $old_files >&2
        return 1
    fi
    mv -T "$staged" "$installed" || return 1
    sync "$data_dir"
}

move_restored_wal() {
    local member=$1 wal_dir=$2
    mkdir -p "$(dirname "$wal_dir")" || return 1
    mkdir_like "$member/wal" "$wal_dir" || return 1
    # An interrupted abort may have left this partial copy of a segment.
    rm -rf "$member/wal/requorum.tmp" || return 1
    contents "$member/wal" -print0 | move_into "$wal_dir" || return 1
    # The files were staged with the data directory's SELinux label. This one's may differ.
    if has_selinux_labels; then
        chcon --reference="$wal_dir/." "$wal_dir"/*.wal
    fi
    sync "$wal_dir" || return
    rmdir "$member/wal" || return
    sync "$member"
}

install_restored_data() {
    local wal_dir=$1 data_dir=${staged%/*}
    ! etcd_lives || {
        echo "etcd is running, so its data was not replaced" >&2
        return 1
    }
    # An interrupted call may have renamed the directory already, and may have moved `member` too.
    if [ ! -d "$installed" ]; then
        begin_restored_installation "$data_dir" "$wal_dir" || return 1
    fi
    if [ -e "$installed/member" ]; then
        mv -nT "$installed/member" "$data_dir/member" || return 1
        sync "$installed" "$data_dir" || return 1
    fi
    # Someone may have emptied the data directory since an earlier attempt.
    if [ ! -f "$data_dir/member/snap/db" ]; then
        echo "The restored data is gone from $data_dir. Remove $installed, and rerun." >&2
        return 1
    fi
    # A restore always writes member/wal. That is removed only once all its files have been moved.
    if [[ -n $wal_dir && -d $data_dir/member/wal ]]; then
        move_restored_wal "$data_dir/member" "$wal_dir"
    fi
}
