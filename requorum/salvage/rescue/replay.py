"""Apply the WAL to keys of which only some are known.

A plain replay would go wrong at the first transaction that compares a lost key. Here a record decides what an entry did,
the known keys decide otherwise, and the rest is guessed. Invariant: whatever depends on a guess is marked as such.
"""

from __future__ import annotations

import zlib
from collections.abc import Iterator
from dataclasses import replace
from itertools import islice

from requorum import progress
from requorum.etcd.storage.ancestry import is_bumped
from requorum.etcd.storage.mvcc import VALUE, Key, KeyRange, as_replayed, evaluate
from requorum.etcd.storage.requests import Compare, Delete, Operation, Put, Range, Revoke, Txn, read_request
from requorum.etcd.storage.wal.log import Entry
from requorum.etcd.storage.wal.stretch import Stretch
from requorum.etcd.versions import Capabilities
from requorum.salvage.rescue.anchors import Outline, puts_of
from requorum.salvage.rescue.cluster_state import ClusterState
from requorum.salvage.rescue.history import History
from requorum.salvage.rescue.keys import Keys, Version
from requorum.salvage.rescue.records import Ranges, Record

_MOD_REVISION, _EQUAL = 2, 0
_MAX_OUTCOMES = 64
_RECENT = 1000
"""How many of the last writes a comparison can give their revisions."""


