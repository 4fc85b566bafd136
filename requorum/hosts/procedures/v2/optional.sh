# shellcheck shell=bash
# Run a part that the v2 backup can do without. Needs `drop`, which removes the unfinished backup.

# These are the directories of the unfinished backup and of the sandbox.
: "${part=}" "${scratch=}"

abandon_v2_backup() {
    local failure=$1
    echo "$failure:" >&2
    cat "$part/stderr" >&2
    drop
    exit 1
}

# Run the command in the remaining arguments. If it fails, add the reason to a file in the backup.
optional() {
    local reasons_file=$1 failure=$2 reason
    shift 2
    if "$@" 2> "$part/stderr"; then
        rm -f "$part/stderr"
        return 0
    fi
    # A full disk is no fault of the data. Once there is room, the backup can be complete.
    if grep -qsiE 'no space left|quota exceeded' "$part/stderr" "$scratch/log"; then
        abandon_v2_backup "$failure"
    fi
    # The reason is shown to the operator, so it leaves out Go's stack trace.
    reason=$(sed '/^goroutine /,$d' "$part/stderr" | tail -n 6 | cut -c 1-400)
    # Without the reason, nobody would be told that a part is missing.
    echo "$failure: $reason" >> "$part/$reasons_file" || abandon_v2_backup "$failure"
    rm -f "$part/stderr"
    return 1
}
