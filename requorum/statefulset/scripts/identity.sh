#!/bin/sh
# Print this pod's user, and the SELinux contexts of this pod and of a directory. An unknown context is empty or "?".
# Usage: identity.sh DIRECTORY
echo "user=$(id -u)"
echo "process=$(head -c 200 /proc/self/attr/current 2> /dev/null | tr -d '\000')"
echo "volume=$(stat -c %C "$1" 2> /dev/null)"
