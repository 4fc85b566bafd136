"""Map WAL entries to revisions, by applying them to a model of a base database.

Invariant: revision N means the last moment at that revision, which is after every entry before the one that makes N+1.
An entry raises the revision by at most one, so every revision from the first to the last can be reached.
The revisions before that of the base are its past: it has all of their records, back to its last compaction.
"""

from array import array
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Mapping, MutableMapping, Sequence
from dataclasses import dataclass, field

from requorum.common import progress
from requorum.etcd.storage.backend import read_image
from requorum.etcd.storage.bolt_reader import Image
from requorum.etcd.storage.errors import DataError
from requorum.etcd.storage.expected_state import empty_keyspace, load_keys, read_users_and_roles
from requorum.etcd.storage.kubernetes_objects import Links, read_metadata
from requorum.etcd.storage.mvcc import Key, KeyRange, Keyspace, compared_ranges
from requorum.etcd.storage.permissions import Gate
from requorum.etcd.storage.requests import Put, Request, Revoke, read_request
from requorum.etcd.storage.wal.log import Entry
from requorum.etcd.versions import NEWEST_REHEARSED, Capabilities, capabilities

_WORD = (1 << 64) - 1


@dataclass(frozen=True, slots=True)
class Deletion:
    revision: int
    keys: tuple[bytes, ...] = field(repr=False)
    created: int
    """The create_revision of the newest of them."""
    by_lease: bool
    """Their lease expired or was revoked. A base does not record that, so in its past this is inferred."""
    links: tuple[Links, ...] = field(default=(), repr=False)
    """Those of the Kubernetes objects among the keys."""
    causes: tuple[bytes, ...] = field(default=(), repr=False)
    """The UIDs of their owners that were deleted or terminating at that moment."""


@dataclass(frozen=True, slots=True)
class Termination:
    """The update with which Kubernetes began to delete an object."""

    revision: int
    """If this is not above the timeline's first revision, the deletion may have begun even earlier."""
    key: bytes
    created: int = 0
    links: tuple[Links, ...] = field(default=(), repr=False)
    causes: tuple[bytes, ...] = field(default=(), repr=False)

    @property
    def keys(self) -> tuple[bytes, ...]:
        """The one key. This and the other fields mean the same as in a `Deletion`."""
        return (self.key,)


@dataclass(frozen=True)
class Timeline:
    """The revisions that a base and the entries after it can reach. The methods raise ValueError for any other."""

    first_revision: int
    base_revision: int
    """The revision of the base; 1 without a base."""
    indexes: Sequence[int] = field(repr=False)
    """This begins at `base_revision`."""
    key_counts: Sequence[int] = field(repr=False)
    deletions: tuple[Deletion, ...] = field(repr=False)
    terminations: tuple[Termination, ...] = field(repr=False)
    last_keys: Mapping[bytes, Key] = field(default_factory=dict, repr=False, compare=False)
    """The keys that exist at the last revision."""

    @property
    def last_revision(self) -> int:
        return self.base_revision + len(self.indexes) - 1

    def __contains__(self, revision: int) -> bool:
        return self.first_revision <= revision <= self.last_revision

    def index_at(self, revision: int) -> int:
        """Return the index of the last entry at a revision. It is 0 in the base's past, where it is unknown."""
        at = self._position(revision) - self._position(self.base_revision)
        return self.indexes[at] if at >= 0 else 0

    def keys_at(self, revision: int) -> int:
        return self.key_counts[self._position(revision)]

    def list_remaining(self, prefix: bytes, revision: int) -> list[bytes]:
        """Return the keys with a prefix that existed at a revision, and have not been deleted since."""
        return [key for key in self.last_keys if key.startswith(prefix) and self.last_keys[key].created <= revision]

    def _position(self, revision: int) -> int:
        if revision not in self:
            raise ValueError(
                f"expected a revision from {self.first_revision} to {self.last_revision}, found {revision}"
            )
        return revision - self.first_revision


