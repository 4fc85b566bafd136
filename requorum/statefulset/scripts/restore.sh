#!/bin/sh
# Restore a snapshot with the image's own tool, and remove the snapshot.
# Usage: restore.sh SNAPSHOT [FLAG...]
set -eu
tool=$(command -v etcdutl || command -v etcdctl)
env -i ETCDCTL_API=3 "$tool" snapshot restore "$@"
rm "$1"
