# shellcheck shell=sh
# The functions of `raise_index`. They also run in a pod, whose shell may not be bash.

# Print the size and name of the newest Raft snapshot, and then the name of the newest WAL segment.
list_newest_raft_files() {
    for raft_snapshot in "$1"/*.snap; do :; done
    for wal_segment in "$2"/*.wal; do :; done
    [ -f "$wal_segment" ] || return 1
    snapshot_size=$(wc -c < "$raft_snapshot") || return 1
    echo "$snapshot_size ${raft_snapshot##*/} ${wal_segment##*/}"
}

# Arguments: FILE OFFSET SIZE
print_file_range() {
    tail -c "+$(($2 + 1))" "$1" | head -c "$3"
}

# Arguments: FILE OFFSET SIZE. The line is never empty.
print_encoded_range() {
    echo ":$(print_file_range "$@" | base64 | tr -d '\n')"
}

# Arguments: FILE OFFSET BASE64
overwrite_file_range() {
    printf '%s' "$3" | base64 -d | dd of="$1" bs=1 seek="$2" conv=notrunc,fsync
}

# Write a Raft snapshot that has a part of another one between new bytes.
# Arguments: OLD OFFSET SIZE NEW NEW_SIZE HEAD_BASE64 TAIL_BASE64
write_raft_snapshot() {
    # The copy has the right owner and mode.
    cp -p "$1" "$4" || return 1
    {
        printf '%s' "$6" | base64 -d
        print_file_range "$1" "$2" "$3"
        printf '%s' "$7" | base64 -d
    } | dd of="$4" conv=fsync || return 1
    [ "$(wc -c < "$4")" -eq "$5" ]
}
