"""Order the snapshots that were found, and word the offer to restore one."""

import math
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field

from requorum.common import invocation
from requorum.common.text import and_more, size
from requorum.common.times import age
from requorum.common.wording import lines
from requorum.etcd.storage.descent import Relation, State, relate

_SHOWN, _SHOWN_OTHERS = 8, 3
_COMPARED = 8
"""How many of the last written snapshots are compared by content. On a host, each takes several round trips."""
_FIRST = "These snapshots were found, highest revision first:"
_OTHER = (
    "These have other member IDs: they are from another cluster, or a restore lies in between. "
    "Their revisions cannot be compared with those above, so check which you need:"
)
_UNREAD = "These files may contain the newest snapshot, but they are damaged or would take too long to read here:"
_UNOPENED = "These could not be searched, and may contain the newest snapshot:"


@dataclass(frozen=True, slots=True)
class FoundSnapshot:
    """Something that `--restore` accepts. It has not been verified."""

    source: str
    """The value for `--restore`."""
    age: float
    """The seconds since a backup with a manifest was taken, or since any other file was modified."""
    size: int
    has_checksum: bool = True
    revision: int | None = None
    """None if the file was not read."""
    member_ids: frozenset[int] = frozenset()
    """Its members, including removed ones. Two snapshots of one history have some in common."""
    cluster_id: str = ""
    """Known only for a backup with a manifest."""
    consistent_index: int = 0
    is_encrypted: bool = False
    is_after_loss: bool = False
    """It is the backup of a cluster that had lost its data, so its revision does not make it newer."""
    is_doubted: bool = False
    """Its manifest records a doubt about its data."""
    may_be_foreign: bool = False
    """Nothing shows whose it is: it has no manifest, and any cluster with loopback peer URLs can have its IDs."""
    state: State | None = field(default=None, compare=False, repr=False)
    """None if its records cannot be read during a search."""
    fault: str = ""
    """Why this file or directory could not be opened. It may then be anything, and has no age or size."""

    @classmethod
    def unopened(cls, source: str, fault: str) -> FoundSnapshot:
        return cls(source, age=math.inf, size=0, fault=fault)


def list_snapshots(snapshots: Sequence[FoundSnapshot]) -> tuple[str, FoundSnapshot | None]:
    """Return the list for the operator, and the snapshot to suggest; None if no revision is known."""
    histories = _histories([snapshot for snapshot in snapshots if snapshot.revision is not None])
    ordered = [snapshot for history in histories for snapshot in history]
    # A recovery copies each member's database, so the newest copy may be of the damaged data itself.
    best = next((snapshot for snapshot in ordered if snapshot.has_checksum), next(iter(ordered), None))
    text = []
    for history in histories[:_SHOWN]:
        heading = _FIRST if history is histories[0] else _OTHER
        text += [heading, *_rows(history, _SHOWN if history is histories[0] else _SHOWN_OTHERS, best)]
    unread = [snapshot for snapshot in snapshots if snapshot.revision is None and not snapshot.fault]
    if unread:
        unread.sort(key=lambda snapshot: snapshot.age)
        text += [_UNREAD, *_rows(unread, _SHOWN_OTHERS if histories else _SHOWN, None)]
    if unopened := list(dict.fromkeys(snapshot for snapshot in snapshots if snapshot.fault)):
        text += [_UNOPENED, *_rows(unopened, _SHOWN_OTHERS, None)]
    return lines(*text), best


def _histories(snapshots: Sequence[FoundSnapshot]) -> list[list[FoundSnapshot]]:
    """Group snapshots by history, each with its highest revision first.

    The history that began last comes first. Its oldest file dates it, so that one fresh copy does not change the order.
    """
    histories: list[list[FoundSnapshot]] = []
    for snapshot in sorted(snapshots, key=lambda snapshot: (not snapshot.cluster_id, -len(snapshot.member_ids))):
        if history := next((history for history in histories if _has_same_ids(snapshot, history[0])), None):
            history.append(snapshot)
        else:
            histories.append([snapshot])
    for history in histories:
        history.sort(key=_rank)
    return sorted(histories, key=lambda history: (history[0].is_after_loss, max(snapshot.age for snapshot in history)))


def _rank(snapshot: FoundSnapshot) -> tuple[float, ...]:
    revision = snapshot.revision or 0
    return snapshot.is_after_loss, -revision, not snapshot.has_checksum, not snapshot.cluster_id, snapshot.age


