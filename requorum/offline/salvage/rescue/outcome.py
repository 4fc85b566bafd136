"""Decide for each key what a rescue keeps and how certain that is, and write the result."""

from __future__ import annotations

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
from requorum.etcd.storage.protobuf import encode, encode_field
from requorum.offline.salvage.rescue.bolt_writer import write_database
from requorum.offline.salvage.rescue.cluster_state import ClusterState
from requorum.offline.salvage.rescue.history import History
from requorum.offline.salvage.rescue.keys import Version
from requorum.offline.salvage.rescue.records import DAMAGED, Ranges, Record, unpack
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
    def __init__(self, history: History, replay: Replay, state: ClusterState) -> None:
        self._history, self._keys, self._state = history, replay.keys, state
        self.revision = max(
            1, history.newest, replay.estimate.revision, *(one.revision for one in replay.keys.written.values())
        )
        self._keys.load(self.revision)
        known = Ranges([*history.covered, *replay.replayed])
        self.missing = tuple(known.gaps(2, self.revision))
        self._has_wal = bool(replay.replayed)
        self._last_missing = self.missing[-1][1] if self.missing else 0
        self._horizon = Ranges([*history.recorded, *replay.replayed]).last_absent(self.revision)
        self.from_pages = self.from_wal = self.estimated = self.new_leases = 0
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
        self._versions.sort(key=lambda one: (one[1].revision, one[0]))
        self.uncertain.sort(key=lambda one: one.key)

    def _add_record(self, record: Record, packed: bytes) -> None:
        tree = self._history.trees[record.file]
        if record.is_deletion:
            return
        if record.is_compacted:
            # Only the root says that nothing precedes the tree's first record, and a stale root would say so too.
            if record.revision <= self._last_missing or record.position < tree.first or tree.is_stale:
                self.uncertain.append(UncertainKey(record.key, 0, LOST_CHANGE))
            return
        if record.condition == DAMAGED:
            self._add_earlier(record.key)
            return
        reason = SUSPECT_VALUE if record.condition else AFTER_FORK if self._is_after_fork(record) else ""
        if self._history.current_at(record) < self._horizon:
            if record.is_loose and record.lease and self._state.is_revoked(record.lease, record.revision):
                self.uncertain.append(UncertainKey(record.key, 0, LOST_CHANGE))
                return
            reason = reason or (OUTSIDE_TREE if record.is_loose else BEFORE_GAP)
        if 0 < tree.revision < record.revision and not self._has_wal:  # etcd may have written to the tree since
            reason = reason or OUTSIDE_TREE
        self._records.append(packed)
        self.from_pages += self._keep(record.key, record, reason)

    def _is_after_fork(self, record: Record) -> bool:
        tree = self._history.trees[record.file]
        return bool(tree.fork) and record.revision >= tree.fork + tree.shift

    def _add_version(self, key: bytes, one: Version) -> None:
        if not one.version:
            if not one.is_sure or one.is_disputed:
                self.uncertain.append(UncertainKey(key, 0, DISPUTED if one.is_disputed else GUESSED))
        elif one.source is None:
            self._add_earlier(key)
        elif isinstance(one.source, Record) and one.source.is_compacted and one.source.revision == one.revision:
            self.uncertain.append(UncertainKey(key, 0, LOST_CHANGE))
        else:
            reason = GUESSED if not one.is_sure else BEFORE_GAP if one.highest < self._horizon else ""
            if isinstance(one.source, Record) and one.source.condition:
                reason = SUSPECT_VALUE
            self._versions.append((key, one))
            self.from_wal += self._keep(key, one, DISPUTED if one.is_disputed else reason)
            self.estimated += bool(one.max_error) or not one.is_counted

    def _add_earlier(self, key: bytes) -> None:
        earlier = self._keys.earlier.get(key)
        if earlier is None or earlier.is_deletion or earlier.is_compacted:
            self.uncertain.append(UncertainKey(key, 0, LOST_VALUE))
        else:
            self._records.append(earlier.pack())
            self._keep(key, earlier, OLDER_VALUE)

    def _keep(self, key: bytes, one: Record | Version, reason: str) -> bool:
        """Make sure that a key has its lease, and list it if there is a reason. Return whether it is certain."""
        if one.lease and not self._state.has_lease(one.lease, self._state.applied + 1):
            self._state.grant(one.lease, LEASE_SECONDS)
            self.new_leases += 1
        if reason:
            self.uncertain.append(UncertainKey(key, one.revision, reason))
        return not reason

    def write(self, index: int, path: Path) -> None:
        """Write a snapshot that includes the entries up to `index`. Raises OSError and DataError.

        It is marked as compacted, because a client must not watch a history that has gaps.
        """
        marks = dict.fromkeys((b"finishedCompactRev", b"scheduledCompactRev"), _name(self.revision, 0))
        meta = self._state.buckets[b"meta"] | marks | {b"consistent_index": index.to_bytes(8, "big")}
        small = self._state.buckets | {b"meta": meta, b"alarm": {}}
        with ExitStack() as stack:
            trees = self._history.trees.values()
            files = {one.file: stack.enter_context(one.database.path.open("rb")).fileno() for one in trees}
            total = len(self._records) + len(self._versions)
            task = stack.enter_context(progress.task("Write the rescued keys", total=total, unit="keys"))
            items = self._items(files, task)
            write_database(path, {b"key": items, **{name: sorted(small[name].items()) for name in sorted(small)}})

    def _items(self, files: dict[int, int], task: progress.Task) -> Iterator[tuple[bytes, bytes]]:
        stored = ((one.key, Version.of(one)) for one in map(unpack, self._records))
        revision = sub = 0
        for key, one in heapq.merge(stored, self._versions, key=lambda pair: pair[1].revision):
            if isinstance(one.source, Record):
                value = os.pread(files[one.source.file], one.source.size, one.source.offset)
            else:
                value = self._keys.read_value(one.source) if one.source else b""
            if zlib.crc32(value) != one.crc:
                raise DataError(f"the value of revision {one.revision} has changed since it was first read")
            revision, sub = one.revision, sub + 1 if one.revision == revision else 0
            record = encode(key, min(one.created, revision), revision, one.version, *filter(None, [value]))
            yield _name(revision, sub), record + encode_field(6, one.lease % (1 << 64)) if one.lease else record
            task.advance(1)
        if revision < self.revision:  # etcd's tools take the revision from the last record
            unused = next(key for number in count() if (key := b"\0%d" % number) not in self._keys.stored)
            yield _name(self.revision, 0) + b"t", encode(unused)


def _name(revision: int, sub: int) -> bytes:
    return struct.pack(">QcQ", revision, b"_", sub)
