"""Bash snippets that several commands share. They run on the host, with the variables of `hosts.launchers.facts.preamble`."""

from __future__ import annotations

from requorum.common.shell import shell_script
from requorum.hosts.launchers.facts.runtime import TOOL
from requorum.remote.probes.names import NAMES

VALID = r"""
valid() {  # print the CAs in a file that have not expired, or else all, so that openssl reports the expiry
  local line pem= found=
  while IFS= read -r line || [ -n "$line" ]; do
    pem+=$line$'\n'
    [[ $line == *-END* ]] || continue
    ! openssl x509 -noout -checkend 0 <<< "$pem" > /dev/null 2>&1 || found+=$pem
    pem=
  done 2> /dev/null < "$1"
  printf '%s\n' "${found:-$(cat "$1" 2> /dev/null)}"
}
"""
"""Defines `valid FILE`, for `-CAfile`. Of two CAs with one name and key, OpenSSL 1.0.2 uses the first, even if expired."""

IS_SIGNED = (
    VALID
    + shell_script("hosts/facts/pki/same_subject.sh")
    + r"""is_signed() {  # succeeds if a CA in file $1 has signed the chain in file $2, and sets `verified` to openssl's output
  verified=$(openssl verify -partial_chain -CAfile "$1" -untrusted "$2" "$2" 2>&1)
  [[ $verified != *expired* ]] || verified=$(openssl verify -partial_chain -CAfile <(valid "$1") -untrusted "$2" "$2" 2>&1)
  local certificate
  if [[ $verified != *"$2: OK" && -r $2 ]] && certificate=$(vouch_for_same_subject "$1" < "$2"); then
    verified=$(openssl verify -partial_chain -CAfile <(echo "$certificate") "$2" 2>&1)
  fi
  [[ $verified == *"$2: OK" ]]
}
"""
)
"""Defines `is_signed CAS CERTIFICATE`. It reads the output, because 1.0.2 exits with 0 for any self-signed certificate."""


CTL = (
    TOOL
    + NAMES
    + IS_SIGNED
    + r"""
own_access() {  # sets url, ca, cert and key for connecting to this host's own member
  local value at port dialed
  value=$etcd_client_urls; url=${value%%,*}
  # etcdctl fails if any of several URLs is down, so use only the first that is reachable.
  [[ $value != *,* ]] || for value in ${value//,/ }; do
    at=${value#*://}; at=${at%%/*}; port=${at##*:}; at=${at%:*}; at=${at#[}; at=${at%]}
    # The address must also be local: behind a load balancer, another host's member might respond.
    if { dial 1 "$at" "$port" && read -r at _ < <(timeout 1 getent ahosts "$dialed") &&
      [[ $(ip route get "$at") == local* ]]; } 2>/dev/null; then url=$value; break; fi
  done
  # Without a CA for clients, trust the member's own certificate.
  ca=${etcd_trusted_ca_file:-$etcd_cert_file} cert=$etcd_peer_cert_file key=$etcd_peer_key_file
  [ -n "$cert" ] || cert=$etcd_cert_file key=$etcd_key_file
  # If clients have their own CA, it may accept only the server's certificate.
  if [[ -n $etcd_trusted_ca_file && $etcd_trusted_ca_file != "$etcd_peer_trusted_ca_file" ]] &&
    ! is_signed "$ca" "$cert" && is_signed "$ca" "$etcd_cert_file"; then cert=$etcd_cert_file key=$etcd_key_file; fi
  [ -z "$etcd_client_cert" ] || cert=$etcd_client_cert key=$etcd_client_key
}
ctl() {  # etcdctl against this host's own member, with etcd.auth or else the member's own certificates
  local url ca cert key words output etcdctl=${etcdctl_path:-etcdctl}
  own_access
  words=(--endpoints="$url" --command-timeout="${PATIENCE:-5s}")
  [ -n "$ca" ] && words+=(--cacert="$ca")
  [ -n "$cert" ] && words+=(--cert="$cert" --key="$key")
  # With auto-tls, the member signs its own certificate, and makes a new one whenever its data directory is emptied.
  [[ -z $etcd_auto_tls || $url != https:* ]] || words+=(--insecure-transport=false --insecure-skip-tls-verify)
  type -P "$etcdctl" > /dev/null || etcdctl=$(tool etcdctl) || {
    echo "etcdctl was found neither on the host nor in the image of a running etcd." >&2; return 127; }
  [ -n "$etcd_login" ] || { ETCDCTL_API=3 with_names "$etcdctl" "${words[@]}" "$@"; return; }
  # A login needs quorum, and a learner refuses it. Most releases answer these two requests without one.
  case "$1 $2" in "endpoint status" | "member list")
    output=$(ETCDCTL_API=3 with_names "$etcdctl" "${words[@]}" "$@" 2>/dev/null) && { printf '%s\n' "$output"; return; };;
  esac
  ETCDCTL_API=3 ETCDCTL_USER=$etcd_login with_names "$etcdctl" --dial-timeout=5s "${words[@]}" "$@"
}
"""
)
"""Shell: `ctl ARGUMENTS...` runs etcdctl with the v3 API. Set PATIENCE to override the timeout."""

NEEDED = r"""
needed_in() {  # prints each system directory, and each of $2..., that $1 is or contains after resolving links
  local at place
  { read -r at; at=${at%/}; while read -r place; do [[ $place/ != "$at"/* ]] || echo "$place"; done; } < <(
    readlink -m -- "$@" /etc /etc/etcd /etc/origin /etc/systemd /usr /usr/bin /usr/lib /usr/local /usr/sbin /usr/share \
      /var /var/lib /var/lib/requorum /var/cache /var/log /var/spool /var/tmp /var/lib/containers /var/lib/docker \
      /var/lib/dpkg /var/lib/kubelet /var/lib/rpm /var/lib/systemd /bin /boot /dev /home /lib /lib64 /opt /proc /root /run \
      /sbin /srv /sys /tmp /etc/kubernetes /var/lib/containerd)
}
"""
"""Shell: `needed_in DIRECTORY [MORE...]` prints the system directories that moving DIRECTORY's content would affect.

No output means that the move is safe.
"""


def is_begun(note: str) -> str:
    """Return a shell test for whether a pending-restart file has its execute bit set, which means that the restart began.

    It reads the mode because `test -x` always fails on a file system mounted noexec.
    """
    return f"[[ -e {note} && $(stat -c %A {note}) = ???x* ]]"
