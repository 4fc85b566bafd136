"""Decide which copy is kept, and what is lost.

Invariant: a write that any copy has, or may have, is discarded only if the operator has consented to that loss. Without
the consent, the result has a `question`, and the rest of it is only a recommendation. A fact that the caller has not
supplied is unknown, and its guard then applies.

`decide` takes three steps.

1. It groups the copies into histories. Usually there is only one.
2. It keeps the history of the named survivor, or else one that has every write of the others.
3. Within that history it chooses the survivor, and looks for writes that only the other copies have.
"""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from enum import Enum, auto
from typing import Generic

from requorum.common.consent import Consent, LossKind, flags_for
from requorum.common.decisions import UNDECIDED, Decisions
from requorum.etcd.survival.comparison import Comparison, Shortfall
from requorum.etcd.survival.histories import find_histories, gather, is_origin_unknown, is_younger, list_own
from requorum.etcd.survival.records import Contents, History, Record, Source, may_be

_NO_CONSENT = Consent(UNDECIDED)


@dataclass(frozen=True)
class Terms:
    """What the operator has said, and how the caller would continue with the data."""

    consent: Consent = _NO_CONSENT
    is_name_enough: bool = False
    """Naming a copy is the consent, because the caller only reads files. No deployment sets this."""
    shares_past: bool = True
    """A copy that fits several histories belongs to all of them, rather than to the first."""
    may_go_back: bool = False
    """Naming such a copy asks for its own earlier state."""
    forces: bool = False
    """Without a quorum, the survivor alone would become the cluster. Otherwise all eligible copies would start."""


class Question(Enum):
    """What the operator has yet to decide. It is about `Decision.subject`."""

    MISPLACED = auto()
    """A copy outside the members' directories is ahead of all of them."""
    HISTORY = auto()
    """Only one history can be kept. The subject is the survivor to propose."""
    LATER_WRITES = auto()
    """A copy has writes that the serving cluster lacks, or a damaged copy has writes that the intact ones lack."""
    ONLY_STOPPED = auto()
    """No copy can be forced, and this one has to stay stopped."""
    STOPPED_AHEAD = auto()
    """A copy that has to stay stopped has more than any that can be forced."""
    NOT_FORCEABLE = auto()
    """Only a salvage can keep the wanted data."""
    NOT_ELIGIBLE = auto()
    """The cluster cannot continue from the named survivor. The subject is the best one from which it can."""
    BEHIND = auto()
    """A copy has more than the survivor."""


@dataclass(frozen=True)
class Keeping(Generic[Source]):
    """A history, and what keeping it loses."""

    kept: History[Source] | None = None
    others: tuple[tuple[History[Source], Shortfall], ...] = ()
    """Each other history, with what the kept one lacks of it."""

    @property
    def losing(self) -> list[str]:
        """The copies that have, or may have, writes that the kept history lacks."""
        names: list[str] = []
        for history, lacks in self.others:
            if lacks.is_loss:
                names += history.names
        return names

    @property
    def lost_keys(self) -> int:
        """The most keys that are known to be lost with one of the other histories."""
        return max((lacks.count for _, lacks in self.others), default=0)


@dataclass(frozen=True)
class Decision(Keeping[Source]):
    histories: tuple[History[Source], ...] = ()
    is_named: bool = False
    """The operator has chosen the kept history."""
    discarded: tuple[Record[Source], ...] = ()
    """The copies of the other histories, including those that an earlier recovery has discarded."""
    survivor: Record[Source] | None = None
    """A copy that serves, or else the one to start from; None if there is none."""
    later: tuple[Record[Source], ...] = ()
    """The copies of the kept history that have writes which the survivor lacks."""
    undecided: tuple[Record[Source], ...] = ()
    """Those of `later` whose loss is not accepted."""
    rescued: Record[Source] | None = None
    """The one of `later` whose data the operator wants instead of the survivor's."""
    needs_salvage: bool = False

    question: Question | None = None
    subject: Record[Source] | None = None
    flags: Decisions = UNDECIDED
    """The recommended answer to `HISTORY`, `LATER_WRITES` or `NOT_ELIGIBLE`; empty if the facts favour none."""
    recommended: Keeping[Source] | None = None
    """This and the remaining fields are set only for `Question.HISTORY`."""
    alternatives: tuple[Keeping[Source], ...] = ()
    strangers: tuple[str, ...] = ()
    """The copies of unrelated clusters, each of which the operator has to name."""


