"""Correct the peer URLs in the member list: the survivor's and, with quorum, those of members with a new address."""

from __future__ import annotations

from requorum.hosts import operations
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.recovery.fixtures.cluster import Cluster
from requorum.hosts.recovery.host import Host
from requorum.run.change import Change
from requorum.run.executor import Executor


def correct_peer_urls(executor: Executor, survivor: Host, cluster: Cluster) -> None:
    """Run `member update` for each member that stays, if it is not listed with the peer URLs that it advertises."""
    moved = _moved_members(cluster)
    facts = survivor.etcd.read_facts("api")
    executor.apply(operations.membership.release_peer_urls(facts, moved))
    executor.apply(operations.membership.update_peer_urls(facts))
    executor.apply(operations.membership.update_moved_members(facts, moved))


def pending_address_updates(survivor: Host, cluster: Cluster) -> list[Change]:
    """Return the updates that the members with a new address still need."""
    moved = _moved_members(cluster)
    if not moved:
        return []
    return operations.membership.update_moved_members(survivor.etcd.read_facts("api"), moved)


def _moved_members(cluster: Cluster) -> list[HostFacts]:
    return [peer for peer in cluster.reached if peer.move and peer.name not in cluster.diagnosis.others]