def read_timeline(
    image: Image | None, entries: Iterable[Entry], version: str = "", *, with_past: bool = False
) -> Timeline:
    """Return the timeline of a base and a WAL. Raises DataError for a gap, damage or an unknown request.

    Args:
        image: The base database, or None if the entries begin with the first one of an empty cluster.
        entries: The entries in order. They are iterated twice, and those that the base has applied are skipped.
        version: The version of the etcd that applies them.
        with_past: Begin at the base's last compaction, instead of at its newest revision.
    """
    db = None if image is None else read_image(image)
    applied = (db.consistent_index or 0) if db else 0
    is_compared, total = _compared_keys(entry for entry in entries if entry.index > applied)
    empty = empty_keyspace(db, is_compared) if db else Keyspace(1, 0, {})
    store = _Recorder(empty.revision, empty.compacted, _PackedKeys(), alarms=empty.alarms, wants_value=is_compared)
    store.load(image, max(1, empty.compacted) if with_past else empty.revision)
    gate = Gate(store, db.auth if db else None, capabilities(version or NEWEST_REHEARSED), read_users_and_roles(image))
    indexes = array("Q", [applied])
    with progress.task("Find the revisions in the WAL", total=total, unit="entries") as task:
        revision = store.revision
        for entry in gate.replay(entries, applied):
            if store.revision == revision:
                indexes[-1] = entry.index
            else:
                revision = store.revision
                indexes.append(entry.index)
            task.advance(1)
    events = tuple(store.deletions), tuple(store.terminations)
    return Timeline(store.first_revision, empty.revision, indexes, store.key_counts, *events, store.keys)


def _compared_keys(entries: Iterable[Entry]) -> tuple[Callable[[bytes], bool], int]:
    """Return a test for whether any entry compares the value of a key, and the number of entries."""
    compared: set[KeyRange] = set()
    count = 0
    with progress.task("Decode the WAL", unit="entries") as task:
        for entry in entries:
            count += 1
            task.advance(1)
            try:
                compared.update(() if entry.type else compared_ranges([read_request(entry.data)]))
            except DataError as error:
                raise DataError(f"WAL entry {entry.index}: {error}") from None
    keys = {key_range.key for key_range in compared if not key_range.end}
    ranges = [key_range for key_range in compared if key_range.end]
    if not ranges:
        return keys.__contains__, count
    return lambda key: key in keys or any(key in key_range for key_range in ranges), count


