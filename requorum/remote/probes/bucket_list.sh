# shellcheck shell=bash
# Copy the list of buckets from a database that etcd is writing to. This also runs in a POSIX shell.
# Every commit moves that list to other pages, and a later one reuses them. That is often faster than a round trip.

# Usage: print_bucket_list FILE SECONDS
# Prints the meta pages and the pages of the list, all from one commit. A line has an offset, and the bytes there in base64.
# Prints `busy` if there was a commit during every attempt.
print_bucket_list() {
    local file=$1 deadline page_size before pages status
    deadline=$(($(date +%s) + $2))
    page_size=$(od -An -tu4 -j24 -N4 "$file") || return
    page_size=$((page_size))
    if [ "$page_size" -lt 512 ] || [ "$page_size" -gt 65536 ]; then
        echo "$file is not a database" >&2
        return 1
    fi
    while :; do
        before=$(print_commits "$file" "$page_size") || return
        status=0
        pages=$(print_list_pages "$file" "$page_size" "$before" 2>&1) || status=$?
        [ "$before" != "$(print_commits "$file" "$page_size")" ] || break
        if [ "$(date +%s)" -ge "$deadline" ]; then
            echo busy
            return
        fi
    done
    if [ "$status" != 0 ]; then
        printf '%s\n' "$pages" | tail -n 1 | cut -c 1-300 >&2
        return "$status"
    fi
    printf '%s\n' "$pages"
}

# Prints five numbers from each meta page. The first is its root page, and the last is its transaction.
print_commits() {
    od -An -v -tu8 -j32 -N40 "$1" && od -An -v -tu8 -j$(($2 + 32)) -N40 "$1"
}

print_list_pages() {
    local file=$1 page_size=$2 root children
    # shellcheck disable=SC2086  # Each number becomes an argument.
    set -- $3
    root=$1
    [ "$5" -gt "${10}" ] || root=$6
    print_pages "$file" "$page_size" 0 2 || return
    print_pages "$file" "$page_size" "$root" 4 || return

    # A page begins with its number, and a word with its flags and its count. Each item of a branch ends with a child.
    # shellcheck disable=SC2046  # Each number becomes an argument.
    set -- $(od -An -v -tu8 -j$((root * page_size)) -N256 "$file")
    [ $(($2 & 65535)) = 1 ] || return 0
    children=$(($2 >> 16 & 65535))
    while [ "$children" -gt 0 ] && [ $# -ge 4 ]; do
        shift 2
        print_pages "$file" "$page_size" "$2" 4 || return
        children=$((children - 1))
    done
}

# Usage: print_pages FILE PAGE_SIZE FIRST COUNT
print_pages() {
    printf '%s ' $(($3 * $2))
    dd if="$1" bs="$2" skip="$3" count="$4" status=none | base64 -w0 && echo
}
