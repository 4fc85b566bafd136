"""Predict what a WAL entry did, when only some of the keys that it depends on are known.

Invariant: a prediction that depends on a guess has `is_sure` unset.

A question changes nothing. Each `_judge_` function returns an `Answer` that says what it rests on, and only
`Prediction._adopt` turns an answer into state. So a new rule returns a `Basis` other than `KNOWN` if it guesses.
"""

from dataclasses import dataclass
from enum import IntEnum
from typing import NamedTuple

from requorum.etcd.storage.mvcc import EQUAL, MOD_REVISION, VALUE, Key, evaluate
from requorum.etcd.storage.requests import Compare, Delete, Operation, Put, Range, Txn
from requorum.offline.salvage.rescue.cluster_state import ClusterState, LeaseStatus
from requorum.offline.salvage.rescue.estimate import Estimate
from requorum.offline.salvage.rescue.history import History
from requorum.offline.salvage.rescue.keys import Keys, Version
from requorum.offline.salvage.rescue.records import Record
from requorum.offline.salvage.rescue.tree import Tree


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
        """Return the state of a key. Whatever the WAL has written takes precedence over the records."""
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
        # The record is certain only if it was still current after the last change that may be unknown.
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


class Basis(IntEnum):
    """What an answer rests on. One that combines several answers has the highest of their values."""

    KNOWN = 0
    GUESS = 1
    """The known keys suggest it, but a lost write may have changed them. Such a guess is usually right."""
    BLIND_GUESS = 2
    """There is no record to go by."""


class Sighting(NamedTuple):
    """A revision at which a client is taken to have seen a key."""

    key: bytes
    revision: int
    version: Version | None = None
    """The version that it saw; None if that write is lost."""


class Answer(NamedTuple):
    """Whether a comparison succeeds, or whether an operation can run."""

    is_yes: bool
    basis: Basis
    sighting: Sighting | None = None


class Effect(NamedTuple):
    """What an entry is taken to have done."""

    operations: list[Operation]
    makes_revision: bool
    is_revision_sure: bool
    """Whether `makes_revision` is certain."""
    is_blind: bool = False
    """If it is not, there was no record to go by."""


class Prediction:
    """Decides what one entry did, and notes what it had to guess."""

    def __init__(self, view: View, state: ClusterState, *, is_sure: bool) -> None:
        self._view = view
        self._state = state
        self._basis = Basis.KNOWN if is_sure else Basis.GUESS
        self.compared: dict[bytes, int] = {}
        """The revisions that the comparisons are taken to have found."""

    @property
    def is_sure(self) -> bool:
        """Whether it is certain which operations ran."""
        return self._basis is Basis.KNOWN

    def confirm(self) -> None:
        """Drop all doubt, because the records show what the entry did."""
        self._basis = Basis.KNOWN

    def choose_operations(self, request: Operation, index: int) -> list[Operation]:
        """Return the operations that a request most likely ran, and adopt the guesses that lead to them."""
        chosen = self._follow_branches(request)
        for operation in chosen:
            answer = _judge_operation(operation, index, self._view, self._state)
            self._adopt(answer)
            if not answer.is_yes:
                return []  # etcd fails the whole request.
        return chosen

    def find_effect(self, operations: list[Operation], *, by_lease: bool) -> Effect:
        """Return whether operations change a key. With `by_lease`, they delete the known keys of a revoked lease."""
        is_blind = self._basis is Basis.BLIND_GUESS
        if any(isinstance(operation, Put) for operation in operations):
            return Effect(operations, makes_revision=True, is_revision_sure=self.is_sure, is_blind=is_blind)
        # A deletion makes a revision only if one of its keys exists.
        deletes = [operation for operation in operations if isinstance(operation, Delete)]
        targets: list[Version] = []
        for delete in deletes:
            targets += self._view.look_up_range(delete.key, delete.end)
        existing = [target for target in targets if target.version]
        if any(target.is_sure for target in existing):
            return Effect(operations, makes_revision=True, is_revision_sure=self.is_sure, is_blind=is_blind)
        # A lease or a range can include keys that are lost.
        is_open = by_lease or any(delete.end for delete in deletes)
        may_have_more = is_open and not self._view.has_all_keys
        if not may_have_more and all(target.is_sure for target in targets):
            return Effect(operations, makes_revision=False, is_revision_sure=self.is_sure, is_blind=is_blind)
        # The guess is that the client had something to delete.
        return Effect(operations, makes_revision=True, is_revision_sure=False, is_blind=is_blind or not existing)

    def _follow_branches(self, operation: Operation) -> list[Operation]:
        if not isinstance(operation, Txn):
            return [operation]
        branch = operation.success
        for compare in operation.compares:
            answer = _judge_comparison(compare, self._view, self._state.tree)
            self._adopt(answer)  # This can correct the revisions that the next comparison finds.
            if not answer.is_yes:
                branch = operation.failure
                break  # The other comparisons do not matter, so they must add no doubt.
        chosen = []
        for inner in branch:
            chosen += self._follow_branches(inner)
        return chosen

    def _adopt(self, answer: Answer) -> None:
        """Rely on an answer. A sighting also changes the estimate, and thereby the predictions for later entries."""
        self._basis = max(self._basis, answer.basis)
        sighting = answer.sighting
        if sighting is None:
            return
        self.compared[sighting.key] = sighting.revision
        if sighting.version is not None:
            self._view.estimate.correct(sighting.version, sighting.revision)


