#!/bin/bash
# Remove this member whenever the kubelet stops it. Without member_id, that fails and leaves an empty log.
# shellcheck source=lab/statefulset/fake_bitnami/common.sh
. /opt/bitnami/scripts/etcd/common.sh

others=$(list_other_endpoints | paste -sd,)
if [ -n "$others" ]; then
  ask "$others" member remove "$(cat "$ETCD_DATA_DIR/member_id")" > /bitnami/etcd/member_removal.log
fi
