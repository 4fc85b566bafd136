# shellcheck shell=bash
# Put a snapshot on a host. It gets its name only once its hash is right.
# Needs `digest` and the `rq_watch` functions.
: "${upload_directory=}" "${upload_file=}" "${upload_sha256=}" "${upload_size=}"
# `measure` sets these.
: "${free=}" "${inodes=}" "${missing=}" "${total=}" "${memory=}"
set -o pipefail

# Print the numbers of a `Destination`. Needs `measure`.
inspect_upload_destination() {
    local has_file=0 leftover_bytes=0 sha256
    if [ -f "$upload_file" ]; then
        sha256=$(rq_watch_read "Verify the snapshot" "$upload_size" digest < "$upload_file")
        [ "$sha256" = "$upload_sha256" ] && has_file=1
    fi
    # What a killed upload has left counts as free, because the next one removes it.
    if [ -f "$upload_file.part" ]; then
        leftover_bytes=$(stat -c %s "$upload_file.part")
    fi
    measure "$upload_directory" || return
    echo "$has_file $((free + leftover_bytes)) $inodes $missing $total $memory"
}

write_and_hash_upload() {
    local source=$1
    if [ -n "$source" ]; then
        tee "$upload_file.part" < "$source" | digest
    else
        tee "$upload_file.part" | digest
    fi
}

# Write the snapshot from a file on this host or, if the source is empty, from standard input.
receive_upload() {
    local source=$1 sha256
    trap 'rm -f "$upload_file.part"' EXIT
    trap 'exit 1' HUP INT TERM PIPE
    mkdir -p "$upload_directory" || return 1
    rm -f "$upload_file.part" || return 1
    sha256=$(
        # A snapshot holds all secrets of the cluster.
        umask 077
        rq_watch_size "Upload the snapshot" "$upload_size" "$upload_file.part" \
            write_and_hash_upload "$source"
    ) || return 1
    if [ "$sha256" != "$upload_sha256" ]; then
        echo "expected the SHA-256 $upload_sha256," \
            "found $sha256 in $(stat -c %s "$upload_file.part") bytes" >&2
        return 1
    fi
    mv -fT "$upload_file.part" "$upload_file"
}
