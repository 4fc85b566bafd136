#!/bin/bash
# The bare commands for the tasks that take a single session on each host. Nothing is surveyed, backed up or recorded.
#
# usage: hosts_floor.sh SSH_CONFIG "HOST..." TASK [ARGUMENT...]
# shellcheck disable=SC2016  # The hosts expand the scripts.
set -euo pipefail
config=$1 task=$3
read -ra hosts <<< "$2"
shift 3

settings='. /etc/etcd/etcd.conf
export ETCDCTL_API=3 ETCDCTL_ENDPOINTS="$ETCD_ADVERTISE_CLIENT_URLS" ETCDCTL_CACERT="$ETCD_TRUSTED_CA_FILE" \
  ETCDCTL_CERT="$ETCD_PEER_CERT_FILE" ETCDCTL_KEY="$ETCD_PEER_KEY_FILE" ETCDCTL_COMMAND_TIMEOUT=1h'

# usage: on HOST SCRIPT [ARGUMENT...]
on() { ssh -F "$config" "$1" bash -euo pipefail -s "${@:3}" <<< "$settings"$'\n'"$2"; }

on_all() {
  local host job jobs=()
  for host in "${hosts[@]}"; do
    on "$host" "$1" &
    jobs+=($!)
  done
  for job in "${jobs[@]}"; do wait "$job"; done
}

case $task in
  check)
    on_all 'etcdctl endpoint health; etcdctl endpoint status; etcdctl endpoint hashkv'
    ;;
  backup)  # FILE
    on "${hosts[0]}" 'etcdctl snapshot save /var/tmp/snapshot.db >&2
cat /var/tmp/snapshot.db
rm /var/tmp/snapshot.db' > "$1"
    ;;
  start)
    echo "$EPOCHREALTIME start the members"
    on_all 'systemctl start etcd; etcdctl put /bench/started yes >&2'
    echo "$EPOCHREALTIME end"
    ;;
  defragment)
    for host in "${hosts[@]}"; do
      echo "$EPOCHREALTIME defragment $host"
      on "$host" 'etcdctl defrag >&2'
    done
    echo "$EPOCHREALTIME end"
    ;;
  undelete)  # PREFIX REVISION. The transactions overwrite nothing. No key or value may have a space or binary data.
    echo "$EPOCHREALTIME read and write the keys"
    on "${hosts[0]}" "$(
      cat << 'END'
cd "$(mktemp -d)"
etcdctl get --prefix "$1" --rev "$2" | paste - - | split -l 128
for batch in *; do
  awk '{ print "create(\"" $1 "\") = \"0\""; puts = puts "put " $1 " " $2 "\n" } END { print "\n" puts "\n" }' "$batch" |
    etcdctl txn > /dev/null
done
rm -r "$PWD"
END
    )" "$1" "$2"
    echo "$EPOCHREALTIME end"
    ;;
  *) exit 2 ;;
esac
