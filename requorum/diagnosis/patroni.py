"""Decide whether Patroni can be left to elect its leader after a recovery. No I/O.

Patroni promotes the node that the leader key names without comparing it with the others, and then rewinds those. Without
that key it elects the node with the highest WAL position, but only among those that respond. So removing the key is safe
only if the node that was the primary last takes part.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import replace

from requorum.decisions import Decisions
from requorum.diagnosis.wording import lines, rerun_with
from requorum.etcd.storage.patroni import STALE_KEYS, PatroniCluster
from requorum.facts.patroni import NodeState
from requorum.problems import Problem

_ACCEPT = Decisions(accept_failover=True)
_BY_HAND = (
    "Stop Patroni on every node except the one that was the primary last, or the best that is left. "
    f"Then {rerun_with(_ACCEPT)}."
)
TASK = (
    "Check that `patronictl list` shows the right leader. If it shows none, restart Patroni on that node. "
    "Then start Patroni where you have stopped it."
)


def describe_removal(clusters: Sequence[PatroniCluster]) -> str:
    """Return the text for the plan and the confirmation."""
    return lines(
        f"{', '.join(one.label for one in clusters)}. These keys may be outdated, and will be removed before etcd serves: "
        f"{', '.join(STALE_KEYS)}.",
        "Patroni will elect the node with the most data, which writes them again.",
    )


def check_election(
    cluster: PatroniCluster, states: Mapping[str, NodeState], asker: str, *, is_preliminary: bool = False
) -> list[Problem]:
    """Return a problem unless the node with the latest transactions would win. `asker` has read the states, by URL.

    While a replica can read an old leader key, it may report that leader's timeline from a cache instead of its own.
    A preliminary check therefore does not compare the replicas' timelines, and must be repeated once etcd is stopped.
    """
    running = {name: states[url] for name, url in cluster.nodes.items() if url in states and states[url].position}
    if not (reason := _describe_risk(cluster, running, is_preliminary)):
        return []
    nodes = (
        f"{name!r}: timeline {state.timeline}, WAL position {state.position >> 32:X}/{state.position & 0xFFFFFFFF:X}."
        if (state := running.get(name))
        else f"{name!r}: {'PostgreSQL is not running' if url in states else f'no answer to {asker}'}."
        for name, url in sorted(cluster.nodes.items())
    )
    summary = lines(f"Patroni's cluster {cluster.label} may promote a node that lacks transactions. {reason}", *nodes)
    return [Problem("patroni-election-unsafe", "", summary, _BY_HAND, _ACCEPT)]


def _describe_risk(cluster: PatroniCluster, running: Mapping[str, NodeState], is_preliminary: bool) -> str:
    if not running:
        return "No node reports its WAL position."
    best = max((one.timeline, one.position) for one in running.values())
    if leaders := [one for one in running.values() if one.is_leader]:  # No replica competes with a running primary.
        return "" if [one.timeline for one in leaders] == [best[0]] else "A former primary still accepts writes."
    if is_preliminary:
        running = {name: replace(one, timeline=best[0]) for name, one in running.items()}
        best = best[0], max(one.position for one in running.values())
    eligible = [one for one in running.values() if one.may_promote]
    winner = max(eligible, key=lambda one: (one.position, -one.timeline), default=None)
    if winner is not None and (winner.timeline, winner.position) != best:
        return "The node with the latest transactions would not win the election."
    if cluster.has_leader and len(running) == len(cluster.nodes):
        followers = {name for one in running.values() for name in one.followers}
        if all(one.is_streaming for one in running.values()) and running.keys() - followers:
            return "The replicas stream from a node that the recovered data does not name."
        return ""
    # Replicas keep streaming from a demoted primary. A minority may have been cut off while the others failed over.
    direct = {name for name, one in running.items() if not one.is_cascading}
    has_last_primary = any(
        one.followers & direct and not one.is_streaming and one.timeline == best[0] for one in running.values()
    )
    is_majority = 2 * len(running) > len(cluster.nodes)
    return "" if has_last_primary and is_majority else "The node that was the primary last may be missing."


def cannot_remove(host: str, reason: str) -> Problem:
    """Return the problem that the recovered cluster would serve Patroni's old keys."""
    summary = lines("Patroni's keys may name a former primary as the leader, and cannot be removed.", reason)
    return Problem(
        "patroni-keys-remain", host, summary, lines("Correct that if you can. Otherwise:", _BY_HAND), _ACCEPT
    )
