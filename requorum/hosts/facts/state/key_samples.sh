# shellcheck shell=bash
# Sample the keys in a database file at even distances, for `parse_bounds` in key_pages.py.
# It needs `set -o pipefail` and LC_ALL=C.

: "${page_count=}" "${smallest_page=}" "${largest_page=}" "${samples_per_page=}"

print_key_samples() {
    local database=$1 size page stride block=4096 short_by=1565
    size=$(stat -Lc %s "$database") || return
    page=$((size / page_count))
    ((page >= smallest_page)) || page=$smallest_page
    ((page <= largest_page)) || page=$largest_page
    # The file consists of 4 kB blocks. If the distance between samples were a multiple of that,
    # every sample would hit a block header. So the distance is shortened by 38 % of a block, which
    # spreads the samples evenly within the blocks.
    local whole_blocks=$((page / samples_per_page / block))
    stride=$((whole_blocks * block - short_by))
    # Not every awk can handle NUL. It travels as 0x10, which no matched key contains.
    find_key_records "$database" | tr '\0' '\020' | pick_key_samples "$size" "$stride" | base64 -w0
}

# Print OFFSET:TEXT for each record. The text is the key's length and the key.
find_key_records() {
    local database=$1
    # A record is 0x0a, the key's length, the key, 0x10, create_revision, 0x18, mod_revision, 0x20
    # and so on (mvccpb.KeyValue). So it begins a line, and any number in it may end that line.
    local record='^.[^\x10]{1,2000}(?=\x10[\x80-\xff]*(?:$|[\x01-\x7f]\x18[\x80-\xff]*(?:$|[\x01-\x7f]\x20)))'
    # A database without keys is no error.
    grep -aboP "$record" "$database" || [ $? = 1 ]
}

# For every `stride` bytes of the file, print the key whose record is there.
pick_key_samples() {
    local size=$1 stride=$2
    awk -v size="$size" -v stride="$stride" '
        function sample_up_to(end) {
            for (; due < end; due += stride)
                if (key != "") print key
        }
        BEGIN {
            for (i = 1; i < 256; i++) code[sprintf("%c", i)] = i
        }
        {
            colon = index($0, ":")
            text = substr($0, colon + 1)
            bytes = length(text)
            first = code[substr(text, 1, 1)]
            # The length takes one or two bytes. If it is wrong, the match is no record.
            if (first == bytes - 1) {
                text = substr(text, 2)
            } else if (first > 127 && first - 128 + 128 * code[substr(text, 2, 1)] == bytes - 2) {
                text = substr(text, 3)
            } else if (bytes != 10) {
                # A length of 10 is itself a line break, so such a key comes without it.
                next
            }
            sample_up_to(substr($0, 1, colon - 1) + 0)
            key = text
        }
        END {sample_up_to(size)}'
}
