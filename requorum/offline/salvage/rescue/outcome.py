"""Decide for each key what a rescue keeps and how certain that is, and write the result."""

import heapq
import os
import struct
import zlib
from collections.abc import Iterator
from contextlib import ExitStack
from itertools import count
from pathlib import Path

from requorum.common import progress
from requorum.etcd.storage.errors import DataError
from requorum.etcd.storage.protobuf import encode, encode_key_value
from requorum.offline.salvage.rescue.bolt_writer import write_database
from requorum.offline.salvage.rescue.cluster_state import ClusterState
from requorum.offline.salvage.rescue.history import History
from requorum.offline.salvage.rescue.keys import Version
from requorum.offline.salvage.rescue.records import DAMAGED, FIRST_REVISION, SOUND, Ranges, Record, unpack
from requorum.offline.salvage.rescue.replay import Replay
from requorum.offline.salvage.rescue.result import UncertainKey

LEASE_SECONDS = 3600
"""The TTL of a lease that is lost, but still has keys."""

OUTSIDE_TREE = "found outside the readable tree; it may have been changed or deleted later"
BEFORE_GAP = "intact, but a missing revision may have changed or deleted it"
SUSPECT_VALUE = "its value is on a page that may be stale or zeroed"
OLDER_VALUE = "its last value is damaged, so it has an earlier one"
GUESSED = "the outcome of a request in the WAL is unknown"
DISPUTED = "the WAL and the pages disagree; the WAL was followed"
AFTER_FORK = "written after etcd had lost keys"
LOST_VALUE = "missing: its value is damaged"
LOST_CHANGE = "missing: it was deleted, or its last value is lost"