def decide(records: Sequence[Record[Source]], compare: Comparison[Source], terms: Terms) -> Decision[Source]:
    """Return what is kept of these copies, and what is lost. Any I/O is that of `compare`."""
    members = [record for record in records if not record.is_misplaced]
    ahead = _find_misplaced_ahead(records)
    wanted = _find_named(ahead, terms.consent.survivor_for(LossKind.ORIGINAL_DATA))
    # This may be the real data, or data that was abandoned on purpose. Only the operator knows which.
    if ahead and wanted is None:
        return Decision(question=Question.MISPLACED, subject=ahead[0])

    decision = _choose_history([wanted, *members] if wanted else members, compare, terms)
    if decision.question or decision.kept is None:
        return decision
    if wanted:  # No member starts with data that is outside its directory.
        serving = _find_serving(decision.kept)
        return replace(decision, survivor=serving, rescued=wanted, needs_salvage=True)
    return _choose_survivor(decision, decision.kept, compare, terms)


def is_ahead_of_all(spare: Contents, members: Sequence[Contents]) -> bool:
    """Return whether a spare has later keys, users, roles or leases than every member."""
    if not members:
        return spare.revision > 1  # The first write makes revision 2.
    return all(map(spare.is_ahead_of, members))


def _find_misplaced_ahead(records: Sequence[Record[Source]]) -> list[Record[Source]]:
    members = [record.reach for record in records if record.has_writes and not record.is_misplaced]
    ahead = [record for record in records if record.is_misplaced and is_ahead_of_all(record.reach, members)]
    return sorted(ahead, key=lambda record: record.reach.revision, reverse=True)


def _find_named(records: Sequence[Record[Source]], name: str) -> Record[Source] | None:
    return next((record for record in records if name in record.names), None)


def _find_serving(history: History[Source]) -> Record[Source] | None:
    return next((record for record in history.records if record.is_serving), None)


# The history


def _choose_history(records: Sequence[Record[Source]], compare: Comparison[Source], terms: Terms) -> Decision[Source]:
    # A resumed run keeps its choice, even if the other history has more data by now.
    given_up = [record for record in records if record.is_given_up]
    contenders = [record for record in records if record.has_writes and not (record.is_given_up or record.is_loose)]
    histories = _group(contenders, compare, terms)
    if not histories:
        question = Question.HISTORY if _has_several_quorums(records) else None
        return Decision(discarded=tuple(given_up), question=question)

    named = _find_named_history(histories, contenders, compare, terms)
    kept = named or _recommend(histories, compare)
    # A database without a WAL is in no history, but accepting the loss of the others would give it up too.
    loose = None if named else _find_newer_database(records, kept, compare, terms)
    if loose:
        originals = _find_originals(histories, compare)
        kept = next((history for history in originals if compare.may_continue(history, loose)), kept)
        if loose.name == terms.consent.survivor_for(LossKind.ORIGINAL_DATA):
            named = kept
    keeping = weigh(kept, histories, compare)

    # These two questions are not asked again about data that was discarded earlier. Only its loss still counts.
    needs_name = _needs_name(kept, keeping, compare, terms) or _has_several_quorums(records)
    strangers = () if terms.is_name_enough else _find_strangers(kept, keeping, compare, terms)
    changed = find_histories([record for record in given_up if record.may_have_changed], compare, shares_past=False)
    decision = Decision(
        kept,
        keeping.others + weigh(kept, changed, compare).others,
        histories=tuple(histories),
        is_named=named is not None,
        discarded=(*given_up, *(record for record in contenders if record not in kept.records)),
    )
    if not strangers and _is_history_decided(decision, terms, needs_name=needs_name):
        return decision

    # A copy from before the histories parted would choose none of them.
    own = replace(kept, records=tuple(list_own(kept, histories, compare))) if terms.shares_past else kept
    subject = loose or propose_survivor(own, compare)
    # The flags keep a survivor that the operator has already named.
    flags = Decisions(survivor=terms.consent.survivor if named else subject.name, replace=strangers)
    if _has_unaccepted_loss(decision):
        flags |= flags_for(LossKind.OTHER_HISTORY, flags.survivor)
        if not named and is_origin_unknown(kept, histories, compare):
            flags = UNDECIDED  # A cluster that emptied machines have bootstrapped can have the highest revision.

    choices = [history for history in histories if history is not kept and not history.best.is_damaged]
    return replace(
        decision,
        question=Question.HISTORY,
        subject=subject,
        flags=flags,
        recommended=weigh(_recommend(histories, compare), histories, compare),
        alternatives=tuple(weigh(history, histories, compare) for history in choices),
        strangers=strangers,
    )


