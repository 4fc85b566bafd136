#!/bin/bash
# The floor: a recovery by the bare commands, with only the waits that they need. One snapshot on the survivor, the forced
# start, a restart without the flag, and the joins. Hosts work in parallel wherever etcd allows it, each over one shared
# SSH connection. Nothing is inspected, fetched, compared or recorded.
#
# usage: floor.sh SSH_CONFIG snapshot|copy SURVIVOR [JOINER...]
# The names are those of SSH_CONFIG. `copy` is for a survivor that has restarted without a quorum and serves no snapshot.
set -euo pipefail
config=$1 backup=$2 survivor=$3
shift 3
work=$(dirname "$config")

phase() { printf '%s %s\n' "$EPOCHREALTIME" "$*"; }

# shellcheck disable=SC2016  # The host expands this script.
functions='ctl() {
  ETCDCTL_API=3 etcdctl --endpoints="$ETCD_ADVERTISE_CLIENT_URLS" --cacert="$ETCD_TRUSTED_CA_FILE" \
    --cert="$ETCD_PEER_CERT_FILE" --key="$ETCD_PEER_KEY_FILE" "$@"
}
retry() {
  local end=$((SECONDS + 600)) output
  until output=$("$@" 2>&1); do
    [ $SECONDS -lt $end ] || { echo "timed out after 600 s: $*: $output" >&2; exit 1; }
    sleep 0.05
  done
  printf "%s\n" "$output"
}
drop_in=/run/systemd/system/etcd.service.d
no_timeout() {  # a start with a large database takes longer than systemd allows
  mkdir -p $drop_in
  printf "[Service]\nTimeoutStartSec=infinity\n" > $drop_in/timeout.conf
}
. /etc/etcd/etcd.conf'

# Runs a script on a host.
on() { ssh -F "$config" "$1" bash -euo pipefail -s <<< "$functions"$'\n'"$2"; }

phase "$backup on $survivor, stop and empty the others"
jobs=()
for joiner; do
  # shellcheck disable=SC2016  # The host expands this script.
  on "$joiner" 'systemctl stop etcd
rm -Rf "${ETCD_DATA_DIR:?}"/*
echo "$ETCD_NAME --peer-urls=$ETCD_INITIAL_ADVERTISE_PEER_URLS"' > "$work/$joiner" &
  jobs+=($!)
done
if [ "$backup" = snapshot ]; then
  on "$survivor" 'mkdir -p /backup; ctl --command-timeout=1h snapshot save /backup/snapshot.db >&2'
else
  # shellcheck disable=SC2016  # The host expands this script.
  on "$survivor" 'mkdir -p /backup; cp "$ETCD_DATA_DIR/member/snap/db" /backup/snapshot.db; sync /backup/snapshot.db'
fi
for job in "${jobs[@]}"; do wait "$job"; done

phase "force $survivor"
jobs=()
for joiner; do
  on "$joiner" 'no_timeout; systemctl daemon-reload; systemctl reset-failed etcd' &
  jobs+=($!)
done
# A former leader whose peers stay off does not exit on SIGTERM, and systemd would wait 90 s before it kills etcd.
[ $# -gt 0 ] && signal=SIGTERM || signal=SIGKILL
# shellcheck disable=SC2016  # The host expands this script.
on "$survivor" 'no_timeout
printf "[Service]\nEnvironment=ETCD_FORCE_NEW_CLUSTER=true\nKillSignal='"$signal"'\n" > $drop_in/force.conf
systemctl daemon-reload
systemctl restart etcd'
for job in "${jobs[@]}"; do wait "$job"; done

phase "restart without --force-new-cluster"
# shellcheck disable=SC2016  # The host expands this script.
on "$survivor" 'rm $drop_in/force.conf
systemctl daemon-reload
systemctl restart etcd'
[ $# -gt 0 ] || on "$survivor" 'retry ctl endpoint health > /dev/null'

for joiner; do
  phase "add $joiner"
  # etcd rejects this with "unhealthy cluster" for about five seconds after a join.
  added=$(on "$survivor" "retry ctl member add $(< "$work/$joiner")")
  cluster=$(sed -n 's/^ETCD_INITIAL_CLUSTER="\(.*\)"$/\1/p' <<< "$added")
  [ -n "$cluster" ] || { echo "member add printed: $added" >&2; exit 1; }

  phase "start $joiner"
  on "$joiner" 'sed -i "s|^ETCD_INITIAL_CLUSTER=.*|ETCD_INITIAL_CLUSTER='"$cluster"'|
        s|^ETCD_INITIAL_CLUSTER_STATE=.*|ETCD_INITIAL_CLUSTER_STATE=existing|" /etc/etcd/etcd.conf
systemctl start etcd
retry ctl endpoint health > /dev/null'
done
phase end
