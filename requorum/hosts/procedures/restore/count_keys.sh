# shellcheck shell=bash
# The query of a sandbox that runs on a restored snapshot. It is part of `ask`, and needs its `ctl`.

# Print the first key and the number of all keys, in JSON. They are read at the snapshot's revision,
# because leases may already be expiring.
count_restored_keys() {
    local snapshot_revision=$1
    for _ in 1 2 3; do
        ctl get '' --from-key --keys-only --limit=1 --rev="$snapshot_revision" -w json && return
        # A stored CORRUPT alarm blocks reads. A restore disarms it too.
        ctl alarm disarm > /dev/null
    done
    return 1
}
