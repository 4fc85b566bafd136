#!/bin/sh
# Print `snap DIRECTORY` for each database and `wal DIRECTORY` for each WAL segment, whatever the directories are called.
# The member's own directories are left out, and so are those that a recovery has moved aside.
# Usage: nearby.sh SNAP_DIR WAL_DIR ROOT...
own_snap=$(stat -Lc %d:%i "$1" 2> /dev/null)
own_wal=$(stat -Lc %d:%i "$2" 2> /dev/null)
shift 2
# wal.tmp is a WAL that etcd has not finished creating.
find "$@" -mindepth 1 -maxdepth 8 \( -name 'requorum-*' -o -name wal.tmp \) -prune \
    -o -type f -size +0 \( -path '*/snap*/db' -o -name '????????????????-????????????????.wal' \) -print 2> /dev/null |
    while IFS= read -r file; do
        directory=${file%/*}
        # The member's own directories can be mounted under two paths.
        case $(stat -Lc %d:%i "$directory") in "$own_snap" | "$own_wal") continue ;; esac
        case $file in
            *.wal) printf 'wal %s\n' "$directory" ;;
            *) printf 'snap %s\n' "$directory" ;;
        esac
    done
