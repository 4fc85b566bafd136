#!/bin/bash
# The bare commands for the tasks that need only files. They write to the current directory.
#
# usage: files_floor.sh DIRECTORY_OF_ETCD TASK [ARGUMENT...]
set -euo pipefail
programs=$1 task=$2
shift 2
unset "${!ETCD@}"
export ETCDCTL_API=3
utility=$programs/etcdutl
[ -x "$utility" ] || utility=$programs/etcdctl

# Starts etcd on ./data. It listens on Unix sockets in this directory, and does not spend its time waiting for an election.
serve() {
  "$programs/etcd" --data-dir data --quota-backend-bytes $((16 << 30)) --heartbeat-interval 10 --election-timeout 100 \
    --listen-client-urls unix://client:0 --advertise-client-urls unix://client:0 --listen-peer-urls unix://peer:0 \
    "$@" > etcd.log 2>&1 &
  trap 'kill -9 $!' EXIT
  until [ -S client:0 ]; do
    kill -0 $!
    sleep 0.02
  done
}

ask() { "$programs/etcdctl" --endpoints unix://client:0 --dial-timeout 10m --command-timeout 10m "$@"; }

case $task in
  status)  # DATABASE...
    for database; do "$utility" snapshot status -w json "$database"; done
    ;;
  get)  # SNAPSHOT KEY
    "$utility" snapshot restore "$1" --data-dir data >&2
    serve
    ask get "$2"
    ;;
  salvage)  # DATA_DIRECTORY FILE
    cp -r "$1" data
    serve --force-new-cluster
    ask snapshot save "$2" >&2
    ;;
  *) exit 2 ;;
esac