@dataclass
class _Recorder(Keyspace):
    """A store that records what each revision deletes, and how many keys it leaves."""

    first_revision: int = 1
    key_counts: array[int] = field(default_factory=lambda: array("Q"))
    deletions: list[Deletion] = field(default_factory=list)
    terminations: list[Termination] = field(default_factory=list)
    _terminating: set[bytes] = field(default_factory=set)
    _links: dict[bytes, bytes] = field(default_factory=dict)
    """The packed links of each Kubernetes object that exists."""
    _gone: set[bytes] = field(default_factory=set)
    """The UIDs of the objects that are deleted or terminating. An undelete brings a UID back."""
    _dropped: list[bytes] = field(default_factory=list)
    _dropped_links: list[Links] = field(default_factory=list)
    _created: int = 0
    _loading: int = 1
    """The revision whose records are being loaded."""
    _touched: set[int | None] = field(default_factory=set)
    """The leases of the keys that it has deleted, and None if it has also written a key."""
    _lease_sizes: Counter[int] = field(default_factory=Counter)

    def load(self, image: Image | None, first_revision: int) -> None:
        """Load a base, and record its revisions from `first_revision` on."""
        self.first_revision = self._loading = first_revision
        if image is not None:
            load_keys(image, self)
        self._end_loaded_revision()

    def load_record(self, revision: int, name: bytes, key: Key | None, value: bytes) -> None:
        if revision > self._loading:
            self._end_loaded_revision()
            if revision > self._loading + 1:  # Revisions are missing, so the past is known only from here on.
                self.first_revision = revision
                del self.key_counts[:], self.deletions[:], self.terminations[:]
                self._terminating.clear()
            self._loading = revision
        is_recorded = revision > self.first_revision
        old = self.keys[name] if name in self.keys else None  # `get` would raise and catch, which is slow.
        if old and old.lease:
            self._lease_sizes[old.lease] -= 1
            if not self._lease_sizes[old.lease]:
                del self._lease_sizes[old.lease]
        if key and key.lease:
            self._lease_sizes[key.lease] += 1
        if key:
            self._note_value(name, key, value)
        if is_recorded:
            self._touched.add(old.lease if old and not key else None)
            if old and not key:
                self._note_drop(name)
        elif not key:  # this deletion ended before the timeline begins
            self._links.pop(name, None)
            if name in self._terminating:
                self._terminating.remove(name)
                self.terminations = [termination for termination in self.terminations if termination.key != name]
        super().load_record(revision, name, key, value)

    def _end_loaded_revision(self) -> None:
        """A revision is taken for the end of a lease if it only deleted all keys of one, which the base no longer has."""
        lease = self._touched.pop() if len(self._touched) == 1 else None
        self._touched.clear()
        self._end_revision(
            self._loading, by_lease=bool(lease and lease not in self.leases and lease not in self._lease_sizes)
        )

    def _end_revision(self, revision: int, *, by_lease: bool) -> None:
        if self._dropped:
            keys, links = tuple(self._dropped), tuple(self._dropped_links)
            self.deletions.append(Deletion(revision, keys, self._created, by_lease, links, self._note_gone(links)))
            self._dropped, self._dropped_links, self._created = [], [], 0
        self.key_counts.append(len(self.keys))

    def apply(self, request: Request, etcd: Capabilities) -> None:
        before = self.revision
        super().apply(request, etcd)
        if self.revision > before:
            self._end_revision(self.revision, by_lease=isinstance(request, Revoke))

    def _put(self, put: Put) -> None:
        super()._put(put)
        if not put.keeps_value:
            self._note_value(put.key, self.keys[put.key], put.value)

    def _drop(self, keys: list[bytes]) -> None:
        for key in keys:
            self._note_drop(key)
        super()._drop(keys)

    def _note_drop(self, key: bytes) -> None:
        self._created = max(self._created, self.keys[key].created)
        self._dropped.append(key)
        self._terminating.discard(key)
        if packed := self._links.pop(key, None):
            self._dropped_links.append(Links.unpack(packed))

    def _note_value(self, name: bytes, key: Key, value: bytes) -> None:
        own_links, is_terminating = read_metadata(value)
        if own_links:
            self._links[name] = own_links.pack()
            if not is_terminating:
                self._gone.discard(own_links.uid)
        else:
            self._links.pop(name, None)
        if is_terminating and name not in self._terminating:
            links = (own_links,) if own_links else ()
            self._terminating.add(name)
            self.terminations.append(Termination(key.changed, name, key.created, links, self._note_gone(links)))

    def _note_gone(self, links: tuple[Links, ...]) -> tuple[bytes, ...]:
        """Remember these objects as gone, and return those of their owners that went before them."""
        causes = tuple(owner for object_links in links for owner in object_links.owners if owner in self._gone)
        self._gone.update(object_links.uid for object_links in links)
        return causes


class _PackedKeys(MutableMapping[bytes, Key]):
    """Keeps each `Key` as one integer, which takes less than half the memory."""

    def __init__(self) -> None:
        self._packed: dict[bytes, int] = {}

    def __getitem__(self, name: bytes) -> Key:
        packed = self._packed[name]
        return Key(packed & _WORD, packed >> 64 & _WORD, packed >> 128 & _WORD, packed >> 192)

    def __setitem__(self, name: bytes, key: Key) -> None:
        self._packed[name] = key.created | key.changed << 64 | key.version << 128 | key.lease << 192

    def __delitem__(self, name: bytes) -> None:
        del self._packed[name]

    def __contains__(self, name: object) -> bool:
        return name in self._packed

    def __iter__(self) -> Iterator[bytes]:
        return iter(self._packed)

    def __len__(self) -> int:
        return len(self._packed)
