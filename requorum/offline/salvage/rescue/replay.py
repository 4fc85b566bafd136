"""Apply the WAL to keys of which only some are known.

A plain replay would go wrong at the first transaction that compares a lost key. Here a record decides what an entry did,
the known keys decide otherwise, and the rest is guessed. Invariant: whatever depends on a guess is marked as such.

Two things can be guesses. One is what an entry did: the versions that it may have changed then have `is_sure` unset.
The other is which revision it made, for which `Estimate` keeps the bounds.
"""

from __future__ import annotations

import zlib
from collections.abc import Iterator
from dataclasses import replace
from itertools import islice

from requorum.common import progress
from requorum.etcd.storage.ancestry import is_bumped
from requorum.etcd.storage.mvcc import VALUE, Key, KeyRange, as_replayed, evaluate
from requorum.etcd.storage.requests import Compare, Delete, Operation, Put, Range, Revoke, Txn, read_request
from requorum.etcd.storage.wal.log import Entry
from requorum.etcd.storage.wal.stretch import Stretch
from requorum.etcd.versions import Capabilities
from requorum.offline.salvage.rescue.anchors import Outline, puts_of
from requorum.offline.salvage.rescue.cluster_state import ClusterState
from requorum.offline.salvage.rescue.estimate import Estimate
from requorum.offline.salvage.rescue.history import History
from requorum.offline.salvage.rescue.keys import Keys, Version
from requorum.offline.salvage.rescue.records import Ranges, Record

_MOD_REVISION, _EQUAL = 2, 0
_MAX_OUTCOMES = 64


