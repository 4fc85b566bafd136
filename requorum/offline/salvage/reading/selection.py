"""Find some keys of a source at a revision, in bounded memory."""

from collections.abc import Iterator
from itertools import chain, islice

from requorum.common import progress
from requorum.etcd.storage.backend import find_buckets, revision_of, user_key
from requorum.etcd.storage.bolt_pages import HEAD, newest_meta
from requorum.etcd.storage.bolt_reader import leaves
from requorum.etcd.storage.mvcc import KeyRange
from requorum.offline.backups.key_store import KeyIndex, KeyValue
from requorum.offline.salvage.reading.source import Source
from requorum.offline.salvage.reading.wal_changes import Change, WalChanges


class Selection:
    """The keys of a source that are in a range. Raises DataError and OSError.

    Args:
        at: The revision, or 0 for the newest committed one. The keys are valid only if `has_revision` holds for it.
    """

    def __init__(self, source: Source, keys: KeyRange, at: int = 0) -> None:
        self.source = source
        self.keys = keys
        self.wal = WalChanges(source, keys, at)
        self.last_seen = 0
        """A revision after the last write of any of the keys, and before the deletions that follow it; 0 if there is none."""
        self._index = KeyIndex(self._list_rows(at))
        self.revision = max(at, self.wal.committed_revision)
        """The revision for the header of a response."""

    def __len__(self) -> int:
        return len(self._index)

    def has_revision(self, revision: int) -> bool:
        return self.wal.first_revision <= revision <= self.wal.last_revision

    def key_values(self, limit: int | None = None) -> Iterator[KeyValue]:
        """Yield the keys in etcd's order."""
        image = self.source.image
        for _, _, place, size in islice(self._index.between(), limit):
            yield KeyValue.of(image[place : place + size] if image and isinstance(place, int) else place)

    def _list_rows(self, at: int) -> Iterator[tuple[bytes, int, int | bytes, int]]:
        """Yield the rows of the index. Their place is an offset, or else the record itself."""
        is_deleting = False
        for number, change in enumerate(chain(self._read_database(), self.wal)):
            if change.record:
                self.last_seen = max(change.revision, self.wal.first_revision)
                is_deleting = False
            elif change.revision <= self.wal.first_revision:
                self.last_seen = 0
            elif not is_deleting:  # Kubernetes deletes the objects of a namespace one by one.
                self.last_seen = change.revision - 1
                is_deleting = True
            if not 0 < at < change.revision:
                yield change.key, number, change.offset or change.record, len(change.record) or -1

    def _read_database(self) -> Iterator[Change]:
        if (image := self.source.image) is None:
            return
        meta = newest_meta(image[:HEAD])
        shared_start = _shared_start(self.keys)
        with progress.task("Find the keys", total=meta.pages * meta.page_size) as task:
            for leaf in leaves(image, meta, find_buckets(image, meta)[b"key"]):
                task.advance(len(leaf.data))
                start = 0
                for _, name, record in leaf.items() if shared_start in leaf.data else ():
                    if (key := user_key(record)) in self.keys:
                        revision, is_deletion = revision_of(name)
                        start = leaf.data.find(record, start)
                        offset = leaf.id * meta.page_size + start if leaf.id and start >= 0 else 0
                        yield Change(revision, key, b"" if is_deletion else record, offset)


def _shared_start(keys: KeyRange) -> bytes:
    """Return bytes with which every key of a range begins."""
    if keys.end == b"\0":
        return b""
    shared = keys.key
    while keys.end and not keys.end.startswith(shared):
        shared = shared[:-1]
    return shared
