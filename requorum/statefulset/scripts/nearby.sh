#!/bin/sh
# Print `snap DIRECTORY` for each database and `wal DIRECTORY` for each WAL segment, whatever the directories are called.
# The member's own directories are left out, and so are those that a recovery has moved aside.
# Data that the operator has marked as unwanted is left out too, unless the member has lost its own.
# Usage: nearby.sh SNAP_DIR WAL_DIR ROOT...
own_snap=$(stat -Lc %d:%i "$1" 2> /dev/null)
own_wal=$(stat -Lc %d:%i "$2" 2> /dev/null)
own_db=$1/db
shift 2
# wal.tmp is a WAL that etcd has not finished creating.
find "$@" -mindepth 1 -maxdepth 8 \( -name 'requorum-*' -o -name wal.tmp \) -prune \
    -o -type f -size +0 \( -path '*/snap*/db' -o -name '????????????????-????????????????.wal' \) -print 2> /dev/null |
    while IFS= read -r file; do
        directory=${file%/*}
        # The member's own directories can be mounted under two paths.
        case $(stat -Lc %d:%i "$directory") in "$own_snap" | "$own_wal") continue ;; esac
        member=${directory%/*}
        # shellcheck disable=SC3013  # dash and BusyBox both have -nt.
        if [ -s "$own_db" ] && [ -e "$member/requorum-unwanted" ] && [ ! "$file" -nt "$member/requorum-unwanted" ]; then
            continue
        fi
        case $file in
            *.wal) printf 'wal %s\n' "$directory" ;;
            *) printf 'snap %s\n' "$directory" ;;
        esac
    done