def _group(records: Sequence[Record[Source]], compare: Comparison[Source], terms: Terms) -> list[History[Source]]:
    chosen = _find_named(records, terms.consent.survivor_for(LossKind.ORIGINAL_DATA))
    is_disputed = any(record.is_serving and may_be(record.is_disputed) for record in records)
    # Members that differ from each other cannot stand for a stopped one that the operator has chosen.
    if chosen and not chosen.is_serving and is_disputed:
        others = [record for record in records if record is not chosen]
        return [*find_histories(others, compare, shares_past=terms.shares_past), History((chosen,))]
    return find_histories(records, compare, shares_past=terms.shares_past)


def _has_several_quorums(records: Sequence[Record[Source]]) -> bool:
    """Return whether two clusters serve. Clients may depend on either, even on one without writes."""
    return len({record.quorum for record in records} - {None}) > 1


def _find_originals(histories: Sequence[History[Source]], compare: Comparison[Source]) -> Sequence[History[Source]]:
    """Leave out the clusters that emptied machines have bootstrapped. They lack the old data, whatever their revision."""
    originals = []
    for history in histories:
        if not any(is_younger(history, other, compare) for other in histories):
            originals.append(history)
    return originals or histories


def _find_named_history(
    histories: Sequence[History[Source]], records: Sequence[Record[Source]], compare: Comparison[Source], terms: Terms
) -> History[Source] | None:
    """Return the history of the survivor that the operator has named; None if there is none that may be chosen."""
    named = _find_named(records, terms.consent.survivor)
    if named is None:
        return None
    # A snapshot stands for its own revision, unless it is shown to be part of the only history.
    if named.is_spare and (len(histories) > 1 or named in histories[0].assumed):
        return gather(named, records, compare)
    containing = [history for history in histories if named in history.records]
    if terms.may_go_back:
        return gather(named, records, compare) if len(containing) > 1 else containing[0]
    if terms.shares_past:
        containing = [history for history in containing if named in list_own(history, histories, compare)]
    if not containing:
        return None  # It fits several histories, and does not say which of them is wanted.
    history = containing[0]
    if _is_known_original(history, histories, compare):
        return history
    if history.is_blank:
        return None  # An empty cluster must never replace the data.
    # A key that was left in the inventory must not discard the original for a copy or a bootstrap.
    return history if terms.consent.allows(LossKind.ORIGINAL_DATA) else None


def _is_known_original(
    history: History[Source], histories: Sequence[History[Source]], compare: Comparison[Source]
) -> bool:
    if history.newest.owner != "":
        return False  # It was copied from another machine, or that is unknown.
    if is_origin_unknown(history, histories, compare):
        return False
    return history in _find_originals(histories, compare)


def _recommend(histories: Sequence[History[Source]], compare: Comparison[Source]) -> History[Source]:
    """Return a history that contains the others, the working quorum's if possible, or else the one with the most data."""
    originals = _find_originals(histories, compare)
    undamaged = [history for history in originals if not history.best.is_damaged] or originals
    ranked = sorted(undamaged, key=_rank_history)
    damaged = [history for history in originals if history not in undamaged]  # Keeping one takes a salvage.
    results = {}
    for history in (*ranked, *damaged):
        results[history] = weigh(history, histories, compare)
        if results[history].losing:
            continue
        if history in damaged and any(_serves_all_known(results[rival], history, compare) for rival in ranked):
            continue  # Damage always leaves a doubt. That is no reason to stop a quorum for a salvage.
        return history

    # Every choice loses writes, so the operator has to decide. The revision only suggests where most was written.
    # That is not enough to advise a salvage, which must also lose fewer keys than any other choice.
    fewest = min(results[history].lost_keys for history in ranked)
    # A count of 0 means here that the keys could not be compared.
    worth_salvaging = [history for history in damaged if 0 < results[history].lost_keys < fewest]
    wanted = [history for history in ranked + worth_salvaging if not history.is_unwanted] or ranked
    return max(
        wanted, key=lambda history: (history.best.stored.revision, history.is_serving, -len(results[history].losing))
    )