class Outcome:
    """The keys of the result, and those that the operator must be told about."""

    def __init__(self, history: History, replay: Replay, state: ClusterState) -> None:
        self._history = history
        self._keys = replay.keys
        self._state = state
        written = (version.revision for version in replay.keys.written.values())
        self.revision = max(1, history.newest, replay.estimate.revision, *written)
        self._keys.load(self.revision)
        known = Ranges([*history.covered, *replay.replayed])
        self.missing = tuple(known.gaps(FIRST_REVISION, self.revision))
        self._has_wal = bool(replay.replayed)
        self._last_missing = self.missing[-1][1] if self.missing else 0
        self._horizon = Ranges([*history.recorded, *replay.replayed]).last_absent(self.revision)
        """The last revision of which a change may be unknown. It may have changed any older key."""
        self.from_pages = 0
        self.from_wal = 0
        self.estimated = 0
        self.new_leases = 0
        self.uncertain: list[UncertainKey] = []
        self._records: list[bytes] = []
        self._versions: list[tuple[bytes, Version]] = []
        with progress.task("Choose the keys", total=len(self._keys.stored), unit="keys") as task:
            for key, packed in self._keys.stored.items():
                task.advance(1)
                if key in self._keys.written:
                    self._add_version(key, self._keys.written[key])
                elif packed:
                    self._add_record(unpack(packed), packed)
        self._records.sort()
        self._versions.sort(key=lambda pair: (pair[1].revision, pair[0]))
        self.uncertain.sort(key=lambda uncertain: uncertain.key)

    def _add_record(self, record: Record, packed: bytes) -> None:
        """Decide on a key whose last known change is this record."""
        if record.is_deletion:
            return
        if record.is_compacted:
            # A later change replaced it. Unless that change is lost, it was a deletion, which a compaction removes too.
            if self._may_have_lost_change(record):
                self._list_absent(record.key, LOST_CHANGE)
            return
        if record.condition == DAMAGED:
            self._add_earlier(record.key)
            return
        may_be_outdated = self._history.current_at(record) < self._horizon
        if may_be_outdated and record.is_loose and self._has_ended_lease(record):
            # The key has ended with its lease, or was changed before that. Keeping it would revive both.
            self._list_absent(record.key, LOST_CHANGE)
            return
        reason = self._find_doubt_about_record(record, may_be_outdated)
        self._records.append(packed)
        self._keep(record.key, record, reason)
        if not reason:
            self.from_pages += 1

    def _may_have_lost_change(self, record: Record) -> bool:
        """Return whether the key of a record that seems to be compacted may still have existed."""
        if record.revision <= self._last_missing:
            return True  # Its next value may be among the missing revisions.
        tree = self._history.trees[record.file]
        if record.position < tree.first:
            return True  # Only the root says that nothing precedes the first record, and a stale root would say so too.
        # In a file that mixes pages of different transactions, an old page may hide the later change.
        return tree.is_stale

    def _has_ended_lease(self, record: Record) -> bool:
        return bool(record.lease) and self._state.is_revoked(record.lease, record.revision)

    def _find_doubt_about_record(self, record: Record, may_be_outdated: bool) -> str:
        """Return the main reason why a record may not be the true state of its key; empty if it is certain."""
        tree = self._history.trees[record.file]
        if record.condition != SOUND:
            return SUSPECT_VALUE
        if tree.fork and record.revision >= tree.fork + tree.shift:
            return AFTER_FORK
        if may_be_outdated:
            return OUTSIDE_TREE if record.is_loose else BEFORE_GAP
        if 0 < tree.revision < record.revision and not self._has_wal:
            # The tree has fallen back behind this record. Only the WAL could show whether etcd has written to it since.
            return OUTSIDE_TREE
        return ""

    def _add_version(self, key: bytes, version: Version) -> None:
        """Decide on a key whose last known change comes from the WAL."""
        if not version.version:  # The key was deleted.
            if version.is_disputed:
                self._list_absent(key, DISPUTED)
            elif not version.is_sure:
                self._list_absent(key, GUESSED)
            return
        source = version.source
        if source is None:  # The key exists, but its value is lost.
            self._add_earlier(key)
            return
        if isinstance(source, Record) and source.is_compacted and source.revision == version.revision:
            # An entry has only cast doubt on this record, which is known to be outdated. It must not return for that.
            self._list_absent(key, LOST_CHANGE)
            return
        reason = self._find_doubt_about_version(version)
        self._versions.append((key, version))
        self._keep(key, version, reason)
        if not reason:
            self.from_wal += 1
        # Its revision, or the number of the key's changes, is not known exactly.
        if version.max_error or not version.is_counted:
            self.estimated += 1

    def _find_doubt_about_version(self, version: Version) -> str:
        """Return the main reason why a version may not be the true state of its key; empty if it is certain."""
        if version.is_disputed:
            return DISPUTED
        if isinstance(version.source, Record) and version.source.condition != SOUND:
            return SUSPECT_VALUE
        if not version.is_sure:
            return GUESSED
        if version.highest < self._horizon:
            return BEFORE_GAP
        return ""

    def _add_earlier(self, key: bytes) -> None:
        """Give a key whose last value is damaged the value before that, if the database still had it."""
        earlier = self._keys.earlier.get(key)
        # A deletion has no value. A compacted record is a leftover, and other values may have followed it.
        if earlier is None or earlier.is_deletion or earlier.is_compacted:
            self._list_absent(key, LOST_VALUE)
        else:
            self._records.append(earlier.pack())
            self._keep(key, earlier, OLDER_VALUE)

    def _list_absent(self, key: bytes, reason: str) -> None:
        self.uncertain.append(UncertainKey(key, 0, reason))

    def _keep(self, key: bytes, kept: Record | Version, reason: str) -> None:
        """Make sure that a key has its lease, and list it as uncertain if there is a reason."""
        if kept.lease and not self._state.has_lease(kept.lease):
            # Without its lease, the key would never expire.
            self._state.grant(kept.lease, LEASE_SECONDS)
            self.new_leases += 1
        if reason:
            self.uncertain.append(UncertainKey(key, kept.revision, reason))

    def write(self, index: int, path: Path) -> None:
        """Write a snapshot that includes the entries up to `index`. Raises OSError and DataError.

        It is marked as compacted, because a client must not watch a history that has gaps.
        """
        marks = dict.fromkeys((b"finishedCompactRev", b"scheduledCompactRev"), _name(self.revision, 0))
        meta = self._state.buckets[b"meta"] | marks | {b"consistent_index": index.to_bytes(8, "big")}
        # A restore keeps alarms, so the restored cluster would refuse writes.
        small = self._state.buckets | {b"meta": meta, b"alarm": {}}
        with ExitStack() as stack:
            trees = self._history.trees.values()
            files = {tree.file: stack.enter_context(tree.database.path.open("rb")).fileno() for tree in trees}
            total = len(self._records) + len(self._versions)
            task = stack.enter_context(progress.task("Write the rescued keys", total=total, unit="keys"))
            items = self._items(files, task)
            write_database(path, {b"key": items, **{name: sorted(small[name].items()) for name in sorted(small)}})

    def _items(self, files: dict[int, int], task: progress.Task) -> Iterator[tuple[bytes, bytes]]:
        """Yield the items of the new `key` bucket in order. `files` has the descriptor of each database."""
        stored = ((record.key, Version.of(record)) for record in map(unpack, self._records))
        revision = 0
        sub = 0
        for key, version in heapq.merge(stored, self._versions, key=lambda pair: pair[1].revision):
            source = version.source
            if isinstance(source, Record):
                value = os.pread(files[source.file], source.size, source.offset)
            else:
                value = self._keys.read_value(source) if source else b""
            if zlib.crc32(value) != version.crc:
                raise DataError(f"the value of revision {version.revision} has changed since it was first read")
            sub = sub + 1 if version.revision == revision else 0
            revision = version.revision
            # A corrected estimate can have moved the revision to before the key's creation.
            created = min(version.created, revision)
            yield _name(revision, sub), encode_key_value(key, created, revision, version.version, value, version.lease)
            task.advance(1)
        if revision < self.revision:
            # etcd's tools take the revision from the last record. The deletion of an unused key sets it harmlessly.
            candidates = (b"\0%d" % number for number in count())
            unused = next(key for key in candidates if key not in self._keys.stored)
            yield _name(self.revision, 0) + b"t", encode(unused)


def _name(revision: int, sub: int) -> bytes:
    return struct.pack(">QcQ", revision, b"_", sub)
