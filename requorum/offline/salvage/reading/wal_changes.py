"""Apply the WAL entries of a source, and say which writes to the requested keys are left out."""

from collections.abc import Iterator
from contextlib import suppress
from typing import NamedTuple

from requorum.common import progress
from requorum.etcd.storage.errors import DataError
from requorum.etcd.storage.mvcc import KeyRange
from requorum.etcd.storage.protobuf import encode
from requorum.etcd.storage.requests import Delete, Put, Revoke, possible_writes, read_request, read_requests
from requorum.etcd.storage.wal.stretch import Stretch
from requorum.etcd.storage.wal_records import RecordingKeyspace
from requorum.etcd.storage.writer import read_releases
from requorum.etcd.versions import NEWEST_REHEARSED, OLDEST, capabilities, release_of, shown
from requorum.offline.salvage.reading.source import Source, describe_writes


class Change(NamedTuple):
    revision: int
    key: bytes
    record: bytes
    """Empty for a deletion."""
    offset: int = 0
    """Where the record is in the database; 0 if it is not there."""


class WalChanges:
    """What a source's WAL does to some keys. Iterate it once; the attributes are complete afterwards.

    Args:
        at: The requested revision. Writes that are not known to be committed are included only up to it.
    """

    def __init__(self, source: Source, keys: KeyRange, at: int = 0) -> None:
        self._source = source
        self._keys = keys
        self._at = at
        self._store = RecordingKeyspace.of(source.image)
        self.first_revision = max(1, self._store.compacted)
        """A compaction in the WAL does not raise it, because the database still has the records."""
        self.committed_revision = self._store.revision
        self.last_revision = self._store.revision
        self.uncommitted: dict[bytes, int] = {}
        """The keys with a write that may not be committed and is left out, each with the revision of the last one."""
        self.unapplied: set[bytes] = set()
        """The keys that a write may change whose effect cannot be predicted. A range is given by its first key."""

    def __iter__(self) -> Iterator[Change]:
        source = self._source
        if not source.entries:
            return
        if source.has_only_wal:
            yield from self._guess()
            return
        try:
            yield from self._replay()
        except DataError as error:
            rest = source.entries.between(self._store.applied + 1, source.entries.last)
            if writes := describe_writes(rest.between(0, source.commit)):
                source.notes.append(
                    f"Left out: {writes} that the WAL has committed after revision {self.last_revision}. "
                    f"They cannot be applied without etcd: {error}."
                )
            self._note_unapplied(rest)

        if self.committed_revision < self._at <= self.last_revision:
            source.notes.append(
                f"The cluster may or may not have committed the writes after revision {self.committed_revision}."
            )
        elif writes := describe_writes(source.entries.between(source.commit + 1, source.entries.last)):
            source.notes.append(f"Left out: {writes} in the WAL that the cluster may or may not have committed.")

    def _replay(self) -> Iterator[Change]:
        source = self._source
        release = max(release_of(source.version), read_releases(source.entries)[0])
        etcd = capabilities(f"{shown(release)}.99" if release >= OLDEST else NEWEST_REHEARSED)
        with progress.task("Apply the WAL", unit="writes") as task:
            for revision, key, record in self._store.replay(source.image, source.entries, etcd):
                task.advance(1)
                self.last_revision = revision
                if self._store.applied < source.commit:
                    self.committed_revision = revision
                if key not in self._keys:
                    continue
                if revision <= max(self.committed_revision, self._at):
                    yield Change(revision, key, record)
                else:
                    self.uncommitted[key] = revision

    def _guess(self) -> Iterator[Change]:
        """Yield every change that the entries can make. Without a database, no condition can be evaluated."""
        leases: dict[bytes, int] = {}
        for request in read_requests(self._source.entries):
            for write in possible_writes(request):
                if isinstance(write, Put):
                    if write.key in self._keys and not write.keeps_value:
                        leases[write.key] = write.lease
                        yield Change(0, write.key, encode(write.key, 0, 0, 0, write.value))
                    continue
                if isinstance(request, Revoke):
                    deleted = [key for key, lease in leases.items() if lease == request.lease]
                elif write.end:
                    deleted = [key for key in leases if key in KeyRange(write.key, write.end)]
                else:
                    deleted = [write.key] if write.key in leases else []
                for key in deleted:
                    del leases[key]
                    yield Change(0, key, b"")

    def _note_unapplied(self, entries: Stretch) -> None:
        for entry in entries:
            with suppress(DataError):  # The note about these entries gives that reason.
                for write in () if entry.type else possible_writes(read_request(entry.data)):
                    if write.key in self._keys:
                        self.unapplied.add(write.key)
                    elif isinstance(write, Delete) and self._keys.key in KeyRange(write.key, write.end):
                        self.unapplied.add(self._keys.key)
