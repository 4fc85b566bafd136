"""Recognize how a host's data came about. That words the explanation and guides the recommendation."""

from __future__ import annotations

from collections.abc import Sequence

from requorum.etcd.storage.data_dir import DataDir
from requorum.etcd.storage.wal.conf_change import ConfChange
from requorum.hosts.diagnosis.lineage import first_difference, own_id
from requorum.hosts.diagnosis.unreachable import expected_host
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.facts.marker import urls_of
from requorum.inventory import Inventory


def revision_of(facts: HostFacts) -> int:
    """Return the revision that a member serves, or else that of its database."""
    source = facts.api.status if facts.api.is_healthy else facts.on_disk
    return (source.revision or 0) if source is not None else 0


def conf_changes(facts: HostFacts) -> tuple[ConfChange, ...]:
    return facts.on_disk.log.conf_changes if facts.on_disk and facts.on_disk.log else ()


def forced_changes(facts: HostFacts) -> set[ConfChange]:
    return {change for change in conf_changes(facts) if change.forced}


def is_restored(facts: HostFacts) -> bool:
    return facts.on_disk is not None and facts.on_disk.log is not None and facts.on_disk.log.is_restored


def is_founder(data: DataDir) -> bool:
    """Return whether a member took part in bootstrapping its cluster from nothing, according to its whole WAL.

    That excludes a member that joined later, and a restored snapshot, whose revision its entries cannot have produced.
    """
    if data.error or data.log is None or data.db is None or data.db.revision > data.log.last_index:
        return False
    return data.node_id in data.initial_members and not data.log.is_restored


def find_blank_voters(hosts: Sequence[HostFacts]) -> list[HostFacts]:
    """Return the members that have lost their data and then voted, if the membership has not changed since.

    Such a member has forgotten what it had acknowledged, so the leader that it elected may lack committed writes.
    """
    found = []
    for facts in hosts:
        log = facts.on_disk.log if facts.on_disk else None
        if log and log.blank_vote_term and all(change.term < log.blank_vote_term for change in log.conf_changes):
            found.append(facts)
    return found


def is_blank(facts: HostFacts) -> bool:
    """Return whether the whole WAL shows no write, except those that Kubernetes makes by itself."""
    data = facts.on_disk
    return data is not None and (data.unwritten or (data.is_bare_control_plane and is_founder(data)))


def is_empty_control_plane(facts: HostFacts) -> bool:
    """Return whether a host has bootstrapped a cluster to which only Kubernetes itself has written."""
    return facts.on_disk is not None and facts.on_disk.is_bare_control_plane and is_blank(facts)


def has_bootstrapped_since(facts: HostFacts, original: HostFacts) -> bool:
    """Return whether a host of the cluster of `original` has started without data, and has bootstrapped a cluster again."""
    new, old = facts.on_disk, original.on_disk
    if new is None or old is None or is_blank(original) or not is_founder(new):
        return False
    # A cluster without users' writes needs no clock, which may be wrong after a boot.
    if not (is_blank(facts) or new.first_start > old.first_start > 0):
        return False
    if old.cluster_id not in (None, new.cluster_id):  # Its settings list other initial members, or it is unrelated.
        recorded = [line for marker in (original.own_marker, original.forced_by) if marker for line in marker.members]
        urls = {url for m in old.members for url in m.peer_urls} | {url for line in recorded for url in urls_of(line)}
        return bool(urls & set(facts.conf.peer_urls))
    if first_difference((facts, new), (original, old)) or original.name in facts.unrelated_to:
        return True
    # The original's WAL has moved on, and a member that had followed it would have users' writes.
    return is_blank(facts) and not new.samples.keys() & old.samples.keys()


def find_owner(facts: HostFacts, reached: Sequence[HostFacts], inventory: Inventory) -> str:
    """Return the other host whose member's data this host has; empty if the data is its own.

    A member that has only taken over another host's address still has the name in its settings. A copy that has run
    has announced that name too, so the name does not count if the owner has the same member ID.
    """
    listed = facts.api.members if facts.api.is_healthy else facts.data
    member = next((one for one in listed.members if one.id == own_id(facts)), None) if listed else None
    if member is None or set(member.peer_urls) & set(facts.conf.peer_urls):
        return ""
    owner = next((one for one in reached if set(member.peer_urls) & set(one.conf.peer_urls)), None)
    if member.name == facts.conf.name and (owner is None or own_id(owner) != member.id):
        return ""
    name = owner.name if owner else expected_host(member, inventory)
    if not name and listed and any(set(one.peer_urls) & set(facts.conf.peer_urls) for one in listed.members):
        return "a host that is not in the inventory"
    return "" if name == facts.name else name
