# shellcheck shell=bash
# Find the WAL segments that can no longer be restored. Their originals are named SEGMENT.LENGTH.
#
# A WAL that etcd has run on must not be restored: the member would forget what it has
# acknowledged, and its database may contain the committed entries.

# wal_commit.sh describes these.
: "${wal_committed_name=}" "${wal_ran_suffix=}"

# List the segments that etcd has written to since a record was appended.
written_since() {
    local wal_dir=$1 aside=$2
    local saved name segment
    for saved in "$aside"/*.wal.*[0-9]; do
        [ -f "$saved" ] || continue
        name=${saved##*/}
        name=${name%.*}
        segment=$wal_dir/$name
        if [ ! -f "$segment" ]; then
            echo "$name (missing)"
            continue
        fi
        # The segment was never replaced, or has been restored.
        ! cmp -s "$saved" "$segment" || continue
        # etcd zeroes the end of the newest segment at every start. So the modification time
        # reveals a start even if no record was added.
        if ! grep -qxF "$(stat -c '%i %y' "$segment")" "$aside/$wal_committed_name" 2> /dev/null; then
            echo "$name"
        fi
    done
}

# List the segments whose originals a later commit has found to be outdated.
list_outdated_segments() {
    local aside=$1
    local saved name
    for saved in "$aside$wal_ran_suffix"*/*.wal.*[0-9]; do
        [ -f "$saved" ] || continue
        name=${saved##*/}
        echo "${name%.*}"
    done
}
