#!/bin/bash
# Prepare a start as the image does from chart 11, which erases and rejoins a member that its peers reject.
# shellcheck source=lab/statefulset/fake_bitnami/common.sh
. /opt/bitnami/scripts/etcd/common.sh

# These are messages of etcd.
ACCEPTED='established TCP streaming connection'
REJECTED='has been permanently removed|streaming request; ID mismatch|"error":"cluster ID mismatch"'

remove_predecessor() {
  local id
  if id=$(look_up_id "$ETCD_INITIAL_ADVERTISE_PEER_URLS"); then
    ask_cluster member remove "$id"
  fi
}

# If etcd crashes on damaged files, this waits forever, and the pod's log does not say why.
is_rejected() {
  local log
  log=$(mktemp)
  start_hidden_etcd "$log"
  until grep -qE "$ACCEPTED|$REJECTED" "$log"; do
    sleep 0.5
  done
  stop_hidden_etcd
  grep -qE "$REJECTED" "$log"
}

# The test fails if any listed member is down, including this one. An emptied member therefore tries to bootstrap.
start_empty() {
  if ask_cluster endpoint status --cluster &> /dev/null; then
    remove_predecessor
    join_when_possible
  else
    await_bootstrap
  fi
}

return_to_cluster() {
  say "trying etcd on the present data"
  if is_rejected; then
    say "erasing the data, because the cluster rejects this member"
    rm -rf "$ETCD_DATA_DIR"
    remove_predecessor
    add_member
  fi
  export ETCD_INITIAL_CLUSTER_STATE=existing
}

if has_peers; then
  if ! has_data; then
    start_empty
  elif has_healthy_peers; then
    return_to_cluster
  fi
fi
enable_authentication
