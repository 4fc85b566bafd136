# shellcheck shell=bash
# Ask a member whether missing v2 keys were deleted or have expired. Needs `ctl2_within`.

# Succeed if etcd knows an event of a key after the index $v2_since. If its history begins later,
# advance $v2_since, and print "start=INDEX".
has_v2_event() {
    local path=$1 error attempt cleared='has been cleared \[([0-9]+)/'
    for attempt in 1 2 3; do
        error=$(ctl2_within 3 watch --after-index "$v2_since" "$path" 2>&1 > /dev/null) && return 0
        [[ $error =~ $cleared ]] || return 1
        # Under load the history moves on meanwhile, so each further attempt aims ahead of it.
        v2_since=$((BASH_REMATCH[1] + 50 * (attempt - 1)))
        echo "start=$v2_since"
    done
    return 1
}

# Print the position, from 0, of each key in the remaining arguments that has no event.
list_v2_keys_without_event() {
    local v2_since=$1 position=0 unexplained=0 path
    shift
    for path; do
        if ! has_v2_event "$path"; then
            echo "$position"
            unexplained=$((unexplained + 1))
        fi
        # Each such key costs the timeout of a watch, and a few are enough to show a loss.
        [ "$unexplained" -lt 5 ] || return 0
        position=$((position + 1))
    done
}
