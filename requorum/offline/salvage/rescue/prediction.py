"""Predict what a WAL entry did, when only some of the keys that it depends on are known.

Invariant: a prediction that depends on a guess has `is_sure` unset.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass
from typing import NamedTuple

from requorum.etcd.storage.mvcc import VALUE, Key, evaluate
from requorum.etcd.storage.requests import Compare, Delete, Operation, Put, Range, Txn
from requorum.offline.salvage.rescue.cluster_state import ClusterState, LeaseStatus
from requorum.offline.salvage.rescue.estimate import Estimate
from requorum.offline.salvage.rescue.history import History
from requorum.offline.salvage.rescue.keys import Keys, Version
from requorum.offline.salvage.rescue.records import Record

_MOD_REVISION = 2
"""A value of `Compare.target`."""
_EQUAL = 0
"""A value of `Compare.result`."""


@dataclass
class View:
    """What is known of the keys at the present entry of a stretch."""

    history: History
    keys: Keys
    estimate: Estimate
    start: int = 0
    """The revision up to which the records were loaded before the stretch's first entry."""
    horizon: int = 0
    """The last revision before the stretch of which a change may be unknown."""
    has_holes: bool = False
    """Records from before the stretch are missing, other than those that a compaction has removed."""

    def look_up(self, key: bytes) -> Version:
        written = self.keys.written.get(key)
        if written is not None:
            return written
        record = self.keys.record_of(key)
        if record is None:
            return Version(is_sure=self.has_all_keys)
        if self.estimate.max_error and self.estimate.lowest < record.revision <= self.start:
            return Version.of(record, is_sure=False)  # A later entry may have made that record.
        # A compacted record was outdated at the compaction. Before that, it may still have been the key's last one.
        if (record.is_compacted or record.is_deletion) and self._is_past_compaction:
            return Version(is_sure=self.has_all_keys or record.revision >= self.horizon)
        return Version.of(record, is_sure=self.history.current_at(record) >= self.horizon)

    def look_up_range(self, key: bytes, end: bytes) -> list[Version]:
        return [self.look_up(name) for name in self.keys.between(key, end)]

    def find_leased(self, lease: int) -> list[bytes]:
        """Return the known keys that are attached to a lease now."""
        return sorted(key for key in self.keys.leased.get(lease, ()) if self.look_up(key).lease == lease)

    @property
    def has_all_keys(self) -> bool:
        """Whether a key of which there is no trace is known not to exist."""
        if self.estimate.lowest < self.start:
            return False  # The loaded records may be ahead of this entry.
        if self.horizon <= 1:
            return True  # Every change since the cluster began is known.
        if self.has_holes:
            return False
        # A key that was deleted before the compaction has left no record, although it existed for a while.
        return self._is_past_compaction

    @property
    def _is_past_compaction(self) -> bool:
        return self.estimate.lowest >= self.history.compacted


class Effect(NamedTuple):
    """What an entry is taken to have done."""

    operations: list[Operation]
    makes_revision: bool
    is_revision_sure: bool
    """Whether `makes_revision` is certain."""


