# shellcheck shell=bash
# Replace a WAL segment atomically with a copy that has one more record, and save the original.
#
# It needs `has_selinux_labels`, and the function `append_record FILE`.

# The name of the file that lists the inode and the time of each segment that Requorum has written.
: "${wal_committed_name=}"
# The suffix for a directory of originals that must no longer be restored.
: "${wal_ran_suffix=}"

# The original becomes the file `saved` in `aside`. The functions below use these variables.
commit_wal() {
    local wal_dir=$1 segment=$2 aside=$3 saved=$4
    # This is on the segment's file system, and has a name that etcd does not read.
    local new=$wal_dir/requorum.tmp
    local committed=$aside/$wal_committed_name
    prepare_originals_directory || return 1
    if ! build_new_segment; then
        rm -f "$new"
        return 1
    fi
    if ! save_original_segment; then
        rm -f "$new" "$saved.part"
        return 1
    fi
    # This is recorded first. Otherwise, after a kill, the new segment would look like etcd's work.
    stat -c '%i %y' "$new" >> "$committed" || return
    sync "$committed" "$aside" || return
    mv -fT "$new" "$segment" && sync "$wal_dir"
}

# Succeed if there are saved originals, and etcd has run since they were saved.
has_outdated_originals() {
    local original has_other=''
    # The segment is still as an earlier commit has left it.
    ! grep -qxF "$(stat -c '%i %y' "$segment")" "$committed" 2> /dev/null || return 1
    for original in "$aside"/*.wal.*[0-9]; do
        [ -f "$original" ] || continue
        # A hard link is from an interrupted attempt. It changes with the segment, so shows nothing.
        [[ ! $original -ef $segment ]] || continue
        # Nothing has been written since this copy was saved.
        ! cmp -s "$original" "$segment" || return 1
        has_other=yes
    done
    [ -n "$has_other" ]
}

prepare_originals_directory() {
    local parent
    parent=$(dirname "$aside")
    # Restoring such originals would lose what etcd has acknowledged since.
    if has_outdated_originals; then
        mv -T "$aside" "$aside$wal_ran_suffix$(date +%s%N)" || return 1
        sync "$parent" || return 1
    fi
    mkdir -p "$parent" "$aside" || return 1
    chown --reference="$wal_dir" "$parent" "$aside" || return 1
    chmod 0700 "$parent" "$aside" || return 1
    has_selinux_labels && chcon --reference="$wal_dir" "$parent" "$aside"
    return 0
}

build_new_segment() {
    rm -f "$new" && cp -a --reflink=auto --sparse=always "$segment" "$new" || return 1
    # `cp -a` ignores a failure to copy the label, without which etcd may be denied the file.
    if has_selinux_labels && [ "$(stat -c %C "$segment")" != "$(stat -c %C "$new")" ]; then
        chcon --reference="$segment" "$new" || return 1
    fi
    append_record "$new" && sync "$new"
}

save_original_segment() {
    # An interrupted attempt may have made the link, and mv refuses to move a file onto itself.
    if [[ ! $segment -ef $saved ]]; then
        rm -f "$saved.part" || return 1
        # A WAL on a separate disk cannot be linked.
        ln "$segment" "$saved.part" || cp -a "$segment" "$saved.part" || return 1
        sync "$saved.part" || return 1
        mv -fT "$saved.part" "$saved" || return 1
    fi
    sync "$aside"
}
