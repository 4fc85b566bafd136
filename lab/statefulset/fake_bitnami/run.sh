#!/bin/bash
# Start etcd. The settings of an earlier join override the pod's.
# shellcheck source=lab/statefulset/fake_bitnami/common.sh
. /opt/bitnami/scripts/etcd/common.sh

if [ -f "$JOIN_SETTINGS" ]; then
  load_join_settings
fi
exec env -u ETCD_ROOT_PASSWORD -u ETCD_ROOT_PASSWORD_FILE etcd "$@"
