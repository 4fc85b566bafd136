"""Ask Patroni's nodes from a pod, and remove their outdated keys from the snapshot of a rebuild."""

import base64
from collections.abc import Sequence
from pathlib import Path

from requorum.common.consent import Consent, LossKind
from requorum.common.decisions import Decisions
from requorum.etcd.snapshot import Snapshot
from requorum.etcd.storage.patroni import PatroniCluster
from requorum.etcd.storage.wal.log import Entry
from requorum.etcd.storage.wal.removal import removal_requests
from requorum.offline.backups.snapshot_file import open_store
from requorum.offline.salvage.sandbox import Sandbox
from requorum.run.patroni.elections import Elections
from requorum.run.patroni.facts import NodeState, is_node_url, parse_states, states_command
from requorum.statefulset.access.shell import PodShell


def ask_from(shell: PodShell, decisions: Decisions) -> Elections:
    """Return Patroni's elections as one of Requorum's pods sees them."""

    def read_states(urls: Sequence[str]) -> dict[str, NodeState]:
        nodes = " ".join(f"{number}={url}" for number, url in enumerate(urls) if is_node_url(url))
        for_bash = base64.b64encode(states_command(urls).encode()).decode()
        answers = shell.run("patroni.sh", stdin=f"{nodes}\n{for_bash}\n".encode())
        return parse_states("\n".join(answers), urls)

    return Elections(f"Requorum's pod for {shell.member}", read_states, Consent(decisions).allows(LossKind.FAILOVER))


def remove_stale_keys(database: Snapshot, clusters: Sequence[PatroniCluster], sandbox: Sandbox, into: Path) -> Snapshot:
    """Return a copy of a database in which etcd has deleted the keys, in one revision. Raises SnapshotError."""
    keys = [key for cluster in clusters for key in cluster.stale_keys]
    if keys:
        with open_store(database) as store:
            keys = [pair.key for key in keys for pair in store.between(key, key + b"\0")]
    if not keys:
        return database
    [request] = removal_requests(keys, ())
    deletion = Entry(database.consistent_index + 1, 1, 0, request)
    into.mkdir()
    return sandbox.replay(database, [deletion], database.revision + 1, into, database.key_count - len(keys))
