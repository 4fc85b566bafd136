"""Find some keys of a source at a revision, in bounded memory."""

from __future__ import annotations

import hashlib
from collections.abc import Iterator
from itertools import chain

from requorum import progress
from requorum.backups.key_store import KeyIndex, KeyValue
from requorum.etcd.storage.backend import find_buckets, revision_of, user_key
from requorum.etcd.storage.bolt_pages import HEAD, newest_meta
from requorum.etcd.storage.bolt_reader import leaves
from requorum.etcd.storage.errors import DataError
from requorum.etcd.storage.protobuf import parse
from requorum.etcd.storage.wal_records import RecordingKeyspace
from requorum.etcd.storage.writer import read_releases
from requorum.etcd.versions import NEWEST_REHEARSED, OLDEST, capabilities, release_of, shown
from requorum.salvage.reading.source import Source, describe_writes

_Change = tuple[int, bytes, bytes, int]
"""The revision, the key, the record (empty for a deletion), and its offset in the database (0 if it has none)."""


class Selection:
    """One key, or all that begin with it. Raises DataError and OSError.

    Args:
        at: The revision, or 0 for the newest. The caller must compare it with `compacted` and `revision`.
        for_digests: Prepare for `digests` instead of `key_values`.
    """

    def __init__(self, source: Source, key: bytes, *, is_prefix: bool, at: int = 0, for_digests: bool = False) -> None:
        self.source, self._key, self._is_prefix = source, key, is_prefix
        self._store = RecordingKeyspace.of(source.image)
        self._last_change = (0, False)
        self._index = KeyIndex(self._list_rows(at, for_digests))
        self.revision, self.compacted = self._store.revision, self._store.compacted
        self.uncertain = sorted(one for one in source.uncertain.items() if self._is_selected(one[0]))

    def __len__(self) -> int:
        return len(self._index)

    @property
    def last_seen(self) -> int:
        """A readable revision at which one of the keys exists, as late as their last change allows; 0 if none does."""
        revision, is_deletion = self._last_change
        if is_deletion:
            return revision - 1 if revision > self.compacted else 0
        return revision and max(revision, self.compacted)

    def key_values(self) -> Iterator[KeyValue]:
        """Yield the keys in etcd's order."""
        image = self.source.image
        for _, _, place, size in self._index.between():
            yield KeyValue.of(image[place : place + size] if image and isinstance(place, int) else place)

    def digests(self) -> Iterator[tuple[bytes, bytes]]:
        """Yield the keys in etcd's order, each with a hash of its value."""
        return ((key, digest) for key, _, digest, _ in self._index.between())

    def _is_selected(self, key: bytes) -> bool:
        """No client sees the empty key, which a bump leaves."""
        return bool(key) and (key.startswith(self._key) if self._is_prefix else key == self._key)

    def _list_rows(self, at: int, for_digests: bool) -> Iterator[tuple[bytes, int, int | bytes, int]]:
        """Yield the rows of the index. Their place is a digest, an offset, or else the record itself."""
        changes = chain(self._read_database(), self._read_wal())
        for number, (revision, key, record, offset) in enumerate(changes):
            self._last_change = revision, not record
            if not 0 < at < revision:
                place = hashlib.sha256(parse(record).bytes(5)).digest() if for_digests else offset or record
                yield key, number, place, len(record) or -1

    def _read_database(self) -> Iterator[_Change]:
        if (image := self.source.image) is None:
            return
        meta = newest_meta(image[:HEAD])
        with progress.task("Find the keys", total=meta.pages * meta.page_size) as task:
            for leaf in leaves(image, meta, find_buckets(image, meta)[b"key"]):
                task.advance(len(leaf.data))
                start = 0
                for _, name, record in leaf.items() if self._key in leaf.data else ():
                    if self._is_selected(key := user_key(record)):
                        revision, is_deletion = revision_of(name)
                        start = leaf.data.find(record, start)
                        offset = leaf.id * meta.page_size + start if leaf.id and start >= 0 else 0
                        yield revision, key, b"" if is_deletion else record, offset

    def _read_wal(self) -> Iterator[_Change]:
        source, store = self.source, self._store
        if not source.entries:
            return
        try:
            release = max(release_of(source.version), read_releases(source.entries)[0])
            etcd = capabilities(f"{shown(release)}.99" if release >= OLDEST else NEWEST_REHEARSED)
            with progress.task("Apply the WAL", unit="writes") as task:
                for revision, key, record in store.replay(source.image, source.entries, etcd):
                    task.advance(1)
                    if self._is_selected(key):
                        yield revision, key, record, 0
        except DataError as error:
            if writes := describe_writes(source.entries.between(store.applied + 1, source.entries.last)):
                source.notes.append(
                    f"Left out: {writes} that the WAL has committed after revision {store.revision}. "
                    f"They cannot be applied without etcd: {error}."
                )
