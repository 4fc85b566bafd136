"""Recognize Patroni's clusters among keys and WAL entries, whatever their namespace, scope and Citus group are."""

import json
import math
import re
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field, replace
from typing import Any

from requorum.etcd.storage.protobuf import parse
from requorum.etcd.storage.requests import V2, Put, possible_writes, read_request
from requorum.etcd.storage.wal.log import Entry

STALE_KEYS = ("leader", "sync", "failover", "failsafe", "config")
"""The keys that decide which node may be the primary. Patroni's next leader writes them again.

The others stay. `members/` tells a node whom to compare itself with, `status` and `history` can only rule a node out, and
without `initialize` an empty node would create a new database.
"""
MEMBERS, MEMBER_VALUE = b"/members/", b'"conn_url":'
"""Parts of the key and of the value with which a node reports its state."""

_NAMES = (*STALE_KEYS, "initialize", "status")
may_be_patroni_key = re.compile(rb"/(?:members/|(?:%b)\Z)" % ("|".join(_NAMES).encode())).search
"""Matches every key that a `PatroniFinder` can use."""
_DEFAULTS = {"loop_wait": 10, "retry_timeout": 10, "maximum_lag_on_failover": 1 << 20, "optime": 0}
_V2_ROOT, _V2_VALUE = "/1", 4


@dataclass(frozen=True, slots=True)
class PatroniCluster:
    """One Patroni cluster or Citus group, as etcd's data describes it."""

    prefix: bytes
    """Such as `/service/orders`."""
    is_v2: bool = False
    nodes: Mapping[str, str] = field(default_factory=dict, hash=False)
    """The URL of each node's REST API, by name; empty if only the name is known."""
    leader: str = ""
    cycle_seconds: int = 30
    """The longest time for which a node acts on what it has read: `loop_wait` and twice `retry_timeout`."""
    is_paused: bool = False
    is_standby: bool = False
    system_id: str = ""
    """PostgreSQL's system identifier, from `initialize`."""
    position: int = 0
    """The leader's last WAL position, from `status`."""
    maximum_lag: int = _DEFAULTS["maximum_lag_on_failover"]
    kept: tuple[str, ...] = ()
    """Those of `STALE_KEYS` that the cluster cannot do without."""

    @property
    def label(self) -> str:
        return repr(self.prefix)[2:-1] + " (v2)" * self.is_v2

    @property
    def stale_keys(self) -> list[bytes]:
        """The keys to remove. Not all of them need exist."""
        return [self.prefix + b"/" + name.encode() for name in STALE_KEYS if name not in self.kept]


class PatroniFinder:
    """Collects clusters from keys and later writes. Deletions are ignored, since a node that has left may still have data."""

    def __init__(self, known: Iterable[PatroniCluster] = ()) -> None:
        self._clusters = {(cluster.prefix, cluster.is_v2): cluster for cluster in known}

    @property
    def clusters(self) -> tuple[PatroniCluster, ...]:
        """Those that name a node. The data of any other cannot favour one."""
        return tuple(cluster for _, cluster in sorted(self._clusters.items()) if cluster.nodes)

    @property
    def wanted_keys(self) -> list[bytes]:
        """The keys that say more about the prefixes found so far."""
        return [prefix + b"/" + name.encode() for prefix, _ in self._clusters for name in _NAMES]

    def add_key(self, key: bytes, value: bytes, *, is_v2: bool = False) -> None:
        """Process a key. Only a node's report or Patroni's settings establish that a prefix is Patroni's."""
        prefix, _, name = key.rpartition(b"/")
        fields = json_object(value)
        is_report = (prefix + b"/").endswith(MEMBERS) and {"conn_url", "api_url"} <= fields.keys()
        is_config = name == b"config" and not {"loop_wait", "synchronous_mode", "failsafe_mode"}.isdisjoint(fields)
        prefix = prefix.rpartition(b"/")[0] if is_report else prefix
        if not (is_report or is_config or (prefix, is_v2) in self._clusters):
            return
        cluster = self._clusters.get((prefix, is_v2), PatroniCluster(prefix, is_v2))
        if is_report:
            cluster = replace(cluster, nodes={**cluster.nodes, name.decode(errors="replace"): str(fields["api_url"])})
        elif name == b"config":
            standby = fields.get("standby_cluster")
            cluster = replace(
                cluster,
                cycle_seconds=_number(fields, "loop_wait") + 2 * _number(fields, "retry_timeout"),
                is_paused=str(fields.get("pause")).lower() in ("true", "on", "yes", "1"),
                is_standby=isinstance(standby, dict) and any(map(standby.get, ("host", "port", "restore_command"))),
                maximum_lag=_number(fields, "maximum_lag_on_failover"),
            )
        elif name == b"initialize":
            cluster = replace(cluster, system_id=value.decode(errors="replace"))
        elif name == b"status":
            cluster = replace(cluster, position=_number(fields, "optime"))
        elif name == b"failsafe":
            cluster = replace(cluster, nodes={**{node: str(url) for node, url in fields.items()}, **cluster.nodes})
        elif name == b"leader":
            cluster = replace(cluster, leader=value.decode(errors="replace"))
        elif name in (b"sync", b"failover") and (node := fields.get("leader") or fields.get("member")):
            cluster = replace(cluster, nodes={str(node): "", **cluster.nodes})
        self._clusters[prefix, is_v2] = cluster

    def add_entry(self, data: bytes, *, is_applied: bool = False) -> None:
        """Process a normal WAL entry. If the database has applied it, only a v2 write counts. Raises DataError."""
        if MEMBER_VALUE not in data and not any(prefix in data for prefix, _ in self._clusters):
            return
        request = read_request(data)
        if isinstance(request, V2) and request.method == "PUT":
            self.add_key(request.path.removeprefix(_V2_ROOT).encode(), parse(data).bytes(_V2_VALUE), is_v2=True)
        elif not is_applied:
            for write in possible_writes(request):
                if isinstance(write, Put):
                    self.add_key(write.key, write.value)


def find_after_replay(known: Iterable[PatroniCluster], entries: Iterable[Entry]) -> tuple[PatroniCluster, ...]:
    """Return the clusters of a snapshot that is made from a database with the `known` ones, and from later entries."""
    finder = PatroniFinder(known)
    for entry in entries:
        if not entry.type:
            finder.add_entry(entry.data)
    return tuple(cluster for cluster in finder.clusters if not cluster.is_v2)


def json_object(text: bytes) -> dict[str, Any]:
    """Return the fields of a JSON object; none for anything else."""
    try:
        decoded = json.loads(text)
    except ValueError, RecursionError:
        return {}
    return decoded if isinstance(decoded, dict) else {}


def _number(fields: Mapping[str, Any], name: str) -> int:
    try:
        return max(1, math.ceil(float(fields[name])))
    except KeyError, ValueError, TypeError, OverflowError:
        return _DEFAULTS[name]
