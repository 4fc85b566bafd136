#!/bin/sh
# Send the files of some directories in blocks, each with its checksum.
# The input has a line for each block of an announced file: the checksum of the receiver's copy, or nothing.
# The blocks that it has, and those of zeros, are only announced.
# Usage: send.sh BLOCK_SIZE SUM_OF_ZEROS plain|gzip [LABEL DIRECTORY]...
set -eu
block_size=$1
zeros=$2
encoding=$3
shift 3
command -v gzip > /dev/null || encoding=plain
block=$WORK/block.$$
trap 'rm -f "$block" "$block.gz"' EXIT

send_file() {
    size=$(stat -L -c %s "$2")
    echo "file $1 $size"
    number=0
    while [ $((number * block_size)) -lt "$size" ]; do
        # A running etcd may write meanwhile, so the block is read only once.
        dd if="$2" of="$block" bs="$block_size" skip="$number" count=1 2> "$WORK/errors" || {
            cat "$WORK/errors" >&2
            exit 1
        }
        # Comparing is much faster than hashing. An image whose cmp cannot do that hashes every block.
        if cmp -s -n "$block_size" "$block" /dev/zero 2> /dev/null; then
            sum=$zeros
        else
            sum=$(sha256sum < "$block")
            sum=${sum%% *}
        fi
        read -r known
        if [ "$sum" = "$known" ]; then
            echo "same $number"
        else
            send_block
        fi
        number=$((number + 1))
    done
}

send_block() {
    if [ "$sum" = "$zeros" ]; then
        echo "zeros $number"
    elif [ "$encoding" = gzip ]; then
        gzip -1 < "$block" > "$block.gz"
        echo "gzip $number $(stat -c %s "$block.gz") $sum"
        cat "$block.gz"
    else
        echo "block $number $(stat -c %s "$block") $sum"
        cat "$block"
    fi
}

while [ $# -gt 0 ]; do
    for file in "$2"/db "$2"/*.snap.db "$2"/*.snap "$2"/*.wal "$2"/*.broken; do
        case ${file##*/} in
            # etcd creates no such name, and a space or a line feed would break the announcement.
            -* | *[!A-Za-z0-9._-]*) ;;
            *) [ ! -f "$file" ] || send_file "$1/${file##*/}" "$file" ;;
        esac
    done
    shift 2
done
echo end