def _serves_all_known(keeping: Keeping[Source], damaged: History[Source], compare: Comparison[Source]) -> bool:
    """Return whether a history serves, and has every write that can still be read in a damaged one."""
    if keeping.kept is None or not keeping.kept.is_serving or keeping.lost_keys:
        return False
    serving = keeping.kept.best
    for record in damaged.records:
        if record.stored.is_ahead_of(serving.stored) or compare.has_later_writes(record, serving):
            return False
    return True


def _rank_history(history: History[Source]) -> tuple[int, ...]:
    """Return the order of preference among histories that lose nothing. The lowest comes first."""
    return (
        history.is_unwanted,  # The operator means to do without these machines.
        not history.voter,  # A new cluster can be forced only on a voter.
        history.is_copy,  # A copy has the ID of another machine's member.
        not history.is_serving,  # Keeping a working quorum spares its clients an outage.
        -history.best.stored.revision,
        -len(history.records),  # Fewer members have to be replaced.
    )


def _find_newer_database(
    records: Sequence[Record[Source]], history: History[Source], compare: Comparison[Source], terms: Terms
) -> Record[Source] | None:
    """Return the named or else the newest database without a WAL, if it has more data than a history."""
    newer = [record for record in records if record.is_loose and compare.has_later_writes(record, history.best)]
    named = _find_named(newer, terms.consent.survivor_for(LossKind.ORIGINAL_DATA))
    return named or max(newer, key=lambda record: (record.stored.revision, record.last[1]), default=None)


def weigh(kept: History[Source], histories: Sequence[History[Source]], compare: Comparison[Source]) -> Keeping[Source]:
    """Return what one history lacks of the rest."""
    others = []
    for history in histories:
        # A copy from before the two parted cannot have what the other has written since.
        own = History(tuple(record for record in kept.records if record not in history.records) or kept.records).best
        for part in _list_discarded_parts(history, kept):
            # No user has written to a blank cluster, so no key has to be read.
            lacks = Shortfall() if part.is_blank else compare.find_shortfall(own, part.best)
            others.append((part, lacks))
    return Keeping(kept, tuple(others))


def _list_discarded_parts(history: History[Source], kept: History[Source]) -> Iterator[History[Source]]:
    """Yield the undamaged copies together, and each damaged one alone. It may have keys that its peers never received."""
    discarded = [record for record in history.records if record not in kept.records]
    undamaged = tuple(record for record in discarded if not record.is_damaged)
    if undamaged:
        yield replace(history, records=undamaged)
    for record in discarded:
        if record.is_damaged:
            yield replace(history, records=(record,))


def _is_history_decided(decision: Decision[Source], terms: Terms, *, needs_name: bool) -> bool:
    """Return whether the operator has decided enough. A possible loss needs both a named survivor and its acceptance."""
    if _has_unaccepted_loss(decision):
        kind = LossKind.HISTORY_BY_NAME if terms.is_name_enough else LossKind.OTHER_HISTORY
        return decision.is_named and terms.consent.allows(kind)
    return decision.is_named or not (needs_name or decision.losing)


def _has_unaccepted_loss(keeping: Keeping[Source]) -> bool:
    """Return whether writes may be lost to whose loss no earlier run has recorded the consent."""
    for history, lacks in keeping.others:
        if lacks.is_loss and not all(record.is_loss_accepted for record in history.records):
            return True
    return False


def _needs_name(kept: History[Source], keeping: Keeping[Source], compare: Comparison[Source], terms: Terms) -> bool:
    """Return whether the operator has to name the survivor even if no write is lost."""
    others = [history for history, _ in keeping.others]
    if others and terms.is_name_enough:
        return True  # The name is the only consent that such a caller ever gets for discarding data.
    is_borrowed = compare.is_quorum_borrowed(kept, others)
    if is_borrowed is None:
        is_borrowed = kept.is_serving and any(history.is_serving for history in others)
    if is_borrowed:
        return True  # The kept members serve clients, and would lose their quorum with the discarded ones.
    return any(_may_be_wanted(history, kept, compare) for history in others)


