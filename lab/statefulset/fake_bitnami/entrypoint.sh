#!/bin/bash
# Prepare the data directory if the command is the image's own, and then run the command.
# shellcheck source=lab/statefulset/fake_bitnami/common.sh
. /opt/bitnami/scripts/etcd/common.sh

if [ "$1" = /opt/bitnami/scripts/etcd/run.sh ]; then
  for name in ETCD_START_FROM_SNAPSHOT ETCD_DISASTER_RECOVERY ETCD_DISABLE_{PRESTOP,STORE_MEMBER_ID} ETCD_AUTO_TLS "${!ETCD_CFG_@}"; do
    [ "${!name:-no}" = no ] || fail "this fake does not implement $name"
  done
  [ ! -e /opt/bitnami/etcd/conf/etcd.yaml ] || fail "this fake does not implement a configuration file"
  [[ -n $password || ${ALLOW_NONE_AUTHENTICATION:-} == yes ]] || fail "root has no password"
  is_in_pod || ! has_peers || fail "this fake implements several members only in pods"
  make_data_private
  /opt/bitnami/scripts/etcd/setup.sh
fi
exec "$@"
