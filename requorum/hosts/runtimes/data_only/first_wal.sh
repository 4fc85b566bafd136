# shellcheck shell=bash
# Give a fenced joiner its first WAL. This needs `etcd_lives`, `mkdir_like` and `has_selinux_labels`.

# This comes from facts/preamble.py.
: "${etcd_fence=}"

# The records are in base64.
write_first_wal() {
    local data=$1 wal=$2 wal_owner=$3 segment_name=$4 segment_bytes=$5 records=$6
    local new=$wal/requorum.tmp directories=("$data/member" "$data/member/snap" "$wal")
    # An etcd that started meanwhile would find no WAL, and act on its bootstrap settings.
    if [ ! -f "$etcd_fence" ] || etcd_lives; then
        echo "etcd is not fenced, so its WAL was not created" >&2
        return 1
    fi
    mkdir -p "${wal%/*}" || return 1
    mkdir_like "$data" "${directories[@]}" || return 1
    rm -f "$new" || return 1
    base64 -d <<< "$records" > "$new" || return 1
    truncate -s "$segment_bytes" "$new" || return 1

    # The owner may be empty or lack a group. The data directory supplies what is missing.
    chown --reference="$data" "${directories[@]}" "$new" || return 1
    chown -- "$wal_owner" "${directories[@]}" "$new" || return 1
    chmod u+rwX,go= "${directories[@]}" "$new" || return 1
    if has_selinux_labels; then
        chcon --reference="$wal/." "$new"
    fi

    # The segment gets its name only once it is complete, because a rerun accepts any segment.
    sync "$new" || return
    mv -T "$new" "$wal/$segment_name" || return
    sync "${directories[@]}" "$data" "${wal%/*}"
}
