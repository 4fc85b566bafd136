# shellcheck shell=bash
# Print the file systems of the data, the backup and the WAL, which requirements.py parses.
# It needs `print_mounts`, and `nearest` and these variables from system.sh.

: "${data=}" "${wal=}" "${backup=}" "${wal_needed=}" "${near=}"

print_disks() {
    print_disk data "${data:-/var/lib/etcd}"
    print_disk backup "$backup"
    # `member` and its entries may be links to other file systems.
    if [ -n "$data" ]; then
        print_mounts "$data/member/snap" "$wal"
    fi
    if [[ $wal/ != "$data"/* ]]; then
        print_disk wal "$wal"
        print_wal_size
    fi
}

print_disk() {
    local place=$1 directory=$2
    nearest "$directory"
    echo "disk=$place $(stat -L -c '%d %u' "$near") $(stat -f -c '%a %S %c %d %b %f' "$near")"
}

# Moving a WAL aside, into the data directory, takes space only if it is on another file system.
print_wal_size() {
    # If it contains system directories, it is never moved, and du would take long.
    [ -z "$wal_needed" ] || return 0
    [ -d "$wal" ] || return 0
    nearest "$data"
    if [[ $(stat -L -c %d "$wal") != "$(stat -L -c %d "$near")" ]]; then
        echo "wal_used=$(du -s -D -B1 "$wal" 2> /dev/null | cut -f 1)"
    fi
}
