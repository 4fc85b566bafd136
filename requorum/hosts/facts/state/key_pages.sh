# shellcheck shell=bash
# Read all keys, one page at a time. key_pages.py says why. It needs `ctl` and `set -o pipefail`.

# Print every key and value at a revision. Each line of the input is the key at which a page
# begins, with every byte written as \xHH.
pages() {
    local revision=$1 from='\x00' to
    while true; do
        # The last page has no end.
        IFS= read -r to || to=
        print_key_page "$revision" "$from" "$to" || return
        [ -n "$to" ] || return 0
        from=$to
    done
}

# No program here gets the caller's input, because it could consume the remaining bounds.
print_key_page() {
    local revision=$1 from=$2 to=$3 start end
    if [[ $from$to == '\x00\x01' ]]; then
        first_page "$revision" < /dev/null
    elif [[ $from$to == *'\x00'* ]]; then
        # An argument cannot contain NUL, but a transaction can.
        printf '\nget --rev=%s -- "%s" "%s"\n\n\n' "$revision" "$from" "${to:-\x00}" |
            ctl txn -w json | skip_headers 2
    else
        printf -v start %b "$from"
        printf -v end %b "$to"
        if [ -n "$to" ]; then
            ctl get --rev="$revision" -w json -- "$start" "$end"
        else
            ctl get --rev="$revision" --from-key -w json -- "$start"
        fi < /dev/null | skip_headers 1
    fi
}

# Print the keys that begin with NUL. Older releases refuse any transaction at the quota, so this
# counts those keys instead, and reads that many from the beginning.
first_page() {
    local revision=$1 all rest total later=0 count='"count":([0-9]+)'
    all=$(ctl get --rev="$revision" --keys-only --limit=1 --prefix -w json '') || return
    # In base64, such a key begins with one of AA to AP. Usually there is none.
    if [[ $all != *'"key":"A'[ABCDEFGHIJKLMNOP]* ]]; then
        echo
        return
    fi
    rest=$(ctl get --rev="$revision" --keys-only --limit=1 --from-key -w json $'\x01') || return
    # etcdctl leaves out a count of 0.
    if [[ $rest =~ $count ]]; then
        later=${BASH_REMATCH[1]}
    fi
    [[ $all =~ $count ]] || return
    total=${BASH_REMATCH[1]}
    # A limit of 0 would read every key.
    ctl get --rev="$revision" --limit=$((total > later ? total - later : 1)) --prefix -w json '' |
        skip_headers 1
}

# Drop so many headers of a response. They identify the member, so no two members' would be equal.
skip_headers() {
    local left
    for ((left = $1; left > 0; left--)); do
        read -rd '}' _ || return
    done
    cat
}
