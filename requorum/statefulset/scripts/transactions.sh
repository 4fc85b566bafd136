#!/bin/sh
# Run one etcdctl for each transaction in the input. Run it through etcdctl.sh, and never record its output.
# A line with its size precedes each transaction, and an empty line ends the input.
# `head` may read ahead, so the caller sends nothing more until it has the line with the exit code.
# Usage: transactions.sh PROGRAM [ARGUMENT...]
while read -r size && [ -n "$size" ]; do
    head -c "$size" | {
        "$@" 2>&1
        code=$?
        # Whatever etcdctl has left unread must not be taken for the next size.
        cat > /dev/null
        printf '\nexit %s\n' "$code"
    }
done