def _judge_comparison(compare: Compare, view: View, tree: Tree) -> Answer:
    """Return whether one comparison of a transaction succeeds."""
    if compare.end:
        return _judge_range(compare, view)
    if compare.target == MOD_REVISION and compare.result == EQUAL and compare.number > 0:
        return _judge_seen_revision(compare.key, compare.number, view, tree)
    return _judge_key(compare, view.look_up(compare.key), view)


def _judge_range(compare: Compare, view: View) -> Answer:
    """Return whether every key in a range satisfies a comparison."""
    in_range = view.look_up_range(compare.key, compare.end)
    basis = Basis.KNOWN
    if not view.has_all_keys or not all(current.is_sure for current in in_range):
        basis = Basis.GUESS  # Any key in the range can fail the comparison, including a lost one.
    existing = [current for current in in_range if current.version]
    # etcd treats an empty range like one key that does not exist.
    for current in existing or [Version()]:
        answer = _judge_key(compare, current, view)
        basis = max(basis, answer.basis)
        if not answer.is_yes:
            return Answer(False, basis)
    return Answer(True, basis)


def _judge_key(compare: Compare, current: Version, view: View) -> Answer:
    """Return whether a key in this state satisfies a comparison."""
    if _is_decidable(compare, current):
        return Answer(_is_satisfied(compare, current, view.keys), Basis.KNOWN)
    # A comparison with 0 only asks whether the key exists.
    expects_key = compare.target == VALUE or bool(compare.number)
    if not expects_key and not current.version and not view.has_holes:
        # No record is lost, so the lack of one is good evidence.
        return Answer(_is_satisfied(compare, current, view.keys), Basis.GUESS)
    record = current.source if current.version and isinstance(current.source, Record) else None
    if record is None and expects_key and compare.result == EQUAL:
        # A client compares with what it has just read, and no record speaks against it.
        return Answer(True, Basis.BLIND_GUESS)
    if record is not None and record.is_compacted:
        # The record was replaced at some time, so the client knows better.
        return Answer(compare.result == EQUAL, Basis.BLIND_GUESS)
    return Answer(_is_satisfied(compare, current, view.keys), Basis.BLIND_GUESS)


def _judge_seen_revision(key: bytes, seen: int, view: View, tree: Tree) -> Answer:
    """Return whether a key still has the revision at which a client has seen it. This guards Kubernetes' writes."""
    current = view.look_up(key)
    if current.is_sure and not current.version:
        return Answer(False, Basis.KNOWN)  # A key that does not exist has no revision.
    if current.is_sure and not current.max_error:
        # After a fork, the records are renumbered and the requests are not.
        return Answer(current.revision in (seen, seen + tree.shift), Basis.KNOWN)
    if seen <= current.after:
        # The key has changed since. Of two updates from the same revision, the second must fail.
        return Answer(False, Basis.KNOWN)
    if seen > view.estimate.highest:
        return Answer(False, Basis.KNOWN)  # The store has not reached that revision.
    if _is_ruled_out(key, seen, view.history, tree):
        return Answer(False, Basis.KNOWN)
    if current.version and abs(seen - current.revision) <= current.likely_error:
        # The client has seen this version, and knows its revision better.
        return Answer(True, Basis.GUESS, Sighting(key, seen, current))
    if _may_be_lost_write(current, seen):
        return Answer(True, Basis.BLIND_GUESS, Sighting(key, seen))
    return Answer(False, Basis.GUESS)  # The client has seen an outdated version.


def _judge_operation(operation: Operation, index: int, view: View, state: ClusterState) -> Answer:
    """Return whether etcd can run an operation of the entry with this index."""
    if isinstance(operation, Range) and operation.revision > 0:
        # It also fails if that revision was compacted at the time, which is not tracked.
        return Answer(operation.revision <= view.estimate.revision, Basis.GUESS)
    if not isinstance(operation, Put):
        return Answer(True, Basis.KNOWN)
    basis = Basis.KNOWN
    if operation.keeps_value or operation.keeps_lease:
        old = view.look_up(operation.key)
        if not old.is_sure:
            basis = Basis.GUESS  # The client presumably knew that the key exists.
        elif not old.version:
            return Answer(False, Basis.KNOWN)  # There is no key whose value or lease could be kept.
    if not operation.lease:
        return Answer(True, basis)
    lease = state.look_up_lease(operation.lease, index)
    if lease is LeaseStatus.UNKNOWN:
        return Answer(True, Basis.GUESS)  # The client presumably held that lease.
    return Answer(lease is LeaseStatus.EXISTS, basis)


def _is_satisfied(compare: Compare, current: Version, keys: Keys) -> bool:
    """Return what etcd would answer if the key were in exactly this state."""
    needs_value = compare.target == VALUE
    if not current.version:
        # In etcd, every comparison with the value of a key that does not exist fails.
        return not needs_value and evaluate(compare, Key(0, 0, 0, 0), b"")
    value = keys.read_value(current.source) if needs_value and current.source else b""
    return evaluate(compare, Key(current.created, current.revision, current.version, current.lease), value)


def _is_ruled_out(key: bytes, revision: int, history: History, tree: Tree) -> bool:
    """Return whether the pages show that a revision did not change a key."""
    if revision not in history.recorded:
        return False  # The pages do not show what it changed.
    if tree.fork:
        return False  # The client may mean the other write that had this revision.
    return all(record.key != key for record in history.at(revision))


def _is_decidable(compare: Compare, current: Version) -> bool:
    """Return whether what a comparison needs to know of a key is certain."""
    if not current.is_sure:
        return False
    if not current.version:
        return True  # A key that does not exist has no numbers that could be wrong.
    if compare.target == VALUE:
        return current.source is not None  # Otherwise the value is lost.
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