class Prediction:
    """Decides what one entry did, and notes what it had to guess."""

    def __init__(self, view: View, state: ClusterState, *, is_sure: bool) -> None:
        self._view = view
        self._state = state
        self.is_sure = is_sure
        """Which operations ran depends on no guess."""
        self.is_blind = False
        """Something was guessed without any record to go by."""
        self.compared: dict[bytes, int] = {}
        """The revisions that the comparisons are taken to have found."""

    def choose_operations(self, request: Operation, index: int) -> list[Operation]:
        """Return the operations that a request most likely ran; none if one of them fails it."""
        chosen = list(self._follow_branches(request))
        return chosen if all(self._is_valid(operation, index) for operation in chosen) else []

    def find_effect(self, operations: list[Operation], *, by_lease: bool) -> Effect:
        """Decide whether operations change a key. With `by_lease`, they delete the known keys of a revoked lease."""
        if any(isinstance(operation, Put) for operation in operations):
            return Effect(operations, makes_revision=True, is_revision_sure=self.is_sure)
        deletes = [operation for operation in operations if isinstance(operation, Delete)]
        targets: list[Version] = []
        for delete in deletes:
            targets += self._view.look_up_range(delete.key, delete.end)
        if any(target.version and target.is_sure for target in targets):
            return Effect(operations, makes_revision=True, is_revision_sure=self.is_sure)
        # A lease or a range can include keys that are lost.
        is_open = by_lease or any(delete.end for delete in deletes)
        may_have_more = is_open and not self._view.has_all_keys
        if not may_have_more and all(target.is_sure for target in targets):
            return Effect(operations, makes_revision=False, is_revision_sure=self.is_sure)
        # The guess is that the client had something to delete.
        if not any(target.version for target in targets):
            self.is_blind = True
        return Effect(operations, makes_revision=True, is_revision_sure=False)

    def _follow_branches(self, operation: Operation) -> Iterator[Operation]:
        if not isinstance(operation, Txn):
            yield operation
            return
        branch = operation.success if all(map(self._is_satisfied, operation.compares)) else operation.failure
        for inner in branch:
            yield from self._follow_branches(inner)

    def _is_satisfied(self, compare: Compare) -> bool:
        if not compare.end:
            current = self._view.look_up(compare.key)
            if compare.target == _MOD_REVISION and compare.result == _EQUAL and compare.number > 0:
                return self._has_revision(compare.key, current, compare.number)
            return self._compare(compare, current)
        in_range = self._view.look_up_range(compare.key, compare.end)
        if not self._view.has_all_keys or not all(current.is_sure for current in in_range):
            self.is_sure = False  # Any key in the range can fail the comparison, including a lost one.
        # etcd treats an empty range like one key that does not exist.
        existing = [current for current in in_range if current.version] or [Version()]
        return all(self._compare(compare, current) for current in existing)

    def _compare(self, compare: Compare, current: Version) -> bool:
        needs_value = compare.target == VALUE
        if not _is_decidable(compare, current):
            self.is_sure = False
            # A comparison with 0 only asks whether the key exists. If no record is lost, the lack of one is good evidence.
            expects_key = needs_value or bool(compare.number)
            if expects_key or current.version or self._view.has_holes:
                self.is_blind = True
            record = current.source if current.version and isinstance(current.source, Record) else None
            if record is None and expects_key and compare.result == _EQUAL:
                return True  # A client compares with what it has just read, and no record speaks against it.
            if record is not None and record.is_compacted:
                return compare.result == _EQUAL  # The record was replaced at some time, so the client knows better.
        if not current.version:
            # In etcd, every comparison with the value of a key that does not exist fails.
            return not needs_value and evaluate(compare, Key(0, 0, 0, 0), b"")
        value = self._view.keys.read_value(current.source) if needs_value and current.source else b""
        return evaluate(compare, Key(current.created, current.revision, current.version, current.lease), value)

    def _has_revision(self, key: bytes, current: Version, seen: int) -> bool:
        """Decide the comparison that guards Kubernetes' writes. A client has seen the key at that revision."""
        estimate = self._view.estimate
        if current.is_sure and not current.version:
            return False
        if current.is_sure and not current.max_error:
            # After a fork, the records are renumbered and the requests are not.
            return current.revision in (seen, seen + self._state.tree.shift)
        if seen <= current.after:
            return False  # The key has changed since. Of two updates from the same revision, the second must fail.
        if seen > estimate.highest or self._is_ruled_out(key, seen):
            return False  # The key cannot have that revision.
        self.is_sure = False
        if current.version and abs(seen - current.revision) <= current.likely_error:
            estimate.correct(current, seen)  # The client has seen this version, and knows its revision better.
        elif _may_be_lost_write(current, seen):
            self.is_blind = True
        else:
            return False
        self.compared[key] = seen
        return True

    def _is_ruled_out(self, key: bytes, revision: int) -> bool:
        """Return whether the pages show that a revision did not change a key."""
        history = self._view.history
        if revision not in history.recorded:
            return False
        if self._state.tree.fork:
            return False  # The client may mean the other write that had this revision.
        return all(record.key != key for record in history.at(revision))

    def _is_valid(self, operation: Operation, index: int) -> bool:
        """Return whether an operation can have run. If it cannot, etcd fails the whole request."""
        if isinstance(operation, Range) and operation.revision > 0:
            self.is_sure = False  # It also fails if that revision was compacted at the time, which is not tracked.
            return operation.revision <= self._view.estimate.revision
        if not isinstance(operation, Put):
            return True
        if operation.keeps_value or operation.keeps_lease:
            old = self._view.look_up(operation.key)
            if not old.is_sure:
                self.is_sure = False
            elif not old.version:
                return False  # There is no key whose value or lease could be kept.
        if not operation.lease:
            return True
        lease = self._state.look_up_lease(operation.lease, index)
        if lease is LeaseStatus.UNKNOWN:
            self.is_sure = False
        return lease is not LeaseStatus.ABSENT


def _is_decidable(compare: Compare, current: Version) -> bool:
    """Return whether what a comparison needs to know of a key is certain."""
    if not current.is_sure:
        return False
    if not current.version:
        return True
    if compare.target == VALUE:
        return current.source is not None
    if not compare.number:
        return True  # The revisions and the version of a key are above 0, however wrong their estimates are.
    return current.is_counted and not current.max_error


def _may_be_lost_write(current: Version, seen: int) -> bool:
    """Return whether a client may have seen a write that is unknown here, rather than an outdated one."""
    if current.is_sure:
        return False  # No write to this key was missed.
    if seen == current.revision:
        return False  # That revision is known, and it deleted the key.
    if isinstance(current.source, Record) and current.source.revision == current.revision:
        return seen > current.revision  # The revision of a record is exact.
    if current.likely_error:
        return True  # The estimate is too poor to tell which of the two came first.
    return seen > current.highest
