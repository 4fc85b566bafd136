"""Resolve and dial a name as a host's etcd does."""

from __future__ import annotations

from requorum.common.shell import shell_script

NAMES = (
    shell_script("remote/probes/container.sh")
    + r"""
addresses_for() {  # sets `addresses` to what etcd's container defines for name $1; otherwise to $1, and fails
  local pair name=${1,,}
  addresses=
  for pair in $etcd_hosts; do [ "${pair%=*}" != "${name%.}" ] || addresses+=${addresses:+ }${pair##*=}; done
  [ -n "$addresses" ] || { addresses=${1//[][]/}; return 1; }
}
dial() {  # succeeds if host $2 accepts a connection to port $3 within $1 seconds, and sets `dialed` to where it went
  local addresses each
  addresses_for "$2"; read -ra each <<< "$addresses"
  for dialed in "${each[@]}"; do timeout "$1" bash -c ': < "/dev/tcp/$0/$1"' "$dialed" "$3" && return; done
  return 1
}
with_names() {  # runs a program with the container's names in a private /etc/hosts, so that TLS can verify a name
  [[ -n $etcd_hosts && $* == *https://* ]] || { in_client_network "$@"; return; }
  in_client_network unshare --mount -- bash -c 'mount -n --make-rprivate / && mount -n -t tmpfs requorum /tmp || exit
    for pair in $0; do echo "${pair##*=} ${pair%=*}"; done > /tmp/hosts
    awk "NR == FNR {own[\$2]; next} {for (i = 2; i <= NF; i++) if (tolower(\$i) in own) \$i = \"\"; print}" \
      /tmp/hosts /etc/hosts >> /tmp/hosts
    echo "hosts: files dns" > /tmp/nsswitch.conf
    for file in hosts nsswitch.conf; do [ ! -e /etc/$file ] || mount -n --bind /tmp/$file /etc/$file || exit; done
    umount -n /tmp && exec "$@"' "$etcd_hosts" "$@"
}
"""
)
"""Shell: `addresses_for NAME`, `dial SECONDS HOST PORT` and `with_names PROGRAM...`. They change nothing on the host.

They resolve a name as the host's etcd does. A container may define names that its host does not know.
`with_names` also enters the container's network if the member has no client port on the host.
"""
