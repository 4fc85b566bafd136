#!/bin/bash
# Succeed if this member has quorum and there is no alarm.
# shellcheck source=lab/statefulset/fake_bitnami/common.sh
. /opt/bitnami/scripts/etcd/common.sh

ask "$OWN_ENDPOINT" endpoint health
