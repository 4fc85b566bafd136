"""Group the deletions of a timeline into what an operator would call one deletion.

Invariant: at a group's revision `before`, none of its keys had been deleted, and Kubernetes had not begun to delete them.
"""

import heapq
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field

from requorum.etcd.storage.kubernetes_objects import container_of, namespace_of, possible_containers
from requorum.etcd.storage.timeline import Deletion, Termination, Timeline

BURST_GAP = 20
"""The most revisions from one deletion of a burst to the next. Other clients keep writing during a burst."""
CASCADE_GAP = 100
"""The most revisions between two deletions that are taken to be of the same time."""

Event = Termination | Deletion


@dataclass(slots=True)
class DeletionGroup:
    """One request, one ended lease, a burst of single deletions in a directory, or a namespace or definition.

    It includes what Kubernetes deleted as a result: the contents of a container, and the dependents of an owner.
    """

    first: int
    last: int
    by_lease: bool = False
    container: bytes = b""
    """The key of the Kubernetes namespace or custom resource definition that was deleted, if any."""
    count: int = 0
    """The number of deleted keys that have the prefix that was asked for."""
    common_prefix: bytes = b""
    roots: list[Event] = field(default_factory=list, repr=False)
    """What a client has deleted. Each key has the event with which its deletion began."""
    dependents: list[Event] = field(default_factory=list, repr=False)
    """What Kubernetes has deleted as a result. This leaves out `recreated`."""
    recreated: list[Event] = field(default_factory=list, repr=False)
    """The dependents that are pods with a controller, or belong to such pods."""

    @property
    def before(self) -> int:
        """The revision that undoes the deletion. It is outside the timeline if the deletion began before the base."""
        return self.first - 1


def group_deletions(timeline: Timeline, prefix: bytes = b"") -> list[DeletionGroup]:
    """Return the deletions that concern keys with a prefix. The prefix does not change where a group begins."""
    grouper = _Grouper()
    events: tuple[tuple[Event, ...], ...] = (timeline.terminations, timeline.deletions)
    for event in heapq.merge(*events, key=lambda event: event.revision):
        group = grouper.place(event)
        if isinstance(event, Termination):
            continue
        if keys := [key for key in event.keys if key.startswith(prefix)]:
            group.common_prefix = common_prefix([*keys, group.common_prefix] if group.count else keys)
            group.count += len(keys)
    return [
        group for group in grouper.groups if group.count or (group.container and group.container.startswith(prefix))
    ]


def find_suspects(group: DeletionGroup, groups: Sequence[DeletionGroup]) -> list[DeletionGroup]:
    """Return the deletions of the same time that may belong to a group, where encryption hides who owns what."""
    if group.by_lease:
        return []
    owners = [event for event in (*group.roots, *group.dependents) if event.links]
    if group.container and not _is_encrypted(group.roots[0]):
        owners = [owner for owner in owners if owner.keys != (group.container,)]
    namespaces = {namespace_of(key) for owner in owners for key in owner.keys}
    has_hidden_owner = any(map(_is_encrypted, owners))
    # In a foreground deletion, the dependents go first. An encrypted owner does not show when that began.
    start = group.first - CASCADE_GAP * any(map(_is_encrypted, group.roots))
    suspects, end = [], group.last
    for other in groups:
        if other.first > end + CASCADE_GAP:
            break
        if other.first < start or other.first == group.first or other.by_lease:
            continue
        # A dependent is a single object that existed when the deletion began.
        objects = [root for root in other.roots if len(root.keys) == len(root.links) == 1]
        if any(root.created < group.first and _may_depend(root, namespaces, has_hidden_owner) for root in objects):
            suspects.append(other)
            end = max(end, other.last)
            has_hidden_owner = True  # The suspect may own further objects.
    return suspects


def _may_depend(root: Event, owner_namespaces: set[bytes], has_hidden_owner: bool) -> bool:
    if not owner_namespaces & {b"", namespace_of(root.keys[0])}:
        return False  # An owner is cluster-scoped, or in the namespace of its dependent.
    if _is_encrypted(root):
        return True  # Its owners cannot be read.
    return has_hidden_owner and bool(root.links[0].owners) and not is_controlled_pod(root)


def _is_encrypted(event: Event) -> bool:
    return any(not links.uid for links in event.links)


def is_controlled_pod(event: Event) -> bool:
    """Return whether an event is that of a pod which its controller replaces."""
    return event.keys[0].split(b"/")[2:3] == [b"pods"] and any(links.has_controller for links in event.links)


def common_prefix(keys: Sequence[bytes]) -> bytes:
    """Return the longest prefix of one or more keys."""
    lowest, highest = min(keys), max(keys)
    return next((lowest[:at] for at, byte in enumerate(lowest) if byte != highest[at]), lowest)


class _Grouper:
    """Receives terminations and deletions in the order of their revisions."""

    def __init__(self) -> None:
        self.groups: list[DeletionGroup] = []
        self._terminating: dict[bytes, DeletionGroup] = {}
        self._owners: dict[bytes, DeletionGroup] = {}
        """The group of each UID."""
        self._recreated: set[bytes] = set()
        self._bursts: dict[bytes, tuple[DeletionGroup, int]] = {}
        """The newest burst in each directory, and its last revision in that directory."""

    def place(self, event: Event) -> DeletionGroup:
        key = event.keys[0]
        by_lease = isinstance(event, Deletion) and event.by_lease
        if by_lease or len(event.keys) > 1:
            group = self._new(event.revision, by_lease=by_lease)
            group.roots.append(event)
        else:
            group = self._terminating.get(key) or self._begin(key, event)
        group.last = event.revision
        directory = key.rpartition(b"/")[0]
        if directory in self._bursts and self._bursts[directory][0] is group:
            self._bursts[directory] = group, event.revision
        self._owners.update((links.uid, group) for links in event.links)
        for event_key in event.keys:
            self._terminating.pop(event_key, None)
        if isinstance(event, Termination):
            self._terminating[key] = group
        return group

    def _begin(self, key: bytes, event: Event) -> DeletionGroup:
        """Add a key whose deletion begins to the group that has caused it, or else to a burst or a new group."""
        if group := min(self._causes(key, event), key=lambda cause: cause.first, default=None):
            if is_controlled_pod(event) or (event.causes and self._recreated.issuperset(event.causes)):
                self._recreated.update(links.uid for links in event.links)
                group.recreated.append(event)
            else:
                group.dependents.append(event)
            return group
        if isinstance(event, Termination) and container_of(key):
            group = self._new(event.revision, container=key)
        else:
            group = self._burst(key, event)
        group.roots.append(event)
        return group

    def _causes(self, key: bytes, event: Event) -> Iterator[DeletionGroup]:
        yield from (
            self._terminating[container] for container in possible_containers(key) if container in self._terminating
        )
        yield from (self._owners[uid] for uid in event.causes if uid in self._owners)

    def _burst(self, key: bytes, event: Event) -> DeletionGroup:
        """Continue the burst in the key's directory, unless the key is newer than it, as in a work queue."""
        directory = key.rpartition(b"/")[0]
        group, last = self._bursts.get(directory, (None, 0))
        if group is None or event.revision > last + BURST_GAP or event.created >= group.first:
            group = self._new(event.revision)
            self._bursts[directory] = group, event.revision
        return group

    def _new(self, revision: int, *, by_lease: bool = False, container: bytes = b"") -> DeletionGroup:
        self.groups.append(DeletionGroup(revision, revision, by_lease, container))
        return self.groups[-1]
