"""Data that cannot belong to one history, usually because a snapshot was restored on only some hosts.

Only one history can be kept, and the operator has to choose it.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence

from requorum.diagnosis.hazards.misplaced_data import move_aside_steps
from requorum.diagnosis.verdict.lineage import is_half_forced, last_committed
from requorum.diagnosis.wording import RERUN, lines, names_of
from requorum.etcd.bump import MARGIN
from requorum.etcd.storage.data_dir import DataDir
from requorum.facts.api import MemberList
from requorum.facts.host import HostFacts
from requorum.problems import Problem


def restored_next_to_quorum(current: Sequence[HostFacts], anchor: HostFacts, listed: MemberList) -> list[Problem]:
    """Return a problem if a snapshot was restored on a listed member while the quorum kept its own WAL."""
    index = anchor.api.status.raft_index if anchor.api.status is not None else 0
    members = {m.id for m in listed.members}
    restored = [
        (f, f.data)
        for f in current
        if f.data is not None and not f.data.error and f.data.node_id in members and not f.api.is_healthy
        if f.data.is_freshly_restored and f.data.last_committed < index
    ]
    if not restored:
        return []
    reasons = [_describe_restored(f.name, data) for f, data in restored]
    reasons.append(f"The healthy members are at entry {index}.")
    return [_diverged(reasons, [f for f, _ in restored], [f for f in current if f.api.is_healthy])]


def find_divergence(readable: Sequence[tuple[HostFacts, DataDir]], *, may_start: bool) -> list[Problem]:
    """Return a problem if the databases and WALs of stopped members do not fit together.

    The bootstrap entries are the same in a restored WAL and in the original, so no single entry reveals the restore. If
    the members were started together, the restored database would get some writes twice, or never.

    `may_start` says whether members may be started with this data. It is False for a copy in another directory.
    """
    written = [
        (f, data) for f, data in readable if data.last and data.db and not data.unwritten and not is_half_forced(f)
    ]
    written.sort(key=lambda pair: pair[1].last or (0, 0), reverse=True)
    for position, (newer, newer_data) in enumerate(written):
        reasons = {
            f.name: reason
            for f, data in written[position + 1 :]
            if (
                reason := _why_incompatible(
                    f, data, newer.name, newer_data, may_start=may_start, is_newest=not position
                )
            )
        }
        if reasons:
            diverged = [f for f, _ in written if f.name in reasons]
            return [_diverged(reasons.values(), diverged, [f for f, _ in written if f.name not in reasons])]
    return []


def _why_incompatible(
    facts: HostFacts, data: DataDir, newer_name: str, newer: DataDir, *, may_start: bool, is_newest: bool
) -> str:
    """Return why `data` may not share a history with `newer`, whose WAL ends later; empty if nothing suggests that.

    `is_newest` says that no WAL ends later than that of `newer`. Only then must it contain everything committed: a
    leader has what was committed before its term, but an earlier leader may lack what was committed after it.
    """
    name = facts.name
    if newer_name in facts.unrelated_to:
        return (
            f"{name} ({_position(data)}) and {newer_name} ({_position(newer)}) have no WAL entry in common. "
            "They have different records at the same revision."
        )
    newer_end = newer.log.last_index if newer.log else 0
    if data.is_freshly_restored and data.log is not None and newer_end > data.log.last_index:
        return (
            f"{_describe_restored(name, data)} "
            f"The WAL of {newer_name} continues to entry {newer_end} ({_position(newer)})."
        )
    committed = min(last_committed(facts, data), (data.last or (0, 0))[1])
    if is_newest and committed > newer_end:
        return (
            f"{name} has committed entry {committed}. "
            f"The WAL of {newer_name} is from a later term, but ends before that entry ({_position(newer)})."
        )
    known, later = ({(m.id, m.is_learner) for m in one.eventual_members} for one in (data, newer))
    # No member is added or promoted without the only voter. A member that was removed since will not be started. A copy
    # in another directory may well date from when the member was alone.
    if may_start and data.is_only_voter and later - known and data.node_id in {member_id for member_id, _ in later}:
        return (
            f"{name} has data from when it was the only voter ({_position(data)}), and would serve alone. "
            f"{newer_name} knows of other members."
        )
    if _is_removed_before_bump(data, newer):
        return ""
    # In one history the same entries produce the same revisions, at most one each. One more is tolerated, because etcd
    # 3.5.0 to 3.5.2 could save an entry's index before its revision.
    early, late = sorted((one.consistent_index or 0, one.revision or 0) for one in (data, newer))
    if -1 <= late[1] - early[1] <= late[0] - early[0] + 1:
        return ""
    return (
        f"{name} is at {_position(data)}, and {newer_name} is at {_position(newer)}. "
        "One WAL cannot produce both databases."
    )


def _is_removed_before_bump(data: DataDir, newer: DataDir) -> bool:
    """Return whether `newer` has removed this member, and has a revision that only a later bump can explain."""
    db = newer.db
    return db is not None and data.node_id in db.removed and db.compact_revision - (data.revision or 0) > MARGIN // 2


def _describe_restored(name: str, data: DataDir) -> str:
    return (
        f"{name} has a restored snapshot ({_position(data)}), and its WAL only bootstraps a cluster. "
        "Nothing shows that the other members continue from that snapshot."
    )


def _position(data: DataDir) -> str:
    return f"revision {data.revision} after entry {data.consistent_index}"


def _diverged(reasons: Iterable[str], diverged: Sequence[HostFacts], rest: Sequence[HostFacts]) -> Problem:
    """Return the problem. Keeping `diverged` is offered only if it is at a higher revision than `rest`."""
    one, other = names_of(diverged), names_of(rest)
    one_revision, other_revision = _highest_revision(diverged), _highest_revision(rest)
    keep_diverged = lines(
        f"To keep {one} (revision {one_revision}, the higher one), stop etcd on {other}.", move_aside_steps(rest), RERUN
    )
    remedy = lines(
        f"Do not start etcd on {one} together with {other}. Their data would mix, and members would respond differently.",
        "The two cannot be merged. Keep one and move the other aside.",
        keep_diverged if one_revision > other_revision else "",
        f"To keep {other} (revision {other_revision}), stop etcd on {one}.",
        move_aside_steps(diverged),
        RERUN,
    )
    return Problem("diverged-data", "", lines(*reasons), remedy)


def _highest_revision(hosts: Sequence[HostFacts]) -> int:
    sources = (f.api.status or f.data for f in hosts)
    return max((source.revision or 0) if source is not None else 0 for source in sources)
