#!/bin/sh
# Run etcdctl with a password, which stays out of every command line.
# The first line of the input is USER:PASSWORD. If it is empty, the pod's own password for root is used.
# Usage: etcdctl.sh PROGRAM [ARGUMENT...]
IFS= read -r login
password=${ETCD_ROOT_PASSWORD:-}
[ -z "${ETCD_ROOT_PASSWORD_FILE:-}" ] || password=$(cat "$ETCD_ROOT_PASSWORD_FILE")
login=${login:-${password:+root:$password}}
if [ -n "$login" ]; then
    export ETCDCTL_USER="$login"
    unset ETCDCTL_PASSWORD
fi
unset ETCDCTL_ENDPOINTS
exec "$@"
