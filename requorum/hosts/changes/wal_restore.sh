# shellcheck shell=bash
# Undo wal_commit.sh. It needs wal_written.sh and `etcd_lives`.

: "${wal_committed_name=}"

# The originals are in `aside`, named SEGMENT.LENGTH. The functions below use these variables.
restore_wal() {
    local wal_dir=$1 aside=$2
    # etcd does not read a file of this name.
    local new=$wal_dir/requorum.tmp
    local written
    written=$(written_since "$wal_dir" "$aside") || return 1
    if [ -n "$written" ]; then
        echo "etcd has written to these WAL segments since they were committed: $written" >&2
        return 1
    fi
    # Later originals go first, so that a kill cannot leave only one of those.
    drop_later_originals || return 1
    restore_originals || return 1
    rm -f "$aside/$wal_committed_name" "$aside"/*.part "$new"
    rmdir "$aside" || return
    # The parent may contain other files of this recovery.
    rmdir "$(dirname "$aside")" 2> /dev/null
    return 0
}

# Succeed for the shortest original of a segment, which is the one without any appended record.
is_oldest_original() {
    local saved=$1
    local other
    for other in "${saved%.*}".*[0-9]; do
        [ "${other##*.}" -ge "${saved##*.}" ] || return 1
    done
}

drop_later_originals() {
    local saved
    for saved in "$aside"/*.wal.*[0-9]; do
        [ -f "$saved" ] || continue
        ! is_oldest_original "$saved" || continue
        # The restore is about to be refused, and should then have changed nothing.
        ! etcd_lives || continue
        rm -f "$saved" || return 1
    done
}

restore_originals() {
    local saved segment
    for saved in "$aside"/*.wal.*[0-9]; do
        [ -f "$saved" ] || continue
        segment=$wal_dir/${saved##*/}
        segment=${segment%.*}
        # After an interruption, the original may be in place already.
        if [[ ! $saved -ef $segment ]]; then
            ! etcd_lives || {
                echo "etcd is running, so its WAL was not changed" >&2
                return 1
            }
            if ! restore_segment "$saved" "$segment"; then
                rm -f "$new"
                return 1
            fi
        fi
        rm -f "$saved" || return 1
    done
}

# If the WAL is on another file system, a plain mv would delete the segment before it copies.
restore_segment() {
    local saved=$1 segment=$2
    rm -f "$new" || return 1
    ln "$saved" "$new" 2> /dev/null || cp -a --sparse=always "$saved" "$new" || return 1
    sync "$new" && mv -fT "$new" "$segment" && sync "$wal_dir"
}
