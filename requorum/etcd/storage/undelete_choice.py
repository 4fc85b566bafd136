"""Choose the prefixes and namespaces that bring a deletion back.

Invariant: each of them matches a key that existed before the deletion, because an undelete refuses one that matches none.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass

from requorum.etcd.storage.deletions import DeletionGroup, common_prefix, is_controlled_pod
from requorum.etcd.storage.kubernetes_objects import container_of, namespace_of, resource_of
from requorum.etcd.storage.timeline import Timeline

LENGTH = 1000
"""The characters of options beyond which a wider choice is preferred, so that the command can be pasted."""


@dataclass(frozen=True, slots=True)
class Choice:
    """The values of `--undelete`, `--undelete-namespace` and `--from-revision`."""

    prefixes: tuple[bytes, ...]
    namespaces: frozenset[bytes]
    revision: int

    def __contains__(self, key: bytes) -> bool:
        container = container_of(key)
        namespace = container[1] if container and container[0] == "namespace" else namespace_of(key)
        return key.startswith(self.prefixes) or namespace in self.namespaces

    @property
    def length(self) -> int:
        options = (" --undelete ", self.prefixes), (" --undelete-namespace ", self.namespaces)
        return sum(len(option) + len(argument) for option, values in options for argument in values)

    def adding(self, prefixes: Iterable[bytes], namespaces: Iterable[bytes] = ()) -> Choice:
        return Choice(
            tuple(dict.fromkeys((*self.prefixes, *prefixes))), self.namespaces.union(namespaces), self.revision
        )


def choose(group: DeletionGroup, others: Sequence[DeletionGroup] = ()) -> Choice:
    """Return the narrowest choice of a tolerable length that has the keys of all these groups."""
    choice = Choice((), frozenset(), min(chosen.before for chosen in (group, *others)))
    if not group.container and not group.dependents and not group.recreated and not others:
        return choice.adding([group.common_prefix])
    # `history --prefix` must not narrow a cascade. Without their owners, the dependents would be deleted again.
    events = [event for chosen in (group, *others) for event in (*chosen.roots, *chosen.dependents)]
    keys = [event.keys[0] for event in events if len(event.keys) == 1 and event.created <= choice.revision]
    resources = set(map(resource_of, keys))
    prefixes = [common_prefix(event.keys) for event in events if len(event.keys) > 1]
    namespaces = []
    for key in keys:
        kind, name = container_of(key) or ("", b"")
        if kind == "namespace":
            namespaces.append(name)
        elif kind:
            plural, _, api_group = name.partition(b".")
            prefixes += [key, *resources & {b"/%b/%b/%b/" % (key.split(b"/")[1], api_group, plural)}]
    choice = choice.adding(prefixes, namespaces)
    rest = sorted(key for key in keys if key not in choice)
    cluster_scoped = [key for key in rest if not namespace_of(key)]
    widening = (
        choice.adding(rest),
        choice.adding(_merged(rest, lambda key: key.rpartition(b"/")[0])),
        choice.adding(_merged(cluster_scoped, resource_of), filter(None, map(namespace_of, rest))),
        choice.adding(_merged(rest, resource_of)),
    )
    return min(widening, key=lambda candidate: max(candidate.length, LENGTH))


def _merged(keys: Iterable[bytes], part_of: Callable[[bytes], bytes]) -> list[bytes]:
    parts = defaultdict(list)
    for key in keys:
        parts[part_of(key)].append(key)
    return list(map(common_prefix, parts.values()))


def find_strangers(choice: Choice, group: DeletionGroup, timeline: Timeline) -> list[bytes]:
    """Return the keys that existed before a cascade and were deleted separately, but that its choice matches too."""
    own = {key for event in (*group.roots, *group.dependents, *group.recreated) for key in event.keys}
    later = (
        deletion
        for deletion in timeline.deletions
        if deletion.created <= choice.revision < deletion.revision and not deletion.by_lease
    )
    keys = (key for deletion in later if not is_controlled_pod(deletion) for key in deletion.keys)
    return list(dict.fromkeys(key for key in keys if key not in own and key in choice))
