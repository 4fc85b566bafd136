#!/bin/bash
# The floor of an undelete: read the old keys on one member, and write them in transactions of 128 that overwrite nothing.
# It takes no backup, verifies nothing, and handles only keys and values without spaces or binary data.
#
# usage: undelete_floor.sh SSH_CONFIG HOST PREFIX REVISION
set -euo pipefail
ssh -F "$1" "$2" bash -euo pipefail -s "$3" "$4" <<'END'
. /etc/etcd/etcd.conf
export ETCDCTL_API=3 ETCDCTL_ENDPOINTS="$ETCD_ADVERTISE_CLIENT_URLS" ETCDCTL_CACERT="$ETCD_TRUSTED_CA_FILE" \
  ETCDCTL_CERT="$ETCD_PEER_CERT_FILE" ETCDCTL_KEY="$ETCD_PEER_KEY_FILE"
cd "$(mktemp -d)"
etcdctl get --prefix "$1" --rev "$2" | paste - - | split -l 128
for batch in *; do
  awk '{ print "create(\"" $1 "\") = \"0\""; puts = puts "put " $1 " " $2 "\n" } END { print "\n" puts "\n" }' "$batch" |
    etcdctl txn > /dev/null
done
rm -r "$PWD"
END
