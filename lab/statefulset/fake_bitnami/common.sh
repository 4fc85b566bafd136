# shellcheck shell=bash
# What both generations of the fake of Bitnami's image share.
# The fake decides and destroys as the image does, but has its own messages. It refuses settings that it lacks.
set -euo pipefail

export ETCD_DATA_DIR=/bitnami/etcd/data
export ETCD_LISTEN_CLIENT_URLS=${ETCD_LISTEN_CLIENT_URLS:-http://0.0.0.0:2379}
export ETCD_ADVERTISE_CLIENT_URLS=${ETCD_ADVERTISE_CLIENT_URLS:-http://127.0.0.1:2379}
JOIN_SETTINGS=$ETCD_DATA_DIR/new_member_envs

is_in_pod() { [ -n "${MY_POD_NAME:-}" ]; }

OWN_ENDPOINT=127.0.0.1:2379
if is_in_pod; then
  OWN_ENDPOINT=$MY_POD_NAME.$ETCD_CLUSTER_DOMAIN:2379
fi

password=${ETCD_ROOT_PASSWORD:-}
if [ -n "${ETCD_ROOT_PASSWORD_FILE:-}" ]; then
  password=$(< "$ETCD_ROOT_PASSWORD_FILE")
fi

say() { echo "fake bitnami: $*" >&2; }
fail() { say "$@"; exit 1; }

within_a_minute() {
  local deadline=$((SECONDS + 60))
  until "$@"; do
    ((SECONDS < deadline)) || return 1
    sleep 1
  done
}

# Usage: ask ENDPOINTS ARGUMENT...
ask() {
  local flags=("--endpoints=$1")
  if [ -n "${ETCD_CERT_FILE:-}" ]; then
    flags+=("--cert=$ETCD_CERT_FILE" "--key=$ETCD_KEY_FILE" "--cacert=$ETCD_TRUSTED_CA_FILE")
  fi
  etcdctl "${flags[@]}" ${password:+"--user=root:$password"} "${@:2}"
}

ask_cluster() { ask "$(list_endpoints | paste -sd,)" "$@"; }
count_addresses() { getent ahosts "$ETCD_CLUSTER_DOMAIN" | grep -c STREAM; }

# The image derives the pods' names from the number of addresses. If a pod has no address, the last pod is overlooked.
list_endpoints() {
  local count
  if ! is_in_pod; then
    echo "$OWN_ENDPOINT"
    return
  fi
  count=$(within_a_minute count_addresses | tail -n 1)
  seq -f "$MY_STS_NAME-%g.$ETCD_CLUSTER_DOMAIN:2379" 0 $((count - 1))
}

list_other_endpoints() { list_endpoints | grep -vxF "$OWN_ENDPOINT" || true; }
has_peers() { [[ ${ETCD_INITIAL_CLUSTER:-} == *,* ]]; }
has_all_addresses() { [ "$(count_addresses)" = "$(tr , '\n' <<< "$ETCD_INITIAL_CLUSTER" | wc -l)" ]; }
look_up_id() { ask_cluster member list | grep -F "$1" | cut -d, -f1; }

# Any file counts as data, whether etcd wrote it or not.
has_data() {
  [ -d "$ETCD_DATA_DIR" ] &&
    [ -n "$(find "$ETCD_DATA_DIR" -mindepth 1 -maxdepth 1 ! -name lost+found ! -name .snapshot)" ]
}

# This member does not count, so in a cluster of three both others must be healthy.
has_healthy_peers() {
  local endpoint total=0 healthy=0
  for endpoint in $(list_endpoints); do
    total=$((total + 1))
    if [ "$endpoint" != "$OWN_ENDPOINT" ] && ask "$endpoint" endpoint health &> /dev/null; then
      healthy=$((healthy + 1))
    fi
  done
  ((2 * healthy >= total))
}

await_bootstrap() {
  say "bootstrapping, because the data directory is empty"
  within_a_minute has_all_addresses || fail "the number of addresses of $ETCD_CLUSTER_DOMAIN is not that of the members"
}

add_member() {
  say "adding this member to the cluster"
  mkdir -p "$ETCD_DATA_DIR"
  ask_cluster member add "$ETCD_NAME" "--peer-urls=$ETCD_INITIAL_ADVERTISE_PEER_URLS" |
    sed -n 's/^ETCD_/export &/p' > "$JOIN_SETTINGS"
}

load_join_settings() {
  # shellcheck disable=SC1090
  . "$JOIN_SETTINGS"
}

join_when_possible() {
  until has_healthy_peers && add_member; do
    say "the cluster cannot take a member yet"
    sleep 10
  done
  load_join_settings
}

# As in the image, the output of this etcd goes to a file, and not to the pod's log.
start_hidden_etcd() {
  etcd &> "$1" &
  hidden_etcd=$!
}

stop_hidden_etcd() {
  kill "$hidden_etcd" 2> /dev/null || true
  wait "$hidden_etcd" || true
}

make_data_private() {
  if has_data && [[ $(stat -c %a "$ETCD_DATA_DIR") != *700 ]]; then
    chmod -R 700 "$ETCD_DATA_DIR" || true
  fi
}

# At each start of the first member, etcd serves for a few seconds and is stopped again.
enable_authentication() {
  [ -n "$password" ] || return 0
  ! is_in_pod || [[ $MY_POD_NAME == *-0 ]] || return 0
  start_hidden_etcd /dev/null
  sleep 3
  if [[ $(within_a_minute ask_cluster auth status 2> /dev/null) == *false* ]]; then
    say "turning authentication on"
    ask_cluster user add "root:$password"
    ask_cluster user grant-role root root
    ask_cluster auth enable
  elif ! is_in_pod; then
    # The image asks without a login, which fails. In pods, this fake saves that minute.
    within_a_minute etcdctl auth status &> /dev/null || true
  fi
  stop_hidden_etcd
}
