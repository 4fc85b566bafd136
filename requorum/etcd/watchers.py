"""Find out whether a revision bump can have stopped a client for good. No I/O.

A bump ends every watch with "required revision has been compacted". Kubernetes and Patroni then list their keys again.
Other clients may not: etcd's gRPC resolver never sees another endpoint, and a waiting `etcdctl lock` exits.

Invariant: the task to restart clients is left out only if every key is known to belong to a client that lists again.
"""

import base64
import json
from collections.abc import Callable, Iterable

from requorum.common.wording import Lasting
from requorum.etcd.storage.control_plane import KUBERNETES_PREFIXES
from requorum.etcd.storage.patroni import PatroniCluster

RESTART_WATCHERS = Lasting(
    "Restart each client that does not list its keys again after a compaction, because the bump has ended its watch. "
    "etcd's gRPC resolver, locks and elections need that, but Kubernetes and Patroni do not."
)

type Get = Callable[[list[str]], str | None]
"""Runs etcdctl with these arguments against the recovered cluster, and returns its output; None if that fails."""


def list_tasks_after_bump(get: Get, patroni: Iterable[PatroniCluster]) -> list[str]:
    """Return the task to restart the clients that do not list again, unless the keys show that there are none."""
    prefixes = [*KUBERNETES_PREFIXES, *(cluster.prefix + b"/" for cluster in patroni if not cluster.is_v2)]
    try:
        has_only_known_clients = _are_all_keys_below(prefixes, get)
    except ValueError, LookupError:
        has_only_known_clients = False  # The keys could not be read, so any client may exist.
    return [] if has_only_known_clients else [RESTART_WATCHERS]


def _are_all_keys_below(prefixes: list[bytes], get: Get) -> bool:
    """Read the first key, and then the first one after each prefix that occurs."""
    key = _read_first_key(get, start="")
    if key is None:
        return False  # An empty store does not show who watches it.
    while key is not None:
        prefix = next(filter(key.startswith, prefixes), None)
        if prefix is None:
            return False
        prefixes = [other for other in prefixes if other != prefix]
        after_prefix = prefix[:-1] + bytes([prefix[-1] + 1])
        key = _read_first_key(get, after_prefix.decode())
    return True


def _read_first_key(get: Get, start: str) -> bytes | None:
    output = get(["get", "--from-key", "--keys-only", "--limit=1", "--write-out=json", start])
    pairs = json.loads(output or "").get("kvs")
    return base64.b64decode(pairs[0]["key"]) if pairs else None
