"""Probe the members' peer URLs as etcd would: from its network namespace, with its names and its certificates."""

from __future__ import annotations

import shlex
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from enum import Enum
from urllib.parse import urlsplit

from requorum.common.shell import shell_script
from requorum.etcd.config.model import EtcdConfig, is_url
from requorum.hosts.facts.shell import VALID
from requorum.remote.probes.names import NAMES
from requorum.remote.probes.ports import SECONDS

ASK = (
    NAMES
    + VALID
    + shell_script("hosts/facts/pki/same_subject.sh")
    + f"limit={SECONDS}"
    + r"""
inside=()
[ ! -e /proc/$pid/ns/net ] || [ /proc/$pid/ns/net -ef /proc/self/ns/net ] ||
  ! nsenter -t $pid -n true 2>/dev/null || inside=(nsenter -t $pid -n)
look_up() {  # resolves a name with the files that process $pid sees
  local etc=/proc/$pid/root/etc
  if [ ! -e $etc/hosts ] || [ $etc/hosts -ef /etc/hosts ] || ! unshare --mount true; then
    timeout 6 "${inside[@]}" getent ahosts "$1"
  else
    timeout 6 "${inside[@]}" unshare --mount -- bash -c 'mount -n --make-rprivate / && mount -n -t tmpfs requorum /tmp || exit
      cp "$0/hosts" "$0/resolv.conf" /tmp; echo "hosts: files dns" > /tmp/nsswitch.conf
      for file in hosts resolv.conf nsswitch.conf; do mount -n --bind /tmp/$file /etc/$file; done
      exec getent ahosts "$1"' $etc "$1"
  fi 2>/dev/null | awk '!seen[$1]++ && ++count <= 4 {print $1}'
}
until_status() {  # reads the process ID of a client, prints its output, and ends it at the status line
  local client line
  read -r client
  while IFS= read -r line || [ -n "$line" ]; do
    printf '%s\n' "$line"
    [[ $line != *HTTP/1.* ]] || { kill $client; return; }  # etcd keeps a peer connection open for 5 s after its response.
  done
}
request_tls() {  # sends $request through s_client with options $2..., which can read the CAs in $1 from descriptor 3
  printf "$request" | {
    echo $BASHPID; exec timeout $limit "${inside[@]}" openssl s_client -quiet "${@:2}" 2>&1 3< <(printf '%s\n' "$1")
  } | until_status
  return ${PIPESTATUS[1]}
} 2>/dev/null
ask() {  # requests /version from URL $1 with CA $2, certificate $3 and key $4, and prints the outcome and its reason
  local at=${1#*://} host port addresses address said code tls=() verify=-verify_ip request='GET /version HTTP/1.0\r\n\r\n'
  at=${at%%/*}; port=${at##*:}; host=${at%:*}; host=${host//[][]/}; addresses=$host
  if [[ $host != *:* && $host == *[!0-9.]* ]]; then
    verify=-verify_hostname tls=(-servername "$host")
    addresses_for "$host" || addresses=$(look_up "$host")
    [ -n "$addresses" ] || { echo UNRESOLVED; return; }
  fi
  for address in $addresses; do
    said=$(LC_ALL=C timeout $limit "${inside[@]}" bash -c ': < "/dev/tcp/$0/$1"' "$address" "$port" 2>&1); code=$?
    [ $code != 0 ] || break
  done
  case $code:$said in
    0:*) ;;
    124:*) echo "UNREACHABLE timed out"; return;;
    *refused*) echo REFUSED; return;;
    *'Invalid argument') echo "UNREACHABLE a route discards it"; return;;
    *) echo "UNREACHABLE ${said##*: }"; return;;
  esac
  if [[ $1 == https:* ]]; then
    type -P openssl > /dev/null && [[ -z $4 || -r $4 ]] || { echo CONNECTED; return; }
    # OpenSSL 1.0.2 ignores verification errors without -verify, and has other options for sending a chain.
    local checks=() shown
    [ -z "$2" ] || checks=(-CAfile /dev/fd/3 -partial_chain -verify 8 -verify_return_error $verify "$host")
    # With those, it withholds a certificate that is signed with SHA-512, so they are used only for a chain.
    local identity=(-cert "$3" -key "$4") trusted=valid
    if [[ $(openssl s_client -help 2>&1) == *-cert_chain* ]]; then identity+=(-cert_chain "$3") trusted=cat
    elif [[ -n $3 && $(grep -c 'BEGIN CERTIFICATE' "$3") -gt 1 ]]; then identity=(-xcert "$3" -xkey "$4" -xchain "$3")
    fi
    [ -z "$3" ] || tls+=("${identity[@]}")
    [[ $address != *:* ]] || address=[$address]
    tls+=(-connect "$address:$port")
    said=$(request_tls "$($trusted "${2:-/dev/null}" 2>/dev/null)" "${tls[@]}" "${checks[@]}"); code=$?
    if [[ -n $2 && $said == *'verify error'* ]] &&
      shown=$(timeout $limit "${inside[@]}" openssl s_client "${tls[@]}" < /dev/null 2>/dev/null | vouch_for_same_subject "$2")
    then said=$(request_tls "$shown" "${tls[@]}" "${checks[@]}"); code=$?
    fi
  else
    said=$(timeout $limit "${inside[@]}" bash -c 'exec 3<> "/dev/tcp/$0/$1" && printf "$2" >&3 && head -c 12 <&3' \
      "$address" "$port" "$request" 2>&1); code=$?
  fi
  case $code:$said in
    *HTTP/1.?\ 200*) echo ANSWERED;;
    *HTTP/1.* | *[Uu]'nknown option'*) echo CONNECTED;;
    124:*) echo SILENT;;
    *) said=$(sed -nE 's/^verify error:num=[0-9]+://p; s/.*:SSL routines:[^:]*:([^:]+).*/\1/p' <<< "$said" | head -n 1)
      echo "REJECTED ${said:+TLS: }${said:-the peer closes the connection}";;
  esac
}
"""
)
"""Shell: `ask URL CA CERTIFICATE KEY` prints the name of an `Outcome`. It needs `$pid`, which is 0 if etcd is stopped."""