class Replay:
    """Brings `keys` and `state` up to the end of the WAL."""

    def __init__(self, history: History, state: ClusterState, etcd: Capabilities) -> None:
        self._history, self._state, self._etcd = history, state, etcd
        self.keys = Keys(history)
        self.revision = self.slack = 0
        """The estimated revision, and by how much it may be wrong."""
        self.replayed: list[tuple[int, int]] = []
        """The ranges of revisions that the WAL has."""
        self.has_contradiction = False
        self._stretch = Stretch()
        self._drift = self._horizon = self._start = 0
        self._has_holes = False
        self._is_sure = True  # of the entry that is being applied
        self._is_blind = False  # its outcome is guessed without any record to go by
        self._compared: dict[bytes, int] = {}  # the revisions that it is taken to have found
        self._play = 0  # the part of `slack` that is due to blind guesses
        self._window: list[Version] = []  # what was written since the revision was last known
        self._unsettled: set[bytes] = set()

    def run(self, outline: Outline, anchors: dict[int, int], known: dict[int, int]) -> None:
        """Apply a stretch. `known` has the revisions before some entries that are not anchors."""
        stretch = self._stretch = outline.stretch
        points = known | {index: revision - 1 for index, revision in anchors.items()}
        if points:
            self._start, self.slack = points[min(points)], outline.count_writes(0, min(points))
            self.revision = max(1, self._start - self.slack)
        else:  # it begins somewhere after the last record
            self.slack = stretch.first
            self.revision = self._start = max(self.revision, self._history.newest) + 1
        self._play = self.slack
        first = self._start if self.slack else self.revision
        self.keys.load(self._start)
        self._horizon = Ranges([*self._history.recorded, *self.replayed]).last_absent(first)
        self._has_holes = Ranges([*self._history.covered, *self.replayed]).last_absent(first) > 1
        lead = min(points, default=0)
        with progress.task("Apply the WAL", total=len(stretch), unit="entries") as task:
            for entry in stretch:
                task.advance(1)
                if entry.index in points:
                    self._synchronize(points[entry.index], is_anchor=entry.index in anchors)
                before = self.revision
                if not entry.type:
                    self._apply(entry, is_anchor=entry.index in anchors)
                first -= entry.index < lead and self.revision > before and self._is_sure
        if stretch.last + 1 in points:
            self._synchronize(points[stretch.last + 1], is_anchor=False)
        self.keys.load(self.revision)
        self._settle()
        self._window = []
        self.replayed.append((first + 1, self.revision))

    def _synchronize(self, revision: int, *, is_anchor: bool) -> None:
        """Replace the estimated revision with a known one."""
        error = abs(revision - self.revision)
        if error > self.slack and not is_bumped(revision, self.revision):
            self.has_contradiction = True
            if not is_anchor and revision < self.revision:  # the tree's last leaf is stale
                return
        for one in self._window:
            one.play = one.slack if error else 0
            if not error and one.drift == self._drift and one.slack == 1:
                one.slack = 0
            elif one.slack == self.slack and error <= self.slack:  # no guess lies between it and the known revision
                one.revision, one.slack = max(2, one.revision + self._drift - one.drift + revision - self.revision), 0
                one.created = one.revision if one.version == 1 else one.created
        self.revision, self.slack, self._play, self._window = revision, 0, 0, []
        self.keys.load(revision)
        if revision >= self._history.compacted:
            self._settle()

    def _settle(self) -> None:
        """Drop the changes from the WAL that the pages have too, and the guesses that they disprove."""
        history = self._history
        for key in self._unsettled & self.keys.written.keys():
            new, record = self.keys.written[key], self.keys.record_of(key)
            low = new.revision - new.slack
            high = min(self.revision + self.slack, max(new.doubted_at, new.revision + new.slack))
            is_current = record is not None and history.current_at(record) >= history.recorded.last_absent(high)
            is_covered = history.covered.last_absent(high) < max(2, low)
            if record is None or record.is_deletion or record.is_compacted:
                is_disproved = is_covered and bool(new.version or not new.is_sure)
            elif new.version and record.revision >= low and (record.condition or record.crc == new.crc):
                self.keys.written[key] = replace(Version.of(record), source=new.source, crc=new.crc, lease=new.lease)
                self.keys.written[key].is_sure = new.is_sure or is_current
                if not record.condition and (new.is_sure or is_current):
                    del self.keys.written[key]
                continue
            else:
                is_disproved = is_current
                is_superseded = new.revision + new.slack < record.revision
                if (is_superseded or (new.version and is_covered)) and not (new.is_sure or is_current):
                    self.keys.written[key] = Version.of(record, is_sure=False)
            if is_disproved and new.is_sure:
                self.has_contradiction = new.is_disputed = True
            elif is_disproved:
                del self.keys.written[key]
        self._unsettled = set()

    def _look_up(self, key: bytes) -> Version:
        if (found := self.keys.written.get(key)) is not None:
            return found
        is_past_compaction = self.revision - self.slack >= self._history.compacted
        record = self.keys.record_of(key)
        if record and self.slack and self.revision - self.slack < record.revision <= self._start:
            return Version.of(record, is_sure=False)  # a later entry may have made that record
        if record is None or (is_past_compaction and (record.is_compacted or record.is_deletion)):
            return Version(is_sure=self._knows_all_keys or bool(record and record.revision >= self._horizon))
        return Version.of(record, is_sure=self._history.current_at(record) >= self._horizon)

    @property
    def _knows_all_keys(self) -> bool:
        if self.revision - self.slack < self._start:
            return False
        return self._horizon <= 1 or (not self._has_holes and self.revision - self.slack >= self._history.compacted)

    def _keys_of(self, lease: int) -> list[bytes]:
        return sorted(key for key in self.keys.leased.get(lease, ()) if self._look_up(key).lease == lease)

    def _apply(self, entry: Entry, *, is_anchor: bool) -> None:
        request = read_request(entry.data)
        is_admitted = self._state.admit(entry, request, self._keys_of)
        if not isinstance(request, Put | Delete | Txn | Revoke) or (is_admitted is False and not is_anchor):
            return
        self._is_sure, self._is_blind, self._compared = bool(is_admitted), False, {}
        records = [] if self.slack else self._history.at(self.revision + 1)
        if isinstance(request, Revoke):
            unknown = [one.key for one in records if one.is_deletion and not self._look_up(one.key).is_sure]
            chosen: list[Operation] = [Delete(key, b"") for key in self._keys_of(request.lease)]
            outcomes = [[*chosen, *(Delete(key, b"") for key in unknown)]]
            self._state.revoke(request.lease)
            if self.revision - self.slack >= self._start:
                self.keys.leased.pop(request.lease, None)
        else:
            chosen = list(self._choose(as_replayed(request, self._etcd) if isinstance(request, Txn) else request))
            chosen = chosen if all(self._is_valid(one, entry.index) for one in chosen) else []
            outcomes = _outcomes(request)
        counts, is_count_sure = self._makes_revision(chosen, is_open=isinstance(request, Revoke))
        is_count_sure &= self._is_sure
        if records and (is_anchor or counts or not is_count_sure):
            fitting = next((one for one in [chosen, *outcomes] if _explains(one, records)), None)
            if fitting is not None:
                chosen, counts, is_count_sure, self._is_sure = fitting, True, True, True
            elif is_count_sure:
                self.has_contradiction, records = True, []
            else:  # the next revision belongs to a later entry
                chosen, counts, is_count_sure, self._is_sure = chosen if self._is_sure else [], False, True, True
        if is_anchor:
            self._state.note_accepted(entry)
        self.slack += not is_count_sure
        self._play += self._is_blind and not is_count_sure
        self.revision += counts
        if not self._is_sure:
            self._doubt([one for some in outcomes for one in some])
        numbers = {id(put): number for number, put in enumerate(puts_of(request))}
        for one in chosen:
            if isinstance(one, Put):
                self._put(one, entry.index, numbers[id(one)])
            elif isinstance(one, Delete):
                self._delete(one, by_lease=isinstance(request, Revoke))
        if counts and records:
            self._adopt(records)

    def _adopt(self, records: list[Record]) -> None:
        """Prefer the records of this revision to the entry, except for a value that may be damaged."""
        self.keys.load(self.revision)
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
        needs_value, is_exact = compare.target == VALUE, found.is_counted and not found.slack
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
        if found.is_sure and not (found.version and found.slack):
            return bool(found.version) and found.revision in (revision, revision + self._state.tree.shift)
        is_stored = isinstance(found.source, Record) and found.source.revision == found.revision
        if revision <= found.after or revision > self.revision + self.slack or self._excludes(key, revision):
            return False
        self._is_sure = False
        error = revision - found.revision
        if error and (abs(error) > found.play or not found.version):
            is_unseen = error > 0 if is_stored else bool(found.play) or error > found.slack
            if found.is_sure or not is_unseen:
                return False
            self._is_blind = True
        elif not found.version:
            return False
        elif found.play and any(one is found for one in self._window[-_RECENT:]):
            error -= self._drift - found.drift
            self.revision, self._drift = max(1, self.revision + error), self._drift + error
            self._play = max(0, self._play - found.play)
            for one in self._window[-_RECENT:]:
                if one is not found and one.slack == found.slack:  # no guess lies between the two
                    one.revision, one.drift, one.play = max(2, one.revision + self._drift - one.drift), self._drift, 0
            found.revision, found.drift, found.play = revision, self._drift, 0
        self._compared[key] = revision
        return True

    def _excludes(self, key: bytes, revision: int) -> bool:
        """Return whether the pages show that a revision did not change a key."""
        is_recorded = revision in self._history.recorded and not self._state.tree.fork
        return is_recorded and all(one.key != key for one in self._history.at(revision))

    def _is_valid(self, operation: Operation, index: int) -> bool:
        if isinstance(operation, Range) and operation.revision > 0:
            self._is_sure = False  # it fails the transaction if that revision was compacted at the time
            return operation.revision <= self.revision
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
                    self.keys.write(key, replace(old, is_sure=False, doubted_at=self.revision + self.slack))
                    self._unsettled.add(key)

    def _put(self, put: Put, index: int, number: int) -> None:
        old = self._look_up(put.key)
        new = self._write(put.key, old)
        new.created, new.version = old.created if old.version else self.revision, old.version + 1
        new.lease = old.lease if put.keeps_lease else put.lease
        new.crc = old.crc if put.keeps_value else zlib.crc32(put.value)
        new.source = old.source if put.keeps_value else (self._stretch, index, number)
        new.is_counted = old.is_sure and (old.is_counted if old.version else not self.slack)
        new.is_sure &= old.is_sure or not (put.keeps_value or put.keeps_lease)
        self.keys.write(put.key, new)

    def _delete(self, delete: Delete, *, by_lease: bool) -> None:
        for key in self.keys.between(delete.key, delete.end):
            old = self._look_up(key)
            if old.version or not old.is_sure:
                self.keys.write(key, new := self._write(key, old))
                new.is_sure &= old.is_sure or not by_lease

    def _write(self, key: bytes, old: Version) -> Version:
        after = max(old.after, old.revision - old.slack) if self._is_sure else old.after
        new = Version(self.revision, is_sure=self._is_sure, slack=self.slack, drift=self._drift)
        new.after, new.play = max(after, self._compared.get(key, 0)), self._play
        self._unsettled.add(key)
        if self.slack:
            self._window.append(new)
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
