#!/bin/bash
# The floor of a restore: copy the snapshot, run `snapshot restore`, start etcd and wait until it is healthy. All hosts
# work at once, each over one shared SSH connection, and none waits for another. No survey, sandbox, backup or comparison.
#
# usage: restore_floor.sh SSH_CONFIG SNAPSHOT HOST...      (names as in SSH_CONFIG; each host knows its own etcd.conf)
set -euo pipefail
config=$1 snapshot=$2
shift 2
first=$1 token=restored-$EPOCHSECONDS

# Runs the script on standard input on a host.
on() { ssh -F "$config" "$1" bash -euo pipefail -s; }

restore() {
  local host=$1
  phase() { [ "$host" != "$first" ] || printf '%s %s\n' "$EPOCHREALTIME" "$*"; }

  phase copy
  ssh -F "$config" "$host" 'cat > /var/tmp/snapshot.db' < "$snapshot"

  phase snapshot restore
  # shellcheck disable=SC2016  # The host expands this script.
  on "$host" <<< "token=$token"'
. /etc/etcd/etcd.conf
data=${ETCD_DATA_DIR%/}
systemctl stop etcd
mv "$data" "$data.old"
ETCDCTL_API=3 etcdctl snapshot restore /var/tmp/snapshot.db --data-dir "$data" --name "$ETCD_NAME" \
  --initial-advertise-peer-urls "$ETCD_INITIAL_ADVERTISE_PEER_URLS" --initial-cluster "$ETCD_INITIAL_CLUSTER" \
  --initial-cluster-token "$token" >&2
chown -R etcd: "$data"'

  phase start, until healthy
  # shellcheck disable=SC2016  # The host expands this script.
  on "$host" <<< '
. /etc/etcd/etcd.conf
systemctl start etcd
until ETCDCTL_API=3 etcdctl --endpoints="$ETCD_ADVERTISE_CLIENT_URLS" --cacert="$ETCD_TRUSTED_CA_FILE" \
  --cert="$ETCD_PEER_CERT_FILE" --key="$ETCD_PEER_KEY_FILE" endpoint health >&2; do
  [ $SECONDS -lt 120 ] || exit 1
  sleep 0.05
done'
  phase wait for the other hosts
}

jobs=()
for host; do
  restore "$host" &
  jobs+=($!)
done
failed=0
for job in "${jobs[@]}"; do wait "$job" || failed=1; done
printf '%s end\n' "$EPOCHREALTIME"
exit $failed
