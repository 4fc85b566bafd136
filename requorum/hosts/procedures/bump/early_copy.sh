# shellcheck shell=bash
# Copy the data of a member that may still be running without a leader.
# Needs `is_settled`, `stamp`, and `copy_for_bump`, which copies the data to $part.
: "${part=}"

# `last_segment` is the WAL segment that the survey found. Ends in the copy's WAL directory.
copy_idle_member() {
    local live_database=$1 last_segment=$2 stamp_before segments
    # A database that is copied during a write may be inconsistent.
    if ! is_settled "$live_database" || ! stamp_before=$(stamp "$live_database"); then
        echo "etcd is writing to its database" >&2
        return 1
    fi
    copy_for_bump || return 1
    if [ "$(stamp "$live_database")" != "$stamp_before" ]; then
        echo "etcd has written to its database" >&2
        return 1
    fi
    cd "$part/member/wal" || return 1
    segments=(*.wal)
    # The commit index is appended to the surveyed segment next, so that must still end the WAL.
    if [ "${segments[*]: -1}" != "$last_segment" ]; then
        echo "etcd has begun another WAL segment" >&2
        return 1
    fi
}
