"""Sort inputs into histories, each with its newest input. `etcd.storage.descent` has the rule for two databases.

Invariant: a snapshot takes the place of a member only if it is shown to continue that member's writes. If a compaction
hides how two inputs are related, one counts as older only if nothing contradicts that, and the output says so.
"""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace
from functools import cache, cached_property
from itertools import product

from requorum.etcd.storage.ancestry import has_writes, is_produced_by
from requorum.etcd.storage.descent import Relation, State, has_restore_between, is_altered_copy, relate
from requorum.etcd.storage.errors import DataError
from requorum.etcd.storage.keyless import find_lacking
from requorum.offline.salvage.inputs import Input
from requorum.offline.salvage.inspection.member import Inspection


@dataclass
class History:
    """The inputs that may be used together. One from before two histories parted belongs to both."""

    newest: Inspection
    kept: list[Inspection]
    left_out: list[Inspection] = field(default_factory=list)
    assumed: list[Inspection] = field(default_factory=list)
    """The kept inputs that are not shown to be older states of the newest."""
    before_restore: list[Inspection] = field(default_factory=list)
    """The kept inputs whose Raft indexes cannot be compared with those of the newest."""

    @property
    def inputs(self) -> list[Input]:
        return [replace(kept.source, is_before_restore=kept in self.before_restore) for kept in self.kept]

    @property
    def has_database(self) -> bool:
        """Whether there is anything to salvage from. A damaged database may still be rescued."""
        return any(_is_base(kept) or kept.database.size for kept in self.kept)


class Histories:
    """Compares each pair of inputs at most once. It is usable while their files are open.

    Args:
        has_vote: The caller compares the keys within a history. Only then does an altered copy belong to it.
    """

    def __init__(self, inputs: Sequence[Inspection], *, has_vote: bool = True) -> None:
        self.inputs = inputs
        self._has_vote = has_vote
        self._written = [inspection for inspection in inputs if has_known_writes(inspection)]
        self._state_of = cache(_read_state)
        self._is_in_wal = cache(_is_in_wal)
        self._relations: dict[frozenset[Inspection], Relation] = {}

    @cached_property
    def choices(self) -> list[History]:
        """The histories, those of members first. If there are several, their revisions do not show which is wanted."""
        if not self._written:
            return [History(self.inputs[0], list(self.inputs))]
        histories = self._split(self._written)
        first = histories[0]
        has_base = any(_is_base(kept) for kept in first.kept if kept in self._written and kept not in first.assumed)
        if len(histories) == 1 and not has_base and len(fallbacks := self._split(first.assumed)) > 1:
            return [self._gather(first.newest, without=first.assumed), *fallbacks]
        return histories

    @property
    def own(self) -> History | None:
        """The only history, or else the only one that has a member's data."""
        if len(self.choices) == 1:
            return self.choices[0]
        members = set(filter(_is_member, self._written))
        of_members = [history for history in self.choices if members.intersection(history.kept)]
        return of_members[0] if len(of_members) == 1 else None

    def select(self, label: str) -> History:
        """Return the history that the operator means by an input. Among several, a snapshot stands for its own revision."""
        named = next(inspection for inspection in self.inputs if inspection.source.label == label)
        containing = [history for history in self.choices if named in history.kept]
        if _is_member(named) and len(containing) == 1:
            return containing[0]
        if len(self.choices) == 1 and named not in self.choices[0].assumed:
            return self.choices[0]
        return self._gather(named)

    def relation(self, inspection: Inspection, other: Inspection) -> Relation:
        pair = frozenset((inspection, other))
        if pair not in self._relations:
            self._relations[pair] = self._relate(inspection, other)
        return self._relations[pair]

    def _split(self, inputs: Sequence[Inspection]) -> list[History]:
        histories = []
        remaining = sorted(inputs, key=lambda inspection: not _is_member(inspection))
        while remaining:
            newest = min(remaining, key=lambda candidate: self._is_outdated(candidate, remaining))
            history = self._gather(newest)
            histories.append(history)
            remaining = [inspection for inspection in remaining if inspection not in history.kept]
        return histories

    def _is_outdated(self, candidate: Inspection, inputs: Sequence[Inspection]) -> bool:
        return any(is_newer(other, candidate) and self._supersedes(other, candidate) for other in inputs)

    def _gather(self, newest: Inspection, without: Sequence[Inspection] = ()) -> History:
        """Return an input with its older states. Inputs without known writes go with every history."""
        candidates = [
            older
            for older in self._written
            if older is not newest and older not in without and self.relation(newest, older) is not Relation.DIFFERENT
        ]
        shown = self._follow(newest, candidates, may_assume=False)
        reached = self._follow(newest, candidates, may_assume=True)
        history = History(newest, [])
        for inspection in self.inputs:
            if inspection in self._written and inspection not in reached:
                history.left_out.append(inspection)
            else:
                history.kept.append(inspection)
        for older in reached[1:]:
            if older not in shown:
                history.assumed.append(older)
            successors = (newer for newer in reached if newer is newest or is_newer(newer, older))
            if any(self._supersedes(newer, older) and self._has_restore_between(older, newer) for newer in successors):
                history.before_restore.append(older)
        return history

    def _follow(self, newest: Inspection, candidates: Sequence[Inspection], *, may_assume: bool) -> list[Inspection]:
        reached = [newest]
        for newer in reached:  # The list grows.
            for older in candidates:
                if older in reached or not self._supersedes(newer, older):
                    continue
                if may_assume or self.relation(newer, older) is Relation.SAME:
                    reached.append(older)
        return reached

    def _supersedes(self, newer: Inspection, older: Inspection) -> bool:
        """Return whether one input may be used instead of another without the operator's choice."""
        relation = self.relation(newer, older)
        if relation is Relation.DIFFERENT or is_newer(older, newer):
            return False
        if relation is Relation.SAME:
            return not (older.stretches and self._has_restore_between(older, newer))
        if self._has_restore_between(older, newer) or self._is_in_wal(older, newer) is False:
            return False
        if _is_member(older):  # It has been down since before the other's compaction.
            return _is_member(newer) and not _is_restored(older)
        if _is_member(newer):
            return not (_is_restored(newer) and newer.database.damage)
        return older.source.modified < newer.source.modified

    def _has_restore_between(self, older: Inspection, newer: Inspection) -> bool:
        if _compare_wals(older, newer):
            return False
        if _is_just_restored(newer) and not self._is_in_wal(older, newer):
            return True
        lower = self._state_of(older)
        higher = self._state_of(newer)
        if lower is None or higher is None:
            return False
        if older.database.damage or newer.database.damage:  # Its revision may be too low.
            return older.applied > newer.last[1] and not older.database.damage
        return has_restore_between(lower, higher)

    def _relate(self, inspection: Inspection, other: Inspection) -> Relation:
        if (is_same := _compare_wals(inspection, other)) is not None:
            return Relation.SAME if is_same else Relation.DIFFERENT
        lower, higher = sorted((inspection, other), key=lambda inspection: inspection.revision or 0)
        states = [state for state in map(self._state_of, (lower, higher)) if state]
        relation = relate(*states) if len(states) == 2 else Relation.UNKNOWN
        are_readable = not (inspection.database.damage or other.database.damage)
        if relation is Relation.RELATED and self._has_vote and are_readable and is_altered_copy(*states):
            return Relation.SAME  # A majority or the operator decides which record is right.
        if relation is Relation.SAME and lower.revision != higher.revision:
            # The lower database is a common past, but its member may have gone another way from there.
            may_have_parted = lower.unapplied_writes != 0 and self._is_in_wal(higher, lower) is False
            if _is_just_restored(lower) or (may_have_parted and not higher.database.damage):
                relation = Relation.RELATED
        is_certain = relation is Relation.DIFFERENT and are_readable
        if relation is Relation.SAME or is_certain:
            return relation
        # A mismatch shows nothing, because the member may have been restored from that database.
        if self._is_in_wal(lower, higher) or self._is_in_wal(higher, lower):
            return Relation.SAME
        return relation


