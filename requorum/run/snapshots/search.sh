# shellcheck shell=bash
# Recognize snapshots and archives by their first bytes.
# The host decides that, because the beginning of any other file may be a secret.

# Set `format` to the first of the formats that these bytes have, and fail if there is none.
# The bytes are in hex, and each format is NAME:OFFSET:MAGIC.
match_file_format() {
    local bytes=$1 entry offset magic
    shift
    for entry; do
        format=${entry%%:*}
        magic=${entry##*:}
        offset=${entry#*:}
        offset=${offset%:*}
        [ "${bytes:2*offset:${#magic}}" != "$magic" ] || return 0
    done
    return 1
}

# Read lines of time, size and path. Print the age, size, format and path of the newest files.
identify_newest_files() {
    local count=$1 length=$2 now modified size path bytes format
    shift 2
    now=$(date +%s)
    sort -rn | head -n "$count" | while read -r modified size path; do
        bytes=$(od -An -v -tx1 -w"$length" -N"$length" -- "$path" 2> /dev/null)
        match_file_format "${bytes// /}" "$@" || continue
        echo "$((now - ${modified%.*})) $size $format $path"
    done
}

# Succeed if `find` has searched a directory completely, or if that directory does not exist.
was_searched() {
    local directory=$1 find_status=$2 error
    [ "$find_status" != 0 ] || return 0
    error=$(LC_ALL=C timeout 5 stat -L -- "$directory" 2>&1 > /dev/null)
    [[ $error == *"No such file or directory"* || $error == *"Not a directory"* ]]
}
