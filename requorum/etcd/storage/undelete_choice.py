"""Choose the prefixes, keys and namespaces that bring one deletion back, and no other.

Invariants:

- Each of them matches a key that existed before the deletion, because an undelete refuses one that matches none.
- No prefix matches a key that was deleted separately. If the command can stay short, none matches a key that still
  exists either, because that key may be deleted on purpose before the command is run.
"""

from bisect import bisect_left
from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass, replace
from operator import itemgetter

from requorum.etcd.storage.deletions import DeletionGroup, Event, common_prefix, is_controlled_pod
from requorum.etcd.storage.kubernetes_objects import container_of, namespace_of, resource_of
from requorum.etcd.storage.timeline import Timeline

LENGTH = 1000
"""The characters of options beyond which a wider choice is preferred, so that the command can be pasted."""


@dataclass(frozen=True, slots=True)
class Choice:
    """The values of `--from-revision`, `--undelete`, `--undelete-key` and `--undelete-namespace`."""

    revision: int
    prefixes: tuple[bytes, ...] = ()
    keys: tuple[bytes, ...] = ()
    namespaces: frozenset[bytes] = frozenset()

    def __contains__(self, key: bytes) -> bool:
        container = container_of(key)
        namespace = container[1] if container and container[0] == "namespace" else namespace_of(key)
        return key.startswith(self.prefixes) or key in self.keys or namespace in self.namespaces

    @property
    def length(self) -> int:
        options = {
            " --undelete ": self.prefixes,
            " --undelete-key ": self.keys,
            " --undelete-namespace ": self.namespaces,
        }
        return sum(len(option) + len(argument) for option, values in options.items() for argument in values)


class _Bystanders:
    """The keys that a choice must not match."""

    def __init__(self, keys: Iterable[bytes]) -> None:
        self._keys = sorted(keys)
        self.namespaces = set(map(namespace_of, self._keys))

    def has_prefix(self, prefix: bytes) -> bool:
        at = bisect_left(self._keys, prefix)
        return at < len(self._keys) and self._keys[at].startswith(prefix)


def choose(group: DeletionGroup, timeline: Timeline, others: Sequence[DeletionGroup] = ()) -> Choice:
    """Return the narrowest choice of a tolerable length that has the keys of all these groups."""
    groups = (group, *others)
    start = Choice(min(chosen.before for chosen in groups))
    deleted = _list_deleted(groups, start.revision)
    is_cascade = bool(group.container or group.dependents or group.recreated or others)
    if not is_cascade:
        # `history --prefix` must not narrow a cascade. Without their owners, the dependents would be deleted again.
        deleted = {key for key in deleted if key.startswith(group.common_prefix)}
    wanted = deleted - _find_deleted_again(groups, timeline)
    if not wanted:
        return start

    scope = b"" if is_cascade else group.common_prefix
    strangers = [key for key in _list_missing(timeline, start.revision) if key.startswith(scope) and key not in wanted]
    remaining = [key for key in timeline.list_remaining(scope, start.revision) if key not in wanted]
    candidates = []
    for keys in ([*strangers, *remaining], strangers):
        bystanders = _Bystanders(keys)
        if is_cascade:
            candidates += _widen_cascade(_with_containers(start, deleted, bystanders), wanted, bystanders)
        else:
            candidates.append(_cover(start, [sorted(wanted)], bystanders))
        if any(candidate.length <= LENGTH for candidate in candidates):
            break
    return min(candidates, key=lambda candidate: max(candidate.length, LENGTH))


def find_strangers(choice: Choice, groups: Sequence[DeletionGroup], timeline: Timeline) -> list[bytes]:
    """Return the keys that a choice matches, although their last deletion is not one of these groups."""
    own = {key for group in groups for event in (*_list_events(group), *group.recreated) for key in event.keys}
    own -= _find_deleted_again(groups, timeline)
    missing = _list_missing(timeline, choice.revision, is_deliberate=True)
    return list(dict.fromkeys(key for key in missing if key not in own and key in choice))


def _list_events(group: DeletionGroup) -> tuple[Event, ...]:
    return (*group.roots, *group.dependents)


