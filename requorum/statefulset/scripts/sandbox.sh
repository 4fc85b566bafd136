#!/bin/sh
# Run a sandbox etcd until it ends. Print its exit code and the end of its log.
# Usage: sandbox.sh DIRECTORY SECONDS [FLAG...]
cd "$1" || exit
seconds=$2
shift 2
# The environment is cleared, because etcd would take any ETCD_ variable as a setting.
env -i PATH="$PATH" timeout -s KILL "$seconds" etcd "$@" > log 2>&1 < /dev/null
echo $?
tail -n 2000 log | cut -c 1-2000
