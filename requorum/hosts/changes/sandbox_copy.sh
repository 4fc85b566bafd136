# shellcheck shell=bash
# Copy the files that etcd needs for a start into another data directory.

# If a database is given, it replaces the one in `snap`.
copy_data_for_sandbox() {
    local snap=$1 wal=$2 target=$3 database=${4-}
    local bytes
    bytes=$(du -scbL --exclude='*.tmp' "$snap" "$wal" 2> /dev/null | tail -n 1 | cut -f 1)
    rq_watch_size "Copy the data to the sandbox" "$bytes" "$target" \
        copy_snap_and_wal "$snap" "$wal" "$target" "$database" || return 1
    cd / || return 1
}

# Symlinks are followed. Through a copied symlink, the sandbox would write to the member's own file.
copy_snap_and_wal() {
    local snap=$1 wal=$2 target=$3 database=$4
    local copy=(cp --reflink=auto --sparse=always) own_database=(-name db)
    [ -z "$database" ] || own_database=(-false)
    cd "$snap" || return 1
    find -L . -maxdepth 1 -type f \
        \( "${own_database[@]}" -o -name '*.snap' -o -name '*.snap.db' \) -print0 |
        xargs -0 -r "${copy[@]}" -aL -t "$target/member/snap" || return 1
    if [ -n "$database" ]; then
        "${copy[@]}" "$database" "$target/member/snap/db" || return 1
    fi
    cd "$wal" || return 1
    find -L . -maxdepth 1 -type f -name '*.wal' -print0 |
        xargs -0 -r "${copy[@]}" -aL -t "$target/member/wal"
}
