# shellcheck shell=bash
# Put back the data that is in another directory. It needs put_back.sh and `etcd_lives`.

put_back_copy() {
    local source=$1
    local owned_file=$source/snap/db
    # A damaged copy may have lost its database.
    [ -e "$owned_file" ] || owned_file=$source/wal
    stage_data "$owned_file" stage_directory "$source" && exchange_staged_data
}

stage_directory() (
    local source=$1
    # The brackets make `db` a pattern too, which is dropped if the file is missing.
    shopt -s nullglob
    stage_files snap "$source"/snap/{d[b],*.snap,*.snap.db} || return 1
    stage_files wal "$source"/wal/*.wal || return 1
    # This check comes last, because etcd may have been started during the copy.
    ! etcd_lives || {
        echo "etcd is running, so its data was not replaced" >&2
        return 1
    }
)
