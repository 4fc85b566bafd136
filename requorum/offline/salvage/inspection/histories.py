"""Describe and compare inputs for `decide`. `etcd.storage.descent` has the rule for two databases.

Invariant: a snapshot takes the place of a member only if it is shown to continue that member's writes. If a compaction
hides how two inputs are related, one counts as older only if nothing contradicts that, and the output says so.
"""

from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace
from functools import cache, cached_property
from itertools import product

from requorum.common.consent import Consent
from requorum.common.decisions import Decisions
from requorum.etcd.storage.ancestry import has_writes, is_produced_by
from requorum.etcd.storage.descent import Relation, State, has_restore_between, is_altered_copy, relate
from requorum.etcd.storage.errors import DataError
from requorum.etcd.survival import records
from requorum.etcd.survival.comparison import Comparison, Link
from requorum.etcd.survival.decision import Decision, Question, Terms, decide
from requorum.etcd.survival.records import Record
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


class Histories(Comparison[Inspection]):
    """Compares each pair of inputs at most once. It is usable while their files are open.

    Args:
        has_vote: The caller compares the keys within a history. Only then does an altered copy belong to it.
    """

    def __init__(self, inputs: Sequence[Inspection], *, has_vote: bool = True) -> None:
        self.inputs = inputs
        self._has_vote = has_vote
        self._state_of = cache(_read_state)
        self._is_in_wal = cache(_is_in_wal)
        self._relations: dict[frozenset[Inspection], Relation] = {}

    @cached_property
    def choices(self) -> list[History]:
        """The histories, those of members first. If there are several, their revisions do not show which is wanted."""
        histories = self._decide().histories
        return list(map(self._describe, histories)) or [History(self.inputs[0], list(self.inputs))]

    @property
    def own(self) -> History | None:
        """The only history, or else the only one that has a member's data."""
        if len(self.choices) == 1:
            return self.choices[0]
        members = set(filter(_is_member, filter(has_known_writes, self.inputs)))
        of_members = [history for history in self.choices if members.intersection(history.kept)]
        return of_members[0] if len(of_members) == 1 else None

    def select(self, label: str) -> History | None:
        """Return the history that the operator means by an input, or the only one; None if they have to choose."""
        decision = self._decide(label)
        if decision.question is Question.HISTORY:
            return None
        return self._describe(decision.kept) if decision.kept else self.choices[0]

    def relation(self, inspection: Inspection, other: Inspection) -> Relation:
        pair = frozenset((inspection, other))
        if pair not in self._relations:
            self._relations[pair] = self._relate(inspection, other)
        return self._relations[pair]

    def find_conflict(self, history: Sequence[Record[Inspection]], record: Record[Inspection]) -> str:
        if self.relation(history[0].source, record.source) is Relation.DIFFERENT:
            return f"{history[0].name} and {record.name} have different data."
        return ""

    def is_newer(self, record: Record[Inspection], other: Record[Inspection]) -> bool:
        return is_newer(record.source, other.source)

    def link(self, newer: Record[Inspection], older: Record[Inspection]) -> Link:
        if not self._supersedes(newer.source, older.source):
            return Link.NONE
        return Link.SHOWN if self.relation(newer.source, older.source) is Relation.SAME else Link.ASSUMED

    def is_base(self, record: Record[Inspection]) -> bool:
        return _is_base(record.source)

    def has_later_writes(self, record: Record[Inspection], survivor: Record[Inspection]) -> bool:
        # A quorum will not take the further entries of a member that has to be replaced.
        return survivor.lacks(record) or (survivor.is_serving and self.is_newer(record, survivor))

    def _decide(self, preferred: str = "") -> Decision[Inspection]:
        terms = Terms(Consent(Decisions(survivor=preferred)), is_name_enough=True, may_go_back=True)
        return decide(list(map(record_input, self.inputs)), self, terms)

    def _describe(self, group: records.History[Inspection]) -> History:
        """Return a history with what a salvage needs to know. Inputs without known writes go with every history."""
        newest, *earlier = group.sources
        assumed = [record.source for record in group.assumed]
        history = History(newest, [], assumed=[inspection for inspection in self.inputs if inspection in assumed])
        for inspection in self.inputs:
            if inspection in group.sources or not has_known_writes(inspection):
                history.kept.append(inspection)
            else:
                history.left_out.append(inspection)
        for older in earlier:
            successors = (newer for newer in group.sources if newer is newest or is_newer(newer, older))
            if any(self._supersedes(newer, older) and self._has_restore_between(older, newer) for newer in successors):
                history.before_restore.append(older)
        return history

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


def record_input(inspection: Inspection) -> Record[Inspection]:
    return Record(
        inspection.source.label,
        inspection,
        stored=inspection.stored,
        reach=inspection.reach,
        cluster_id=inspection.cluster_id,
        last=inspection.last,
        committed=inspection.committed,
        has_writes=has_known_writes(inspection),
        is_serving=False,
        is_eligible=inspection.starts == "yes",
        is_damaged=bool(inspection.damage),
        is_spare=not _is_member(inspection),
    )


def is_newer(candidate: Inspection, other: Inspection) -> bool:
    """Order two inputs of one history: members as Raft does, and a snapshot by its revision, which a restore keeps."""
    if not (candidate.stretches and other.stretches) and candidate.revision and other.revision:
        return candidate.reach.is_ahead_of(other.reach) and not other.reach.is_ahead_of(candidate.reach)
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
