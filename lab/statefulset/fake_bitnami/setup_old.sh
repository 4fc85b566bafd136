#!/bin/bash
# Prepare a start as the image did up to chart 10, which trusts the files member_id and member_removal.log.
# shellcheck source=lab/statefulset/fake_bitnami/common.sh
. /opt/bitnami/scripts/etcd/common.sh

ID_FILE=$ETCD_DATA_DIR/member_id
REMOVAL_LOG=/bitnami/etcd/member_removal.log

# If the cluster answers but does not list this member as started, this waits forever.
store_id() {
  local id
  start_hidden_etcd /dev/null
  sleep 3
  if within_a_minute ask_cluster member list &> /dev/null; then
    until id=$(look_up_id "$OWN_ENDPOINT"); do
      sleep 1
    done
    echo "$id" > "$ID_FILE"
  fi
  stop_hidden_etcd
}

is_taken_for_removed() {
  grep -qs '^Member .* removed from cluster ' "$REMOVAL_LOG" || [[ ! -d $ETCD_DATA_DIR/member/snap && ! -s $ID_FILE ]]
}

start_empty() {
  if has_peers; then
    case ${ETCD_INITIAL_CLUSTER_STATE:-} in
      new) await_bootstrap ;;
      *) join_when_possible ;;
    esac
  fi
  store_id
}

return_to_cluster() {
  export ETCD_INITIAL_CLUSTER_STATE=existing
  if is_taken_for_removed; then
    say "erasing the data, because this member seems to have been removed"
    rm -rf "${ETCD_DATA_DIR:?}"/* "$REMOVAL_LOG"
    add_member
    store_id
    return
  fi
  rm -f "$REMOVAL_LOG"
  if [ -s "$ID_FILE" ]; then
    # If the cluster does not know this ID, the container ends here, before etcd has started.
    ask_cluster member update "$(< "$ID_FILE")" "--peer-urls=$ETCD_INITIAL_ADVERTISE_PEER_URLS"
  fi
}

if ! has_data; then
  start_empty
elif has_peers && has_healthy_peers; then
  return_to_cluster
fi
enable_authentication
