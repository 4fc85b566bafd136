#!/bin/sh
# Print each directory with etcd's data, except for the member's own and those that a recovery has moved aside.
# Usage: nearby.sh MEMBER_DIR ROOT...
own=$1
shift
find "$@" -mindepth 1 -maxdepth 8 -name 'requorum-*' -prune \
    -o -type f -size +0 \( -path '*/snap/db' -o -path '*/wal/*.wal' \) -print 2> /dev/null |
    while IFS= read -r file; do
        member=${file%/*/*}
        # The member's own directory can be mounted under two paths.
        [ "$(stat -Lc %d:%i "$member")" = "$(stat -Lc %d:%i "$own" 2> /dev/null)" ] || printf '%s\n' "$member"
    done