def _has_same_ids(snapshot: FoundSnapshot, other: FoundSnapshot) -> bool:
    if snapshot.cluster_id and other.cluster_id:
        return snapshot.cluster_id == other.cluster_id
    return snapshot.member_ids == other.member_ids or not snapshot.member_ids.isdisjoint(other.member_ids)


def find_rival(best: FoundSnapshot, snapshots: Sequence[FoundSnapshot]) -> FoundSnapshot | None:
    """Return the last written snapshot that has the IDs of `best`, but may be from a history that has replaced it."""
    others = [other for other in snapshots if other is not best and other.revision and _has_same_ids(other, best)]
    others = [other for other in others if other.has_checksum or not best.has_checksum]
    others = [other for other in others if best.is_after_loss or not other.is_after_loss]
    for number, other in enumerate(sorted(others, key=lambda other: other.age)):
        relation = Relation.UNKNOWN
        if best.state and other.state and number < _COMPARED:
            relation = relate(other.state, best.state)
        is_later = other.age <= best.age and other.revision != best.revision
        if relation is Relation.DIFFERENT or (is_later and relation is not Relation.SAME):
            return other
    return None


def offer_both(best: FoundSnapshot, rival: FoundSnapshot, command_for: Callable[[FoundSnapshot], str]) -> str:
    """Return the choice between two snapshots whose revisions cannot be compared."""
    warning = ""
    if (rival.revision or 0) < (best.revision or 0):
        warning = (
            f"{rival.source} has a lower revision than {best.source}. Use it only if it was taken after a restore, "
            "and not of a cluster that had lost its data."
        )
    return lines(
        f"{best.source} is not known to continue {rival.source}. If the cluster was restored between the two, "
        "the higher revision may be the abandoned one.",
        warning,
        "Choose the history that has your data:",
        describe_snapshot(rival),
        f"    {command_for(rival)}",
        describe_snapshot(best),
        f"    {command_for(best)}",
    )


def restore_command(snapshot: FoundSnapshot, to_revision: str | None = None) -> str:
    needs_key = snapshot.is_encrypted
    return invocation.command("recovery", restore=snapshot.source, to_revision=to_revision, needs_key=needs_key)


def describe_found(snapshots: Sequence[FoundSnapshot], searched: Sequence[str], *, recommends: bool = True) -> str:
    """Return the list of snapshots and, with `recommends`, the command that restores the best one."""
    if not snapshots:
        return f"No snapshot was found in {', '.join(searched)}."
    text, best = list_snapshots(snapshots)
    if best and (rival := find_rival(best, snapshots)):
        return lines(text, offer_both(best, rival, restore_command))
    if not recommends:
        return text
    if best is None:
        latest = min(snapshots, key=lambda snapshot: snapshot.age)
        if latest.fault:
            return lines(text, "Make them readable, and run the same command again.")
        plan = invocation.command("plan", restore=latest.source, needs_key=latest.is_encrypted)
        return lines(text, "To verify one and see its revision, run:", f"  {plan}")
    has_copies = best.has_checksum and not all(snapshot.has_checksum for snapshot in snapshots)
    return lines(
        text,
        f"Restore {best.source} only if you know that it is from this cluster." if best.may_be_foreign else "",
        "A restore verifies its snapshot before any change. "
        f"To restore the first{' that has a checksum' if has_copies else ''}, run:",
        f"  {restore_command(best)}",
    )


def _rows(snapshots: Sequence[FoundSnapshot], limit: int, best: FoundSnapshot | None) -> list[str]:
    rows = [
        describe_snapshot(snapshot) for index, snapshot in enumerate(snapshots) if index < limit or snapshot is best
    ]
    return [*rows, f"  {and_more(len(snapshots) - len(rows))}" if len(snapshots) > len(rows) else ""]


def describe_snapshot(snapshot: FoundSnapshot) -> str:
    if snapshot.fault:
        return f"  {snapshot.source} ({snapshot.fault})"
    details = [] if snapshot.revision is None else [f"revision {snapshot.revision}"]
    details += [
        f"{'taken' if snapshot.cluster_id else 'file modified'} {age(max(0, snapshot.age))} ago",
        size(snapshot.size),
    ]
    details += [] if snapshot.has_checksum else ["a copy without a checksum"]
    details += ["encrypted"] if snapshot.is_encrypted else []
    details += ["taken after the cluster had lost its data"] if snapshot.is_after_loss else []
    details += ["its data is not verified, and may be wrong"] if snapshot.is_doubted else []
    details += ["of an unknown cluster, as its peer URL is a loopback address"] if snapshot.may_be_foreign else []
    return f"  {snapshot.source} ({', '.join(details)})"