def _may_be_wanted(history: History[Source], kept: History[Source], compare: Comparison[Source]) -> bool:
    """Return whether the operator may prefer a history to the kept one."""
    if history.is_blank:
        return False  # No user has written to it, so it cannot be chosen at all.
    if history.is_serving:
        return True  # Clients may depend on it.
    if all(may_be(record.is_unwanted) for record in kept.records):
        return True  # The operator meant to do without the very machines that would be kept.
    if kept.best.is_damaged and not history.best.is_damaged and not is_younger(history, kept, compare):
        return True  # The kept data needs a salvage, and the other could simply start.
    for record in history.records:
        if may_be(record.was_chosen):
            return True  # An earlier recovery wanted this data.
        if compare.may_serve_elsewhere(record, kept.best):
            return True  # Its members on unreachable machines may be serving clients.
    if kept.is_serving:
        return False  # The remaining reasons are too weak to question a working quorum.
    if any(may_be(record.is_restored) for record in history.records):
        return True  # Someone has restored it on purpose.
    return may_be(kept.best.is_disputed)  # etcd itself doubts the kept data.


def _find_strangers(
    kept: History[Source], keeping: Keeping[Source], compare: Comparison[Source], terms: Terms
) -> tuple[str, ...]:
    """Return the copies of unrelated clusters that no decision names. They may have been given by mistake."""
    others = [history for history, _ in keeping.others]
    strangers = []
    for history, lacks in keeping.others:
        if not lacks.is_loss:
            continue  # Discarding it loses nothing, even if it is another cluster's.
        if not may_be(compare.is_unrelated(history, kept, others)):
            continue  # It has split from the kept cluster.
        # A common key or `--accept-loss` is enough for a stopped cluster. A running one may serve another application.
        is_dispensable = lacks.has_common_key or terms.consent.allows(LossKind.UNRELATED_CLUSTER)
        if is_dispensable and not may_be(history.best.is_running):
            continue
        strangers += sorted(record.name for record in history.records if not record.is_replaced)
    return tuple(strangers)


def propose_survivor(history: History[Source], compare: Comparison[Source]) -> Record[Source]:
    """Return the copy to name for a history. A voter is preferred, because only a voter can be forced."""
    if history.voter is None:
        return history.best
    for record in history.records:
        # Naming the voter would accept the loss of what damaged data has beyond it.
        if record.is_damaged and compare.has_later_writes(record, history.voter):
            return record
    return history.voter


# The survivor


def _choose_survivor(
    decision: Decision[Source], kept: History[Source], compare: Comparison[Source], terms: Terms
) -> Decision[Source]:
    eligible = [record for record in kept.records if record.is_eligible]
    survivor = _find_serving(kept)
    if survivor is None and terms.forces:
        survivor = _find_named(eligible, terms.consent.survivor)
    if survivor is None and eligible:
        survivor = _best(eligible)

    later: tuple[Record[Source], ...] = ()
    if survivor and survivor.is_serving and survivor.is_damaged:  # Every member that joins would copy the damage.
        return replace(decision, survivor=survivor, needs_salvage=True)
    if survivor:
        stopped = [record for record in kept.records if record is not survivor and not record.is_serving]
        later = tuple(record for record in stopped if compare.has_later_writes(record, survivor))
    rescued = _find_named(later, terms.consent.survivor_for(LossKind.ORIGINAL_DATA))
    # Together with such a survivor, `--accept-loss` is meant for what the salvage loses.
    consent = _NO_CONSENT if rescued else terms.consent
    undecided = tuple(record for record in later if not _may_lose(record, kept, consent))
    decision = replace(decision, survivor=survivor, later=later, undecided=undecided, rescued=rescued)

    is_serving = survivor is not None and survivor.is_serving
    if terms.forces and not is_serving:
        return _check_force(decision, kept.records, compare, terms.consent)
    # A salvage stops a working cluster, and a repair loses the writes. Neither happens unasked.
    contested = undecided
    if not is_serving:
        # The cluster is down anyway, so only damaged data has to be asked for. A machine that stays stopped cannot be named.
        contested = tuple(
            record for record in undecided if record.is_damaged and not consent.keeps_stopped(record.name)
        )
    if contested and not rescued:
        return _ask_about_later_writes(decision, contested[0], kept, terms.consent)

    decision = replace(decision, needs_salvage=bool(rescued or undecided))
    named = terms.consent.survivor
    is_name_wrong = bool(named) and not (decision.is_named or _find_named(kept.records, named))
    if survivor and not is_serving and is_name_wrong:  # The operator expects the data where there is none.
        return _ask_for_eligible(decision, survivor)
    return decision


