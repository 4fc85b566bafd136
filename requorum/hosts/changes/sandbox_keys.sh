# shellcheck shell=bash
# List the sandbox's keys. This file goes inside `ask`, after sandbox_request.sh.
#
# A page begins just after the previous key, which is that key followed by NUL. An argument cannot
# contain NUL, so each request is a transaction, in which bytes are written as \xNN.

: "${revision=}"

# Print the revision, and then every key at that revision, one page on each line.
# The arguments are options of `get`: the size of a page, and those that make etcd include leases.
print_all_sandbox_keys() {
    local limit_option=$1 lease_options=$2
    local after='' last
    read_revision || return 1
    while true; do
        printf '\nget --keys-only %s --rev=%s -- "%s\\x00" "\\x00"\n\n\n' \
            "$limit_option" "$revision" "$after" | request txn > page || return 1
        # An empty page has no key to continue from. It is still printed, because `parse_pages`
        # takes an output without a final page for a truncated one.
        if ! grep -q '"key":' page; then
            cat page
            return
        fi
        last=$(print_last_key_in_hex page) || return 1
        last=${last// /\\x}
        if grep -q '"lease":' page; then
            cat page || return 1
        else
            # Either no key has a lease, or this etcd has left the leases out.
            reread_page_with_leases "$lease_options" "$after" "$last" || return 1
        fi
        grep -q '"more":true' page || return 0
        after=$last
    done
}

# Each byte is printed after a space.
print_last_key_in_hex() {
    local file=$1
    grep -o '"key":"[^"]*' "$file" | tail -n 1 | cut -c 8- | base64 -d | od -An -v -tx1 | tr -d '\n'
}

# Read the same keys again, and then whether more follow.
# The first answer cannot show that, because its range ends at the last key. `parse_pages` needs
# the second one to notice a missing page.
reread_page_with_leases() {
    local options=$1 after=$2 last=$3
    {
        printf '\nget %s --rev=%s -- "%s\\x00" "%s\\x00"' "$options" "$revision" "$after" "$last"
        printf '\nget --keys-only --limit=1 --rev=%s -- "%s" "\\x00"\n\n\n' "$revision" "$last"
    } | request txn
}
