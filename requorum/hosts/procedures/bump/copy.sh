# shellcheck shell=bash
# Handle the copy of a member's data in which the revision is raised. Needs restore/staging.sh.
# The copy is in $part. The file $part/report collects the lines of a `ForcedCopy`.
: "${part=}" "${sync_program=}"

# An earlier report describes another copy.
remove_bump_report() {
    local path=$1
    [ -e "$path" ] || return 0
    rm -f "$path" || return 1
    sync "${path%/*}"
}

add_to_bump_report() {
    printf '%s\n' "$@" >> "$part/report"
}

save_bump_report() {
    local path=$1
    install -m 0600 "$part/report" "$path" || return 1
    sync "$path" "${path%/*}"
}

# Replace any earlier copy with empty directories. Needs the sandbox's `clean`.
create_empty_bump_copy() {
    # The sandbox of a killed run may still be writing to the earlier copy.
    clean || return 1
    remove_earlier_staging || return 1
    mkdir -m 0700 "$part" "$part"/member{,/snap,/wal} || return 1
    : > "$part/report"
}

# Write the large files of the copy to the disk.
flush_bump_copy() {
    "${sync_program[@]}" "$part"/member/snap/db "$part"/member/wal/*.wal
}

# Call this before the sandbox starts. etcd would begin to flush only after it has read the WAL.
begin_bump_flush() {
    flush_bump_copy > /dev/null 2>&1 &
    bump_flush_pid=$!
}

# Call this after the sandbox has stopped.
finish_bump_flush() {
    if ! wait "$bump_flush_pid"; then
        echo "the copy could not be written to the disk" >&2
        return 1
    fi
    # etcd allocates its next WAL segment in advance.
    rm -f "$part"/member/wal/*.tmp
}

# Fail if the sandbox has served writes that it did not save in the database. After the bump, they
# would be applied again, with other revisions than their clients were told.
require_saved_revision() {
    local saved=$1 served
    if served=$(sed -n 's/^served //p' "$part/report") && [ "${served:-0}" -le "$saved" ]; then
        return 0
    fi
    echo "The sandbox served revision $served, but saved only revision $saved." >&2
    return 1
}

# Write the standard input over the copy's database, from this offset on.
edit_bump_copy() {
    local offset=$1
    dd of="$part/member/snap/db" seek="$offset" oflag=seek_bytes conv=notrunc,nocreat status=none
}
