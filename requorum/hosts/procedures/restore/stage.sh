# shellcheck shell=bash
# The functions of `StageRestore`. Needs staging.sh, `restore` and `rq_watch_size`.
: "${part=}" "${staged=}"

# Restore a snapshot into the staging directory. The remaining arguments are the options of
# `snapshot restore`, and `options_line` is the same options as one text.
stage_restored_data() {
    local snapshot=$1 size=$2 user=$3 options_line=$4 output
    shift 4
    remove_earlier_staging || return 1
    if ! output=$(rq_watch_size "Restore the snapshot" "$size" "$part/member/snap" \
        restore "$snapshot" "$@" --data-dir "$part" 2>&1); then
        if ! printf '%s\n' "$output" | grep -E '^(Error|panic)' >&2; then
            printf '%s\n' "$output" | tail -n 5 >&2
        fi
        rm -rf "$part"
        return 1
    fi
    # With this, an abort can tell whether etcd has run on the data.
    database_state "$part" > "$part/database" || return 1
    # With this, a resumed run can tell whether the data was restored for the same cluster.
    printf '%s\n' "$options_line" > "$part/options" || return 1
    finish_staging "$user"
}

# Print "pending" if there is staged data that has not been edited. Until `finish_staged_bump`, its
# options then have another name, so that a resumed run does not use a half-edited database.
begin_staged_bump() {
    if [ ! -e "$staged/options" ] || [ -e "$staged/bumped" ]; then
        return 0
    fi
    mv "$staged/options" "$staged/bumped" || return 1
    sync "$staged" || return 1
    echo pending
}

finish_staged_bump() {
    record_staged_edit || return 1
    sync "$staged/member/snap" || return 1
    cp "$staged/bumped" "$staged/options" || return 1
    sync "$staged/options" "$staged"
}

# Overwrite parts of the staged database. The arguments are pairs of an offset and bytes in base64.
edit_staged_database() {
    while [ $# -gt 0 ]; do
        printf '%s' "$2" | base64 -d |
            dd of="$staged/member/snap/db" seek="$1" oflag=seek_bytes conv=notrunc,nocreat,fsync status=none ||
            return 1
        shift 2
    done
    record_staged_edit
}

# Otherwise an abort would take the edit for a start of etcd.
record_staged_edit() {
    database_state "$staged" > "$staged/database" || return 1
    sync "$staged/database"
}