class Outcome(Enum):
    """How far a request has come. The value is shown to the operator."""

    ANSWERED = "ok"
    CONNECTED = "connects"
    UNRESOLVED = "the name does not resolve"
    UNREACHABLE = "cannot connect"
    REFUSED = "connection refused"
    SILENT = "connects, but gets no response"
    REJECTED = "rejected"


@dataclass(frozen=True, slots=True)
class Link:
    """The result of one host's request to another host's peer URL."""

    source: str
    target: str
    url: str
    outcome: Outcome
    reason: str = ""


def can_probe(url: str) -> bool:
    return url.startswith("http") and is_url(url) and bool(urlsplit(url).port)


def ask(conf: EtcdConfig, url: str) -> str:
    """Return the call of `ASK` with the certificate that this member presents to its peers."""
    prefix = "peer-client" if conf.get("peer-client-cert-file") else "peer"
    return shlex.join(
        ("ask", url, *map(conf.file, ("peer-trusted-ca-file", f"{prefix}-cert-file", f"{prefix}-key-file")))
    )


def command(conf: EtcdConfig, pid: int, targets: Sequence[tuple[str, str]]) -> str:
    """Return the command that probes all targets at once. Each is a host's name and one of its peer URLs."""
    probes = (f'echo "{index} $({ask(conf, url)})" &' for index, (_, url) in enumerate(targets))
    return "\n".join((f"#: probe the peer URLs\npid={pid}{ASK}", *probes, "wait"))


def parse(output: str, source: str, targets: Sequence[tuple[str, str]]) -> tuple[Link, ...]:
    """Return the links in the output of `command`. A probe that has not finished is left out."""
    said = {index: rest.partition(" ") for index, _, rest in (line.partition(" ") for line in output.splitlines())}
    return tuple(
        Link(source, target, url, Outcome[found[0]], found[2])
        for index, (target, url) in enumerate(targets)
        if (found := said.get(str(index))) and found[0] in Outcome.__members__
    )


def format_table(links: Iterable[Link]) -> str:
    rows = [("FROM", "TO", "PEER URL", "RESULT")]
    rows += [(x.source, x.target, x.url, x.outcome.value + f" ({x.reason})" * bool(x.reason)) for x in links]
    widths = [max(map(len, column)) for column in zip(*rows, strict=True)]
    return "\n".join(f"  {'  '.join(map(str.ljust, row, widths))}".rstrip() for row in rows)
