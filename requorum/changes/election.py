"""The start of a member that is alone, and need not wait for its election."""

from __future__ import annotations

import shlex
from dataclasses import dataclass
from urllib.parse import urlsplit

from requorum.changes.service import StartEtcd
from requorum.facts.protobuf import as_varint

RELEASES = ((3, 3), (3, 4), (3, 5))
"""The peer protocol is etcd's own, and no API: it is spoken only to releases with which that is rehearsed."""

_MSG_TIMEOUT_NOW = 14
_PLAIN = 'exec 3<> "/dev/tcp/$0/$1" && cat >&3 && exec cat <&3'
_SECONDS = 3
"""How long it is tried: by then etcd's own timer is about to end."""


@dataclass(frozen=True)
class PeerPort:
    """Where a member listens to its peers, and who it is; `cert` and `key` are its own, empty where it has none."""

    url: str
    cluster_id: int
    member_id: int
    version: str
    cert: str = ""
    key: str = ""


@dataclass(frozen=True, kw_only=True)
class StartAlone(StartEtcd):
    """`StartEtcd` for the only member of a cluster: it is told to elect at once, as `etcdctl move-leader` tells one.

    Else it waits one or two election timeouts for a leader that cannot be. Where the message does not arrive it does just
    that, and the start is the same. Only while every other host is fenced: docs/adr/0029-a-lone-member-is-told-to-elect.md.
    Source: etcd's rafthttp/http.go (the pipeline), raft/raft.go (MsgTimeoutNow).
    """

    port: PeerPort

    def shown(self) -> str:
        return f"{super().shown()}\nPOST {self.port.url}/raft: MsgTimeoutNow, as move-leader sends it; it only saves a wait"

    def meanwhile(self) -> str:
        # s_client outlives its connection: it is read until the answer is there, then ended, with the group of `timeout`.
        return f"""ask_peer_port() {{  # sends what printf makes of $1; prints the first line of the answer that matches $2
  exec 4< <(exec timeout 1 {self._client()} < <(printf "$1"))
  grep -m 1 "$2" <&4; kill -- -$!; exec 4<&-
}}
call_election() {{
  local end=$((SECONDS + {_SECONDS})) listed
  while [ $SECONDS -lt $end ] && ! holds && [ "$state" != ActiveState=failed ]; do
    listed=$(ask_peer_port 'GET /members HTTP/1.0\\r\\n\\r\\n' '^[[]')
    # While the log is read again the list has its former members.
    if [[ $listed == '[{{"id":{self.port.member_id},'* && $listed != *'}},{{'* ]]; then
      echo "MsgTimeoutNow was sent: $(ask_peer_port {shlex.quote(self._request())} ^HTTP)"
      return
    fi
    sleep 0.05
  done
  echo "MsgTimeoutNow was not sent, and etcd elects by its own timer. Members, by its peer port: ${{listed:-no answer}}"
}}
call_election 2>/dev/null"""

    def _client(self) -> str:
        """Shell: a command that sends its input to the port, and prints the answer.

        Who answers is told by the IDs, and nothing that is sent is secret: the server's certificate is not looked at.
        """
        port, url = self.port, urlsplit(self.port.url)
        if url.scheme != "https":
            host, _, number = url.netloc.rpartition(":")
            return shlex.join(["bash", "-c", _PLAIN, host.strip("[]"), number])
        own = ["-cert", port.cert, "-key", port.key] if port.cert else []
        return shlex.join(["openssl", "s_client", "-quiet", "-connect", url.netloc, *own])

    def _request(self) -> str:
        """For printf: a raftpb.Message of this type, to the member and from it; without a term, which any term accepts."""
        own = as_varint(self.port.member_id)
        message = b"\x08" + as_varint(_MSG_TIMEOUT_NOW) + b"\x10" + own + b"\x18" + own
        head = (
            "POST /raft HTTP/1.0",
            f"X-Etcd-Cluster-ID: {self.port.cluster_id:x}",
            f"X-Server-Version: {self.port.version}",
            "X-Min-Cluster-Version: 3.0.0",
            f"Content-Length: {len(message)}",
        )
        return "\\r\\n".join((*head, "", "".join(f"\\x{byte:02x}" for byte in message)))
