# shellcheck shell=bash
# Print when etcd's files last changed, and what etcd logged at the last starts after which it served.
# last_start.py reads the output. This needs `reversed_log`.

: "${etcd_path=}" "${etcd_image=}" "${etcd_definition_files=}" "${etcd_data_dir=}" "${etcd_wal_dir=}"

print_last_start() {
    local count=$1 ready=$2 start_lines=$3
    shift 3
    {
        print_change_times "$@"
        # This prints 0 or a question mark if the time of birth is unknown.
        stat -Lc 'created %W' "$etcd_data_dir/member"
        stat -Lc 'written %Y' "$etcd_wal_dir"/*.wal
        # The newest lines come first, so the output begins at the last `ready`.
        reversed_log "$count" | LC_ALL=C grep --line-buffered -aE "$ready|$start_lines" |
            awk -v ready="$ready" 'seen || index($0, ready) {print; if (++seen == 600) exit}' | tac
    } 2> /dev/null
    return 0
}

print_change_times() {
    local files=("$@") path
    mapfile -t -O $# files <<< "$etcd_definition_files"
    # The host's own etcd does not matter if the member runs from an image.
    [ -n "$etcd_image" ] || files+=("${etcd_path:-$(type -P etcd)}")
    for path in "${files[@]}"; do
        [ -f "$path" ] || continue
        # Unlike the time of modification, this one also shows a new mode, and a copy that kept its time.
        # Of a link, both its own time and its target's count.
        stat -c 'file %Z %n' "$path"
        stat -Lc 'file %Z %n' "$path"
    done
}