class Replay:
    """Brings `keys` and `state` up to the end of the WAL."""

    def __init__(self, history: History, state: ClusterState, etcd: Capabilities) -> None:
        self._history, self._state, self._etcd = history, state, etcd
        self.keys = Keys(history)
        self.estimate = Estimate()
        self.replayed: list[tuple[int, int]] = []
        """The ranges of revisions that the WAL has."""
        self.has_contradiction = False
        self._unsettled: set[bytes] = set()
        """The keys whose changes from the WAL have not been compared with the pages yet."""

        # About the stretch that is being applied
        self._stretch = Stretch()
        self._start = 0
        """The revision up to which the records were loaded before its first entry."""
        self._horizon = 0
        """The last revision before it of which a change may be unknown."""
        self._has_holes = False
        """Records from before it are missing, other than those that a compaction has removed."""

        # About the entry that is being applied
        self._is_sure = True
        """Its outcome depends on no guess."""
        self._is_blind = False
        """Its outcome is guessed without any record to go by."""
        self._compared: dict[bytes, int] = {}
        """The revisions that its comparisons are taken to have found."""

    def run(self, outline: Outline, anchors: dict[int, int], known: dict[int, int]) -> None:
        """Apply a stretch. `known` has the revisions before some entries that are not anchors."""
        stretch, estimate = outline.stretch, self.estimate
        points = known | {index: revision - 1 for index, revision in anchors.items()}
        first, first_point = self._begin(outline, points), min(points, default=0)
        with progress.task("Apply the WAL", total=len(stretch), unit="entries") as task:
            for entry in stretch:
                task.advance(1)
                if entry.index in points:
                    self._synchronize(points[entry.index], is_anchor=entry.index in anchors)
                before = estimate.revision
                if not entry.type:
                    self._apply(entry, is_anchor=entry.index in anchors)
                if entry.index < first_point and estimate.revision > before and self._is_sure:
                    first -= 1  # The stretch has one more of the revisions before its first known one.
        if stretch.last + 1 in points:
            self._synchronize(points[stretch.last + 1], is_anchor=False)
        self.keys.load(estimate.revision)
        self._settle()
        self.replayed.append((first + 1, estimate.revision))

    def _begin(self, outline: Outline, points: dict[int, int]) -> int:
        """Estimate where a stretch begins, and return the revision after which it is taken to have every change.

        `points` has the revision before some of its entries, by index.
        """
        history, self._stretch = self._history, outline.stretch
        if points:
            self._start, writes = points[min(points)], outline.count_writes(0, min(points))
            self.estimate.start(max(1, self._start - writes), writes)
        else:  # it begins somewhere after the last record
            self._start = max(self.estimate.revision, history.newest) + 1
            self.estimate.start(self._start, outline.stretch.first)
        self.keys.load(self._start)
        first = self._start if self.estimate.max_error else self.estimate.revision
        self._horizon = Ranges([*history.recorded, *self.replayed]).last_absent(first)
        self._has_holes = Ranges([*history.covered, *self.replayed]).last_absent(first) > 1
        return first

    def _synchronize(self, revision: int, *, is_anchor: bool) -> None:
        estimate = self.estimate
        if not estimate.lowest <= revision <= estimate.highest and not is_bumped(revision, estimate.revision):
            self.has_contradiction = True
            if not is_anchor and revision < estimate.revision:  # the tree's last leaf is stale
                return
        estimate.replace_with(revision)
        self.keys.load(revision)
        if revision >= self._history.compacted:
            self._settle()

    def _settle(self) -> None:
        """Drop the changes from the WAL that the pages have too, and the guesses that they disprove."""
        for key in self._unsettled & self.keys.written.keys():
            self._settle_key(key)
        self._unsettled = set()

    def _settle_key(self, key: bytes) -> None:
        history, written = self._history, self.keys.written
        new, record = written[key], self.keys.record_of(key)
        latest = min(self.estimate.highest, max(new.doubted_at, new.highest))  # when the WAL may last have changed it
        is_current = record is not None and history.current_at(record) >= history.recorded.last_absent(latest)
        is_covered = history.covered.last_absent(latest) < max(2, new.lowest)
        is_sure = new.is_sure or is_current
        if record is None or record.is_deletion or record.is_compacted:
            is_disproved = is_covered and bool(new.version or not new.is_sure)
        elif new.version and record.revision >= new.lowest and (record.condition or record.crc == new.crc):
            # The record is that of this write. The WAL's value is kept if the record's may be damaged or outdated.
            if is_sure and not record.condition:
                del written[key]
            else:
                stored = Version.of(record)
                written[key] = replace(stored, source=new.source, crc=new.crc, lease=new.lease, is_sure=is_sure)
            return
        else:
            is_disproved = is_current
            is_superseded = new.highest < record.revision
            if not is_sure and (is_superseded or (new.version and is_covered)):
                written[key] = Version.of(record, is_sure=False)
        if is_disproved and new.is_sure:
            self.has_contradiction = new.is_disputed = True
        elif is_disproved:
            del written[key]

    def _look_up(self, key: bytes) -> Version:
        if (found := self.keys.written.get(key)) is not None:
            return found
        is_past_compaction = self.estimate.lowest >= self._history.compacted
        record = self.keys.record_of(key)
        if record and self.estimate.max_error and self.estimate.lowest < record.revision <= self._start:
            return Version.of(record, is_sure=False)  # a later entry may have made that record
        if record is None or (is_past_compaction and (record.is_compacted or record.is_deletion)):
            return Version(is_sure=self._knows_all_keys or bool(record and record.revision >= self._horizon))
        return Version.of(record, is_sure=self._history.current_at(record) >= self._horizon)

    @property
    def _knows_all_keys(self) -> bool:
        lowest = self.estimate.lowest
        if lowest < self._start:
            return False
        return self._horizon <= 1 or (not self._has_holes and lowest >= self._history.compacted)

    def _keys_of(self, lease: int) -> list[bytes]:
        return sorted(key for key in self.keys.leased.get(lease, ()) if self._look_up(key).lease == lease)

    def _apply(self, entry: Entry, *, is_anchor: bool) -> None:
        request = read_request(entry.data)
        is_admitted = self._state.admit(entry, request, self._keys_of)
        if not isinstance(request, Put | Delete | Txn | Revoke) or (is_admitted is False and not is_anchor):
            return
        self._is_sure, self._is_blind, self._compared = bool(is_admitted), False, {}
        # The records of the next revision can only be found while the present one is known.
        records = [] if self.estimate.max_error else self._history.at(self.estimate.revision + 1)
        if isinstance(request, Revoke):
            chosen, outcomes = self._revoke(request.lease, records)
        else:
            chosen, outcomes = self._predict(request, entry.index), _outcomes(request)
        makes_revision, is_revision_sure = self._makes_revision(chosen, is_open=isinstance(request, Revoke))
        is_revision_sure &= self._is_sure
        if records and (is_anchor or makes_revision or not is_revision_sure):
            fitting = next((one for one in [chosen, *outcomes] if _explains(one, records)), None)
            if fitting is not None:
                chosen, makes_revision = fitting, True
            elif is_revision_sure:
                self.has_contradiction, records = True, []
            else:  # the next revision belongs to a later entry
                chosen, makes_revision = chosen if self._is_sure else [], False
            is_revision_sure = self._is_sure = True
        if is_anchor:
            self._state.note_accepted(entry)
        self.estimate.advance(makes_revision, is_sure=is_revision_sure, is_blind=self._is_blind)
        if not self._is_sure:
            self._doubt([one for some in outcomes for one in some])
        numbers = {id(put): number for number, put in enumerate(puts_of(request))}
        for one in chosen:
            if isinstance(one, Put):
                self._put(one, entry.index, numbers[id(one)])
            elif isinstance(one, Delete):
                self._delete(one, by_lease=isinstance(request, Revoke))
        if makes_revision and records:
            self._adopt(records)

    def _revoke(self, lease: int, records: list[Record]) -> tuple[list[Operation], list[list[Operation]]]:
        """End a lease. Return the deletions of its known keys, and as another outcome also those of unknown ones."""
        unknown = [one.key for one in records if one.is_deletion and not self._look_up(one.key).is_sure]
        chosen: list[Operation] = [Delete(key, b"") for key in self._keys_of(lease)]
        self._state.revoke(lease)
        if self.estimate.lowest >= self._start:
            self.keys.leased.pop(lease, None)
        return chosen, [[*chosen, *(Delete(key, b"") for key in unknown)]]

    def _predict(self, request: Put | Delete | Txn, index: int) -> list[Operation]:
        """Return the operations that a request most likely ran; none if one of them fails it."""
        chosen = list(self._choose(as_replayed(request, self._etcd) if isinstance(request, Txn) else request))
        return chosen if all(self._is_valid(one, index) for one in chosen) else []

    def _adopt(self, records: list[Record]) -> None:
        """Prefer the records of this revision to the entry, except for a value that may be damaged."""
        self.keys.load(self.estimate.revision)
        for record in records:
            new = self.keys.written.pop(record.key, None)
            if new and new.source and new.is_sure and (record.condition or record.is_compacted):
                new.created, new.version, new.is_counted = record.created, record.version, True
                self.keys.written[record.key] = new
            if not record.is_compacted:
                self._unsettled.discard(record.key)

    def _choose(self, operation: Operation) -> Iterator[Operation]:
        if isinstance(operation, Txn):
            for one in operation.success if all(map(self._is_satisfied, operation.compares)) else operation.failure:
                yield from self._choose(one)
        else:
            yield operation

    def _is_satisfied(self, compare: Compare) -> bool:
        found = [self._look_up(key) for key in self.keys.between(compare.key, compare.end)]
        if compare.end:
            self._is_sure &= self._knows_all_keys and all(one.is_sure for one in found)
            found = [one for one in found if one.version] or [Version()]
        elif (compare.target, compare.result) == (_MOD_REVISION, _EQUAL) and compare.number > 0:
            return self._has_revision(compare.key, found[0], compare.number)
        return all(self._compare(compare, one) for one in found)

    def _compare(self, compare: Compare, found: Version) -> bool:
        needs_value, is_exact = compare.target == VALUE, found.is_counted and not found.max_error
        is_known = found.is_sure and (
            not found.version or (found.source is not None if needs_value else is_exact or not compare.number)
        )
        self._is_sure &= is_known
        self._is_blind |= not is_known and (needs_value or bool(compare.number or found.version) or self._has_holes)
        has_record = found.version and isinstance(found.source, Record) and not found.source.is_compacted
        if not (is_known or has_record) and compare.result == _EQUAL and (needs_value or compare.number):
            return True  # a client compares with what it has just read
        if not found.version:
            return not needs_value and evaluate(compare, Key(0, 0, 0, 0), b"")
        if not is_known and isinstance(found.source, Record) and found.source.is_compacted:
            return compare.result == _EQUAL
        value = self.keys.read_value(found.source) if needs_value and found.source else b""
        return evaluate(compare, Key(found.created, found.revision, found.version, found.lease), value)

    def _has_revision(self, key: bytes, found: Version, revision: int) -> bool:
        """Decide the comparison that guards Kubernetes' writes. A client has seen the key at that revision."""
        if found.is_sure and not (found.version and found.max_error):
            return bool(found.version) and found.revision in (revision, revision + self._state.tree.shift)
        if revision <= found.after or revision > self.estimate.highest or self._excludes(key, revision):
            return False
        self._is_sure = False
        error = revision - found.revision
        if found.version and abs(error) <= found.likely_error:  # The client has seen this version.
            self.estimate.correct(found, revision)
        else:  # The comparison failed, unless the client has seen a write that is unknown here.
            is_stored = isinstance(found.source, Record) and found.source.revision == found.revision
            is_unseen = error > 0 if is_stored else bool(found.likely_error) or error > found.max_error
            if not error or found.is_sure or not is_unseen:
                return False
            self._is_blind = True
        self._compared[key] = revision
        return True

    def _excludes(self, key: bytes, revision: int) -> bool:
        """Return whether the pages show that a revision did not change a key."""
        is_recorded = revision in self._history.recorded and not self._state.tree.fork
        return is_recorded and all(one.key != key for one in self._history.at(revision))

    def _is_valid(self, operation: Operation, index: int) -> bool:
        if isinstance(operation, Range) and operation.revision > 0:
            self._is_sure = False  # it fails the transaction if that revision was compacted at the time
            return operation.revision <= self.estimate.revision
        if not isinstance(operation, Put):
            return True
        if operation.keeps_value or operation.keeps_lease:
            old = self._look_up(operation.key)
            self._is_sure &= old.is_sure
            if old.is_sure and not old.version:
                return False
        has_lease = not operation.lease or self._state.has_lease(operation.lease, index)
        self._is_sure &= has_lease is not None
        return has_lease is not False

    def _makes_revision(self, operations: list[Operation], *, is_open: bool) -> tuple[bool, bool]:
        """Return whether operations change a key, and whether that is certain. `is_open` allows for unknown keys."""
        if any(isinstance(one, Put) for one in operations):
            return True, True
        deletes = [one for one in operations if isinstance(one, Delete)]
        found = [self._look_up(key) for one in deletes for key in self.keys.between(one.key, one.end)]
        if any(one.version and one.is_sure for one in found):
            return True, True
        may_have_more = (is_open or any(one.end for one in deletes)) and not self._knows_all_keys
        is_sure = all(one.is_sure for one in found) and not may_have_more
        self._is_blind |= not is_sure and not any(one.version for one in found)
        return not is_sure, is_sure

    def _doubt(self, operations: list[Operation]) -> None:
        """Mark the keys that an entry may or may not have changed."""
        for one in operations:
            if not isinstance(one, Put | Delete):
                continue
            for key in [one.key] if isinstance(one, Put) else self.keys.between(one.key, one.end):
                old = self._look_up(key)
                if old.version or isinstance(one, Put):
                    self.keys.write(key, replace(old, is_sure=False, doubted_at=self.estimate.highest))
                    self._unsettled.add(key)

    def _put(self, put: Put, index: int, number: int) -> None:
        old = self._look_up(put.key)
        new = self._write(put.key, old)
        new.created, new.version = old.created if old.version else self.estimate.revision, old.version + 1
        new.lease = old.lease if put.keeps_lease else put.lease
        new.crc = old.crc if put.keeps_value else zlib.crc32(put.value)
        new.source = old.source if put.keeps_value else (self._stretch, index, number)
        new.is_counted = old.is_sure and (old.is_counted if old.version else not self.estimate.max_error)
        new.is_sure &= old.is_sure or not (put.keeps_value or put.keeps_lease)
        self.keys.write(put.key, new)

    def _delete(self, delete: Delete, *, by_lease: bool) -> None:
        for key in self.keys.between(delete.key, delete.end):
            old = self._look_up(key)
            if old.version or not old.is_sure:
                self.keys.write(key, new := self._write(key, old))
                new.is_sure &= old.is_sure or not by_lease

    def _write(self, key: bytes, old: Version) -> Version:
        after = max(old.after, old.lowest) if self._is_sure else old.after
        new = Version(is_sure=self._is_sure, after=max(after, self._compared.get(key, 0)))
        self.estimate.stamp(new)
        self._unsettled.add(key)
        return new


def _outcomes(operation: Operation) -> list[list[Operation]]:
    """Return the operations that run for each way in which the comparisons can turn out."""
    if not isinstance(operation, Txn):
        return [[operation]]
    found: list[list[Operation]] = []
    for branch in (operation.success, operation.failure):
        ways: list[list[Operation]] = [[]]
        for endings in map(_outcomes, branch):
            ways = list(islice((way + ending for way in ways for ending in endings), _MAX_OUTCOMES))
        found += ways
    return found


def _explains(operations: list[Operation], records: list[Record]) -> bool:
    """Return whether these operations can have written these records."""
    puts = {one.key: one for one in operations if isinstance(one, Put)}
    deleted = {one.key for one in operations if isinstance(one, Delete)}
    ranges = [KeyRange(one.key, one.end) for one in operations if isinstance(one, Delete) and one.end]

    def is_written(record: Record) -> bool:
        if record.is_deletion:
            return record.key in deleted or any(record.key in one for one in ranges)
        put = puts.get(record.key)
        if put is None or put.keeps_value:
            return put is not None
        return len(put.value) == record.size if record.condition else zlib.crc32(put.value) == record.crc

    return all(map(is_written, records))
