"""Recognize how a host's data came about. That words the explanation and guides the recommendation."""

from collections.abc import Sequence

from requorum.etcd.storage.data_dir import DataDir
from requorum.etcd.storage.wal.conf_change import ConfChange
from requorum.hosts.diagnosis.lineage import first_difference, own_id
from requorum.hosts.diagnosis.unreachable import expected_host
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.facts.marker import urls_of
from requorum.inventory import Inventory
from requorum.run.outvoted import has_voted_blank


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


def is_initial_member(data: DataDir) -> bool:
    """Return whether a member took part in bootstrapping its cluster from nothing, according to its whole WAL."""
    if data.error or data.log is None or data.db is None:
        return False
    if data.log.is_restored:
        return False  # A restore writes the same first entries as a bootstrap, but begins with data.
    if data.db.revision > data.log.last_index:
        return False  # An entry adds at most one revision, so this database has come from a snapshot too.
    return data.node_id in data.initial_members


def find_blank_voters(hosts: Sequence[HostFacts]) -> list[HostFacts]:
    """Return the members that have lost their data and then voted. See `has_voted_blank`."""
    voters = []
    for facts in hosts:
        log = facts.on_disk.log if facts.on_disk else None
        if log and has_voted_blank(log):
            voters.append(facts)
    return voters


def is_blank(facts: HostFacts) -> bool:
    """Return whether the whole WAL shows no write, except those that Kubernetes makes by itself."""
    data = facts.on_disk
    if data is None:
        return False
    return data.unwritten or (data.is_bare_control_plane and is_initial_member(data))


def is_empty_control_plane(facts: HostFacts) -> bool:
    """Return whether a host has bootstrapped a cluster to which only Kubernetes itself has written."""
    return facts.on_disk is not None and facts.on_disk.is_bare_control_plane and is_blank(facts)


def has_bootstrapped_since(facts: HostFacts, original: HostFacts) -> bool:
    """Return whether a host of the cluster of `original` has started without data, and has bootstrapped a cluster again."""
    new = facts.on_disk
    old = original.on_disk
    if new is None or old is None:
        return False
    if is_blank(original):
        return False  # A cluster to which no user has written must never be preferred as the original.
    if not is_initial_member(new):
        return False
    # A cluster without users' writes needs no clock, which may be wrong after a boot.
    has_started_later = new.first_start > old.first_start > 0
    if not (is_blank(facts) or has_started_later):
        return False
    if old.cluster_id not in (None, new.cluster_id):
        # Either its settings list other initial members, or it is an unrelated cluster. Only its URLs tell which.
        return not _known_peer_urls(original, old).isdisjoint(facts.conf.peer_urls)
    # The IDs are the same, so only the contents tell it from a member that has merely lagged.
    if first_difference((facts, new), (original, old)) or original.name in facts.unrelated_to:
        return True
    # The original's WAL has moved on, and a member that had followed it would have users' writes.
    return is_blank(facts) and new.samples.keys().isdisjoint(old.samples)


def _known_peer_urls(facts: HostFacts, data: DataDir) -> set[str]:
    """Return the peer URLs of a host's cluster. After a forced start, only the markers still have the old members."""
    urls: set[str] = set()
    for member in data.members:
        urls.update(member.peer_urls)
    for marker in (facts.own_marker, facts.forced_by):
        if marker:
            for line in marker.members:
                urls.update(urls_of(line))
    return urls


def find_owner(facts: HostFacts, reached: Sequence[HostFacts], inventory: Inventory) -> str:
    """Return the other host whose member's data this host has; empty if the data is its own."""
    listed = facts.api.members if facts.api.is_healthy else facts.data
    if listed is None:
        return ""
    own = next((member for member in listed.members if member.id == own_id(facts)), None)
    if own is None or _is_advertising(facts, own.peer_urls):
        return ""

    owner = next((host for host in reached if _is_advertising(host, own.peer_urls)), None)
    # A member that has only changed its address still has the name in its settings. A copy that has run has announced
    # that name too, so the name does not count if the owner has the same member ID.
    is_duplicate = owner is not None and own_id(owner) == own.id
    if own.name == facts.conf.name and not is_duplicate:
        return ""

    owner_name = owner.name if owner else expected_host(own, inventory)
    if owner_name == facts.name:
        return ""  # The listed URL leads to this very host, so only its settings differ.
    if not owner_name and any(_is_advertising(facts, member.peer_urls) for member in listed.members):
        # The data itself lists this host as another member, so it is a copy, although its owner is unknown.
        return "another host"  # That may be one of the inventory that was not reached.
    return owner_name


def _is_advertising(facts: HostFacts, peer_urls: Sequence[str]) -> bool:
    return not set(peer_urls).isdisjoint(facts.conf.peer_urls)
