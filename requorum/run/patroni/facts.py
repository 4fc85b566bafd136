"""Whether a member's files contain Patroni's data, and what Patroni's nodes say about themselves."""

import base64
import re
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass

from requorum.common.shell import call, sh, shell_script
from requorum.etcd.storage.patroni import json_object

_URL = re.compile(r"(https?)://(\w[\w.-]*|\[[0-9a-fA-F:.]+\])(?::([0-9]{1,5}))?/patroni", re.ASCII)
_LEADER_ROLES = ("primary", "master", "standby_leader")


@dataclass(frozen=True, slots=True)
class NodeState:
    """The answer of a node's REST API."""

    timeline: int = 0
    position: int = 0
    """The end of its PostgreSQL WAL; 0 if PostgreSQL is not running."""
    is_leader: bool = False
    is_streaming: bool = False
    followers: frozenset[str] = frozenset()
    """The nodes that stream from it."""
    is_cascading: bool = False
    """It is configured to stream from another replica."""
    may_promote: bool = True
    is_standby_leader: bool = False
    """It leads a standby cluster, so it accepts no writes."""
    is_paused: bool = False
    system_id: str = ""

    @property
    def is_primary(self) -> bool:
        """Whether PostgreSQL runs and accepts writes."""
        return self.is_leader and not self.is_standby_leader and self.position > 0


def search_command(snap_dir: str, wal_dir: str, segments: int) -> str:
    """Return the command that prints `no` if neither the database nor the newest segments have anything of Patroni's."""
    pattern = '/members/.*"conn_url":|/config.*"(loop_wait|synchronous_mode|failsafe_mode)":'
    return sh(t"""#: look for Patroni's data
mapfile -t newest < <(printf '%s\\n' {wal_dir}/*.wal | tail -n {segments:raw})
LC_ALL=C grep -qzE {pattern} {snap_dir}/*db "${{newest[@]}}"
[ $? -ne 1 ] || echo no""")


def is_node_url(url: str) -> bool:
    """Return whether Patroni could have written this URL. No other is contacted."""
    return _URL.fullmatch(url) is not None


def states_command(urls: Sequence[str]) -> str:
    """Return the command that asks all nodes at once. A URL that Patroni would not have written is left out."""
    lines = ["#: ask Patroni's nodes for their state", shell_script("run/patroni/states.sh")]
    for number, url in enumerate(urls):
        if parts := _URL.fullmatch(url):
            scheme, host, port = parts.groups("443" if parts[1] == "https" else "80")
            lines.append(call("begin_patroni_request", number, scheme, host, port))
    return "\n".join([*lines, "print_patroni_answers"])


def parse_states(output: str, urls: Sequence[str]) -> dict[str, NodeState]:
    """Return the state of each node that has answered as Patroni does, by URL."""
    states = {}
    for line in output.splitlines():
        with suppress(ValueError, LookupError, TypeError, AttributeError, OverflowError):
            number, response = line.split()
            status = json_object(base64.b64decode(response).partition(b"\r\n\r\n")[2])
            wal, tags = status.get("xlog", {}), status.get("tags", {})
            nofailover = tags.get("nofailover")
            if nofailover is None:  # Patroni lets that tag override the priority, even if it is false.
                nofailover = int(tags.get("failover_priority", 1)) <= 0
            states[urls[int(number)]] = NodeState(
                timeline=int(status.get("timeline") or 0),
                position=max(int(wal.get(f"{kind}location") or 0) for kind in ("", "received_", "replayed_")),
                is_leader=status["role"] in _LEADER_ROLES,
                is_streaming=status.get("replication_state") == "streaming",
                followers=frozenset(follower["application_name"] for follower in status.get("replication", ())),
                is_cascading=bool(tags.get("replicatefrom")),
                may_promote=not (nofailover or status.get("watchdog_failed")),
                is_standby_leader=status["role"] == "standby_leader",
                is_paused=bool(status.get("pause")),
                system_id=str(status.get("database_system_identifier", "")),
            )
    return states
