#!/bin/sh
# Print what etcdctl would log in with. Run it through etcdctl.sh, and never record its output.
# Usage: login.sh CERTIFICATE KEY WITH_PASSWORD
printf 'etcdctl %s\n' "$(command -v etcdctl)"
printf 'cert %s\n' "${ETCDCTL_CERT:-$1}"
[ ! -r "${ETCDCTL_KEY:-$2}" ] || echo "key readable"
[ -z "$3" ] || printf 'login %s\n' "${ETCDCTL_USER:-}${ETCDCTL_PASSWORD:+:$ETCDCTL_PASSWORD}"
