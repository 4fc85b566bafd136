#!/bin/sh
# Run a script, print an end marker with its exit code, and wait for a reply.
# Without that wait, `kubectl exec` can drop the end of the output and still exit with 0.
# Usage: frame.sh MARKER WORK_DIR MORE_PATH SCRIPT [ARGUMENT...]
marker=$1
export WORK="$2" PATH="$PATH:$3" LC_ALL=C ETCDCTL_API=3
script=$4
shift 4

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
printf '\n%s %s\n' "$marker" "$code"
read -r _