def _may_have_existed(event: Event, revision: int) -> bool:
    # An event with several keys only records when the newest was created.
    return event.created <= revision or len(event.keys) > 1


def _list_deleted(groups: Sequence[DeletionGroup], revision: int) -> set[bytes]:
    """Return the keys of these groups that existed at a revision."""
    deleted: set[bytes] = set()
    for group in groups:
        for event in _list_events(group):
            if _may_have_existed(event, revision):
                deleted.update(event.keys)
    return deleted


def _find_deleted_again(groups: Sequence[DeletionGroup], timeline: Timeline) -> set[bytes]:
    """Return the keys that a client has deleted after these groups. Bringing one back would undo that too."""
    last = max(group.last for group in groups)
    keys: set[bytes] = set()
    for deletion in timeline.deletions:
        if deletion.revision > last and not deletion.by_lease:
            keys.update(deletion.keys)
    return keys


def _list_missing(timeline: Timeline, revision: int, *, is_deliberate: bool = False) -> Iterator[bytes]:
    """Yield the keys that may have existed at a revision, and were deleted later.

    With `is_deliberate`, the keys of ended leases and the pods that have a controller are left out.
    """
    existed: set[bytes] = set()
    for deletion in timeline.deletions:
        if deletion.revision <= revision:
            continue
        if _may_have_existed(deletion, revision):
            existed.update(deletion.keys)
        if is_deliberate and (deletion.by_lease or is_controlled_pod(deletion)):
            continue
        yield from (key for key in deletion.keys if key in existed)


def _with_containers(choice: Choice, deleted: set[bytes], bystanders: _Bystanders) -> Choice:
    """Add the deleted namespaces, and the resources of the deleted definitions."""
    resources = set(map(resource_of, deleted))
    namespaces = set()
    prefixes = []
    for key in sorted(deleted):
        kind, name = container_of(key) or ("", b"")
        if kind == "namespace":
            namespaces.add(name)
        elif kind:
            plural, _, api_group = name.partition(b".")
            resource = b"/%b/%b/%b/" % (key.split(b"/")[1], api_group, plural)
            if resource in resources and not bystanders.has_prefix(resource):
                prefixes.append(resource)
    return replace(choice, prefixes=tuple(prefixes), namespaces=frozenset(namespaces))


def _widen_cascade(choice: Choice, wanted: set[bytes], bystanders: _Bystanders) -> list[Choice]:
    """Return the ways to add the other keys of a cascade: one by one, or by directory, namespace or resource."""
    rest = sorted(key for key in wanted if key not in choice)
    whole_namespaces = set(map(namespace_of, rest)) - bystanders.namespaces - {b""}
    with_namespaces = replace(choice, namespaces=choice.namespaces | whole_namespaces)
    outside = [key for key in rest if key not in with_namespaces]
    return [
        _cover(choice, [[key] for key in rest], bystanders),
        _cover(choice, _split(rest, lambda key: key.rpartition(b"/")[0]), bystanders),
        _cover(with_namespaces, _split(outside, resource_of), bystanders),
        _cover(choice, _split(rest, resource_of), bystanders),
    ]


def _cover(choice: Choice, parts: list[list[bytes]], bystanders: _Bystanders) -> Choice:
    """Add the common prefix of each part. A part whose prefix is empty or matches a bystander is split further."""
    prefixes = []
    keys = []
    pending = list(parts)
    while pending:
        part = pending.pop()
        prefix = common_prefix(part)
        if prefix and not bystanders.has_prefix(prefix):
            prefixes.append(prefix)
        elif len(part) == 1:
            keys.append(prefix)
        else:
            pending += _split(part, itemgetter(slice(len(prefix) + 1)))
    return replace(choice, prefixes=(*choice.prefixes, *sorted(prefixes)), keys=tuple(sorted(keys)))


def _split(keys: Iterable[bytes], part_of: Callable[[bytes], bytes]) -> list[list[bytes]]:
    parts = defaultdict(list)
    for key in keys:
        parts[part_of(key)].append(key)
    return list(parts.values())
