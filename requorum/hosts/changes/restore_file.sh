# shellcheck shell=bash
# Check that a file may be replaced with its backup.

has_file_sum() {
    local file=$1 sha256=$2
    [ "$(sha256sum < "$file")" = "$sha256  -" ]
}

require_restorable_file() {
    local path=$1 backup=$2 surveyed_sum=$3 backup_sum=$4
    if ! has_file_sum "$backup" "$backup_sum"; then
        echo "$backup has changed since the backup was made" >&2
        return 1
    fi
    # A file that has the backup's content may still lack its owner or mode.
    if ! has_file_sum "$path" "$surveyed_sum" && ! has_file_sum "$path" "$backup_sum"; then
        echo "$path was changed by something else after Requorum read it" >&2
        return 1
    fi
}