def _ask_about_later_writes(
    decision: Decision[Source], newest: Record[Source], kept: History[Source], consent: Consent
) -> Decision[Source]:
    flags = flags_for(LossKind.ORIGINAL_DATA, newest.name)
    # As between two histories, the flags keep a serving member that the operator has already named.
    if not newest.is_damaged and consent.survivor in _list_serving_names(kept):
        flags = flags_for(LossKind.OTHER_HISTORY, consent.survivor)
    return replace(decision, question=Question.LATER_WRITES, subject=newest, flags=flags)


def _ask_for_eligible(decision: Decision[Source], best: Record[Source]) -> Decision[Source]:
    return replace(decision, question=Question.NOT_ELIGIBLE, subject=best, flags=Decisions(survivor=best.name))


def _list_serving_names(history: History[Source]) -> list[str]:
    names: list[str] = []
    for record in history.records:
        if record.is_serving:
            names += record.names
    return names


def _best(records: Sequence[Record[Source]]) -> Record[Source]:
    """Return the copy of the highest rank; on a tie, the first."""
    return max(records, key=lambda record: record.rank)


def _may_lose(record: Record[Source], kept: History[Source], consent: Consent) -> bool:
    """Return whether the operator does without the writes that only this copy of the kept history has."""
    if record.is_loss_accepted:
        return True  # A resumed run does not ask again.
    if record.is_backup:
        return consent.allows(LossKind.NEWER_BACKUP)
    if record.is_damaged:
        return consent.allows(LossKind.DAMAGED_MEMBER)
    # `--accept-loss` alone never covers the writes of an intact member. The quorum has to be chosen over it.
    return consent.allows(LossKind.OTHER_HISTORY, naming=_list_serving_names(kept))


def _check_force(
    decision: Decision[Source], records: Sequence[Record[Source]], compare: Comparison[Source], consent: Consent
) -> Decision[Source]:
    """Add the first objection to forcing a new cluster from the survivor."""
    eligible = [record for record in records if record.is_eligible]
    stopped = [record for record in records if consent.keeps_stopped(record.name)]
    demanded = _find_named(records, consent.survivor_for(LossKind.INELIGIBLE_SURVIVOR))
    if not eligible:
        if stopped:  # It must not be started, so only a replay of its WAL elsewhere keeps its writes.
            return replace(decision, question=Question.ONLY_STOPPED, subject=_best(stopped))
        return replace(decision, question=Question.NOT_FORCEABLE, subject=demanded or _best(records))

    best = _best(eligible)
    gives_up_stopped = consent.allows(LossKind.DAMAGED_MEMBER)
    # Declaring a machine lost does not give up the writes that could be read there.
    if not gives_up_stopped and any(compare.has_later_writes(record, best) for record in stopped):
        return replace(decision, question=Question.STOPPED_AHEAD, subject=_best(stopped))
    # Another member may stand in for the demanded one only if it has all of that data.
    if demanded and demanded.keepable > best.keepable:
        return replace(decision, question=Question.NOT_FORCEABLE, subject=demanded)
    # Otherwise a member would be forced that the operator has not asked for.
    if consent.survivor and not demanded and not _find_named(eligible, consent.survivor):
        return _ask_for_eligible(decision, best)
    # A member that cannot be forced may still have acknowledged writes.
    rivals = [record for record in records if not (gives_up_stopped and record in stopped)]
    if any(record in rivals for record in decision.later) and not consent.allows(LossKind.NEWER_WAL):
        return replace(decision, question=Question.BEHIND, subject=_best(rivals))
    return decision
