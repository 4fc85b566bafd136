#!/bin/sh
# Run one script after another, until the input ends or a script fails. An end marker with the exit code follows each.
# The shell outlives that marker, or else `kubectl exec` could drop the end of the output and still exit with 0.
# Usage: frame.sh MARKER
# A request is one line: MARKER WORK_DIR MORE_PATH SCRIPT [ARGUMENT...], quoted for the shell.
marker=$1
image_path=$PATH
export LC_ALL=C ETCDCTL_API=3
# shellcheck disable=SC2034  # A request uses it for its line feeds.
newline='
'

while read -r first_word request; do
    # Any other line is input that the last script has left unread.
    [ "$first_word" = "$marker" ] || continue
    eval "set -- $request"
    export WORK="$1" PATH="$image_path:$2"
    script=$3
    shift 3

    # The script begins only when the caller has answered, so a connection that fails earlier is safe to try again.
    echo "$marker"
    read -r _ || exit 1

    # The script of a killed run may still be at work.
    while [ -s "$WORK/busy" ] && kill -0 "$(cat "$WORK/busy")" 2> /dev/null; do
        sleep 0.2
    done
    echo $$ > "$WORK/busy"
    sh -c "$script" requorum "$@"
    code=$?
    rm -f "$WORK/busy"
    echo "$marker" >&2
    printf '\n%s %s\n' "$marker" "$code"
    if [ "$code" != 0 ]; then
        # Wait for the caller, so that the shell outlives the end marker.
        read -r _
        exit 0
    fi
done
