"""Ask Patroni's nodes until the outcome of an election is known. The caller provides the way to reach them."""

import time
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from typing import NamedTuple

from requorum.common import progress
from requorum.common.problems import Problem
from requorum.etcd.storage.patroni import PatroniCluster
from requorum.run.patroni.facts import NodeState
from requorum.run.patroni.rules import check_election, choose_kept_keys

SETTLE_SECONDS = 15.0
"""How long a demoted primary may take to restart, and its replicas to reconnect."""


class ElectionForecast(NamedTuple):
    clusters: tuple[PatroniCluster, ...]
    """The clusters with the keys that they keep."""
    problems: list[Problem]
    """Those that the operator has not accepted."""


@dataclass(frozen=True)
class Elections:
    asker: str
    """The host or pod from which the nodes are asked."""
    read_states: Callable[[Sequence[str]], Mapping[str, NodeState]]
    """Returns the state of each node that answers, by URL."""
    is_accepted: bool
    """The operator has given `--accept-failover`."""

    def check(
        self, clusters: tuple[PatroniCluster, ...], *, is_preliminary: bool = False, may_choose_keys: bool = False
    ) -> ElectionForecast:
        """Ask the nodes. `check_election` explains `is_preliminary`. Raises RemoteError."""
        if not clusters or (self.is_accepted and not may_choose_keys):
            return ElectionForecast(clusters, [])
        deadline = time.monotonic() + SETTLE_SECONDS
        urls = sorted({url for cluster in clusters for url in cluster.nodes.values()})
        while True:
            states = self.read_states(urls)
            chosen = clusters
            if may_choose_keys:
                chosen = tuple(choose_kept_keys(cluster, states) for cluster in clusters)
            if self.is_accepted:
                return ElectionForecast(chosen, [])
            problems = []
            for cluster in chosen:
                problems += check_election(cluster, states, self.asker, is_preliminary=is_preliminary)
            if not problems or not states or time.monotonic() >= deadline:
                return ElectionForecast(chosen, problems)
            time.sleep(1)


def wait_for_cycle(clusters: Sequence[PatroniCluster], stopped_at: float) -> None:
    """Wait until no node can still be acting on a key that it read before etcd was stopped.

    A member without quorum answers Patroni's reads. A node that has found its own name there retries to renew the
    lock, and would promote itself if etcd came back meanwhile, even without the key.
    """
    longest = max(cluster.cycle_seconds for cluster in clusters)
    with progress.task("Wait until Patroni's retries have ended"):
        time.sleep(max(0, stopped_at + longest - time.monotonic()))