def is_newer(candidate: Inspection, other: Inspection) -> bool:
    """Order two inputs of one history: members as Raft does, and a snapshot by its revision, which a restore keeps."""
    if not (candidate.stretches and other.stretches) and candidate.revision and other.revision:
        if candidate.highest_revision != other.highest_revision:
            return candidate.highest_revision > other.highest_revision
        has_more = bool(find_lacking(other.last_keyless, candidate.last_keyless))
        return has_more and not find_lacking(candidate.last_keyless, other.last_keyless)
    return candidate.last > other.last if candidate.last[0] and other.last[0] else candidate.last[1] > other.last[1]


def _compare_wals(member: Inspection, other: Inspection) -> bool | None:
    """Return whether two members have one Raft log; None if their WALs do not show it."""
    if member.cluster_id and other.cluster_id and member.cluster_id != other.cluster_id:
        return False
    verdicts = {ours.agrees_with(theirs) for ours, theirs in product(member.stretches, other.stretches)} - {None}
    return all(verdicts) if verdicts else None


def _is_in_wal(copy: Inspection, member: Inspection) -> bool | None:
    """Return whether a member's WAL has produced the database of another input; None if that is unknown."""
    for stretch in member.stretches:
        if copy.database.image and stretch.first <= copy.applied <= stretch.last:
            with suppress(DataError):
                is_produced = is_produced_by(copy.database.image, stretch)
                return None if copy.database.damage and not is_produced else is_produced
    return None


def _read_state(inspection: Inspection) -> State | None:
    if inspection.database.image and inspection.database.summary:
        with suppress(DataError):
            return State.of(inspection.database.image)
    return None


def has_known_writes(inspection: Inspection) -> bool:
    if (inspection.revision or 0) > 1 or inspection.unapplied_writes != 0 or _is_restored(inspection):
        return True
    return bool(inspection.stretches and inspection.database.summary and inspection.database.damage)


def _is_member(inspection: Inspection) -> bool:
    return inspection.source.kind == "member"


def _is_base(inspection: Inspection) -> bool:
    """Return whether an input has keys without another input or a rescue."""
    return not inspection.database.damage or any(stretch.needs_no_base for stretch in inspection.stretches)


def _is_restored(member: Inspection) -> bool:
    return any(stretch.may_be_restored for stretch in member.stretches)


def _is_just_restored(member: Inspection) -> bool:
    """Return whether a member's database has only the keys of the snapshot from which it was restored."""
    if not (member.log and member.log.is_restored and member.revision) or len(member.stretches) != 1:
        return False
    with suppress(DataError):
        return not has_writes(member.stretches[0].between(0, member.applied))
    return False
