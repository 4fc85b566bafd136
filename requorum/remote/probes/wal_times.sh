# shellcheck shell=sh
# Print when the newest segment in a WAL directory was created, modified and changed.

print_wal_times() {
    for newest_segment in "$1"/*.wal; do :; done
    echo "wal_times=$(LC_ALL=C stat -L -c '%.9W %.9Y %.9Z' "$newest_segment" 2> /dev/null)"
}
