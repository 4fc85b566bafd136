"""Group copies into histories. This is the first step of `decide`.

Invariant: two copies are in one history only if nothing that was read keeps them from being used together. Equal IDs
show nothing, because a bootstrap, a restore and a copy all keep them.
"""

from collections.abc import Sequence
from dataclasses import replace
from itertools import product

from requorum.etcd.survival.comparison import Comparison, Link
from requorum.etcd.survival.records import History, Record, Source


def find_histories(
    records: Sequence[Record[Source]], compare: Comparison[Source], *, shares_past: bool = True
) -> list[History[Source]]:
    """Return the histories of the copies that have writes, those of members first. See `Terms.shares_past`."""
    written = [record for record in records if record.has_writes]
    own = [record for record in written if not record.owner]
    histories = _split(own, own if shares_past else None, compare)

    # Nothing can be made of the newest copy, and the ones that are only assumed to precede it differ from each other.
    if len(histories) == 1 and not _has_own_base(histories[0], compare):
        [history] = histories
        fallbacks = _split([record for record in own if record in history.assumed], own, compare)
        if len(fallbacks) > 1:
            shown = [record for record in own if record not in history.assumed]
            histories = [gather(history.newest, shown, compare), *fallbacks]

    # Raft cannot tell a copy of a member from that member, so it joins no history.
    copied = _order([record for record in written if record.owner], compare)
    return histories + [History((record,)) for record in copied]


def gather(newest: Record[Source], records: Sequence[Record[Source]], compare: Comparison[Source]) -> History[Source]:
    """Return a copy with those of the others that can be used with it."""
    ordered = _order(records, compare)
    reached = _follow(newest, ordered, compare, (Link.SHOWN, Link.ASSUMED))
    shown = _follow(newest, reached, compare, (Link.SHOWN,))
    return History(tuple(reached), assumed=tuple(record for record in reached if record not in shown))


def is_younger(history: History[Source], other: History[Source], compare: Comparison[Source]) -> bool:
    """Return whether emptied machines of the other history have bootstrapped this one."""
    for record in history.records:
        if any(compare.has_bootstrapped_since(record, original) for original in other.records):
            return True
    # A cluster to which no user has written is never the original, even if it has other addresses.
    return history.is_blank and not other.is_blank


def is_origin_unknown(
    history: History[Source], histories: Sequence[History[Source]], compare: Comparison[Source]
) -> bool:
    """Return whether nothing rules out that emptied machines of another history have bootstrapped this one."""
    for other in histories:
        if other is history or is_younger(other, history, compare):
            continue
        for record, original in product(history.records, other.records):
            if compare.has_bootstrapped_since(record, original) is None:
                return True
    return False


def list_own(
    history: History[Source], histories: Sequence[History[Source]], compare: Comparison[Source]
) -> list[Record[Source]]:
    """Return the copies by which a history can be chosen, because they belong with no other."""
    rivals = [record for other in histories if other is not history for record in other.records]
    outsiders = [record for record in dict.fromkeys(rivals) if record not in history.records]
    own = []
    for record in history.records:
        if record in rivals:
            continue  # It is from before the histories parted.
        if len(gather(record, outsiders, compare).records) > 1:
            continue  # Choosing it would discard a copy that it does not contradict.
        own.append(record)
    # Every history needs a name by which the operator can choose it.
    return own or [history.newest]


def _split(
    records: Sequence[Record[Source]], shared: Sequence[Record[Source]] | None, compare: Comparison[Source]
) -> list[History[Source]]:
    """Begin a history with the newest copy that is in none yet, until all are. Each takes from `shared`, if given."""
    histories: list[History[Source]] = []
    remaining = sorted(records, key=lambda record: record.is_spare)
    while remaining:
        newest = min(remaining, key=lambda record: _is_outdated(record, remaining, compare))
        history = gather(newest, shared or remaining, compare)
        if histories:
            first = histories[0].records
            before = [record for record in first[1:] if not compare.is_newer(newest, record)]
            history = replace(history, evidence=compare.find_conflict([first[0], *before], newest))
        histories.append(history)
        remaining = [record for record in remaining if record not in history.records]
    return histories


def _order(records: Sequence[Record[Source]], compare: Comparison[Source]) -> list[Record[Source]]:
    """Return the newest first. The checks compare a copy with those that have at least as much data."""
    return sorted(records, key=lambda record: sum(compare.is_newer(other, record) for other in records))


def _is_outdated(record: Record[Source], records: Sequence[Record[Source]], compare: Comparison[Source]) -> bool:
    return any(compare.is_newer(other, record) and compare.link(other, record) is not Link.NONE for other in records)


def _has_own_base(history: History[Source], compare: Comparison[Source]) -> bool:
    return any(compare.is_base(record) for record in history.records if record not in history.assumed)


def _follow(
    newest: Record[Source], records: Sequence[Record[Source]], compare: Comparison[Source], links: Sequence[Link]
) -> list[Record[Source]]:
    """Return the copies that these kinds of links lead to, and that conflict with none that was reached before."""
    reached = [newest]
    rejected = []
    for newer in reached:  # The list grows.
        for older in records:
            if older in reached or older in rejected or compare.link(newer, older) not in links:
                continue
            if _can_join(reached, older, compare) and not _belongs_to_original(reached, older, records, compare):
                reached.append(older)
            else:
                rejected.append(older)
    return reached


def _can_join(history: Sequence[Record[Source]], record: Record[Source], compare: Comparison[Source]) -> bool:
    for member in history:
        # They were seen to serve different data, even if their files look related.
        if None not in (member.quorum, record.quorum) and member.quorum != record.quorum:
            return False
        # A start would let the later term overwrite acknowledged writes.
        if _has_forgotten(member, record) or _has_forgotten(record, member):
            return False
    return not compare.find_conflict(history, record)


def _has_forgotten(record: Record[Source], other: Record[Source]) -> bool:
    """Return whether a member is from a later term than another, but lacks writes that the other has committed.

    Raft rules that out, unless an emptied voter has elected a member that was behind.
    """
    if record.is_spare or other.is_spare:
        return False  # A restore begins the terms again, so a snapshot's term shows nothing.
    if other.is_serving:
        return False  # Its copy may simply have been taken later.
    if not 0 < other.last[0] < record.last[0]:
        return False  # A member that has seen no later election may simply lag. A term of 0 is unknown.
    if record.is_damaged:
        return False  # The writes may be in the part of its files that cannot be read.
    if record.reach.revision <= 1:
        return False  # Its revision is unknown, or it is empty. Neither is a history of its own.
    return record.lacks(other)


def _belongs_to_original(
    history: Sequence[Record[Source]],
    record: Record[Source],
    records: Sequence[Record[Source]],
    compare: Comparison[Source],
) -> bool:
    """Return whether a member has bootstrapped this history with its new WAL, while its database is still the old one."""
    if not record.has_new_wal:
        return False
    for original in records[: records.index(record)]:
        is_original = is_younger(History(tuple(history)), History((original,)), compare)
        if is_original and _can_join([original], record, compare):
            return True
    return False
