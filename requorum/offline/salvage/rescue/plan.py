"""Plan a rescue: choose the files of one history, combine them, and say what may be lost. Changes nothing.

Invariant: a result is complete only if every revision is accounted for, and nothing in it depends on a guess.
"""

from collections.abc import Iterator, Sequence
from functools import partial
from typing import NamedTuple

from requorum.common.text import plural
from requorum.etcd.storage.backend import read_member
from requorum.etcd.storage.errors import DataError
from requorum.etcd.storage.wal.stretch import Stretch
from requorum.etcd.versions import NEWEST_REHEARSED, capabilities
from requorum.offline.salvage.rescue.anchors import Outline
from requorum.offline.salvage.rescue.cluster_state import AUTH_BUCKETS, ClusterState
from requorum.offline.salvage.rescue.history import History
from requorum.offline.salvage.rescue.kinship import Kinship, compare_histories
from requorum.offline.salvage.rescue.outcome import LEASE_SECONDS, Outcome
from requorum.offline.salvage.rescue.replay import Replay
from requorum.offline.salvage.rescue.result import Database, Rescue
from requorum.offline.salvage.rescue.tree import Tree

_SHOWN = 3
"""How many ranges of revisions a sentence names."""


class _Placed(NamedTuple):
    """A stretch of the WAL that belongs to the rescued history."""

    outline: Outline
    anchors: dict[int, int]
    """The revision that each anchor made, by its index."""
    known: dict[int, int]
    """The revision before some other entries, by their index."""


class _End(NamedTuple):
    """How far the pages and the WAL reach together."""

    last_index: int
    is_linked: bool
    """The WAL continues the database without a gap."""


def plan_rescue(databases: Sequence[Database], stretches: Sequence[Stretch] = (), version: str = "") -> Rescue:
    """Return what can be rescued. The same inputs give the same result.

    Args:
        databases: The members' databases and any backups. Those of another history are left out.
        stretches: The parts of the cluster's WAL, latest first.
        version: The version of the etcd that wrote them.

    Raises DataError if no key can be rescued, and OSError.
    """
    losses: list[str] = []
    notes: list[str] = []
    outlines = _read_outlines(stretches, losses)
    room = sum(len(outline.writes) for outline in outlines)
    trees = [Tree(database, file, room) for file, database in enumerate(databases)]
    trees = _choose_trees(trees, outlines, losses, notes)
    history = History(trees)
    etcd = capabilities(version or NEWEST_REHEARSED)
    placed = _place(outlines, history, losses)
    state = ClusterState(trees, [part.outline for part in placed], etcd)
    replay = Replay(history, state, etcd)
    end = _apply_wal(placed, replay, state, history)

    outcome = Outcome(history, replay, state)
    uncertain = sum(bool(key.revision) for key in outcome.uncertain)
    if not outcome.from_pages + outcome.from_wal + uncertain:
        raise DataError(f"no key can be read from {trees[0].database.label}")
    auth = state.settle_auth(is_current=_is_state_current(state, end))
    losses += _describe_keys(outcome, replay, trees)
    losses += _describe_state(state, outcome)
    # Without a root, it is unknown where the database ends. A gap before a WAL then shows as missing revisions.
    if not end.is_linked and (not placed or state.applied):
        losses.append("No WAL continues the database, so its latest writes may be missing.")
    if auth == "unknown":
        losses.append("Authentication may have been enabled. It is disabled in the result.")
    if outcome.from_pages:
        notes.append("A database has no checksums, so damage within a value on an intact page may go unnoticed.")
    # Each later entry that could not be used may have made a revision that clients have seen.
    last_in_wal = max((stretch.last for stretch in stretches if stretch), default=0)
    unread = max(0, last_in_wal - end.last_index)
    return Rescue(
        revision=outcome.revision,
        highest_revision=outcome.revision + replay.estimate.max_error + unread,
        last_index=end.last_index,
        from_pages=outcome.from_pages,
        from_wal=outcome.from_wal,
        uncertain=uncertain,
        uncertain_keys=tuple(outcome.uncertain),
        missing=outcome.missing,
        members=tuple(read_member(name, value) for name, value in sorted(state.buckets[b"members"].items())),
        leases=len(state.buckets[b"lease"]),
        users=len(state.buckets[b"authUsers"]),
        roles=len(state.buckets[b"authRoles"]),
        auth=auth,
        used=tuple(tree.database.label for tree in trees),
        wal_label=" and ".join(dict.fromkeys(part.outline.stretch.label for part in placed)),
        losses=tuple(dict.fromkeys(losses)),
        notes=tuple(notes),
        write=partial(outcome.write, end.last_index),
        alarms=state.alarms,
    )


def _apply_wal(placed: list[_Placed], replay: Replay, state: ClusterState, history: History) -> _End:
    end = _End(state.applied, is_linked=False)
    if not placed:
        return end
    for outline, anchors, known in placed:
        stretch = outline.stretch
        state.skip_entries(stretch.first - 1)
        replay.run(outline, anchors, known)
        if stretch.last >= state.applied:
            end = _End(stretch.last, is_linked=stretch.first <= state.applied + 1)
    if placed[-1].outline.stretch.last < state.applied or replay.estimate.highest < history.newest:
        # The WAL ends before the root or the records do. Taking it for the last word would bring back revoked leases.
        state.skip_entries(end.last_index)
        return _End(end.last_index, is_linked=False)
    return end


def _is_state_current(state: ClusterState, end: _End) -> bool:
    """Return whether no change of the small buckets can have been missed, such as one that enabled authentication."""
    if end.is_linked:
        return True
    if state.tree.database.is_backup:
        return False  # The cluster has run on since the backup.
    if end.last_index != state.applied:
        return False  # There are entries after the root, and some of them are missing.
    return state.tree.has_last_root


def _read_outlines(stretches: Sequence[Stretch], losses: list[str]) -> list[Outline]:
    """Return the outlines from the oldest on. Where stretches overlap, the later one counts."""
    outlines: list[Outline] = []
    for stretch in stretches:
        part = stretch.between(0, outlines[0].stretch.first - 1) if outlines else stretch
        if not part:
            continue
        try:
            outlines.insert(0, Outline(part))
        except DataError as error:
            losses.append(f"The WAL {part.label} cannot be decoded, and is not used: {error}.")
    return outlines


def _choose_trees(trees: list[Tree], outlines: list[Outline], losses: list[str], notes: list[str]) -> list[Tree]:
    """Return the newest member's database, followed by the others that are shown to have its history."""
    if not any(tree.records or tree.root.page for tree in trees if not tree.database.is_backup):
        raise DataError("no member's database has a readable page")
    if len(trees) == 1:
        return trees
    in_wal = set()
    for tree in trees:
        if any(_has_made(outline, tree) for outline in outlines):
            in_wal.add(tree)
    # The WAL counts for more than the revision, because a database of another history may have a higher one.
    main, *others = sorted(trees, key=lambda tree: (tree.database.is_backup, tree not in in_wal, -tree.newest))
    used = [main]
    for tree in others:
        if not tree.records:
            notes.append(f"{tree.database.label} has no readable key.")
            continue
        kinship = _compare_with_used(tree, used)
        if kinship is Kinship.UNKNOWN and {main, tree} <= in_wal:
            kinship = Kinship.SAME  # They share no record, but the same WAL wrote both.
        if kinship is Kinship.SAME:
            used.append(tree)
            continue
        relation = "has no record in common with" if kinship is Kinship.UNKNOWN else "has another history than"
        sentence = f"{tree.database.label} {relation} {main.database.label}, and is not used."
        if tree.database.is_backup:
            notes.append(sentence)
        else:
            losses.append(sentence)  # That member may have acknowledged writes that the result lacks.
    return used


def _compare_with_used(tree: Tree, used: list[Tree]) -> Kinship:
    """Compare a database with the first of the used ones that it overlaps."""
    for accepted in used:
        kinship = compare_histories(accepted, tree)
        if kinship is not Kinship.UNKNOWN:
            return kinship
    return Kinship.UNKNOWN


def _has_made(outline: Outline, tree: Tree) -> bool:
    """Return whether a stretch is shown to have written some of a database."""
    anchors = outline.find_anchors(tree.records, may_jump=bool(tree.fork))
    return bool(anchors) and not outline.is_contradicted(tree.records, anchors, may_refuse=_may_refuse(tree))


def _may_refuse(tree: Tree) -> bool:
    """Return whether etcd may have refused puts, which are then in the WAL without having made a revision."""
    if tree.root.damaged:
        return True  # An alarm or the authentication switch may be lost.
    buckets = tree.root.buckets
    return bool(buckets[b"alarm"]) or buckets[b"auth"].get(b"authEnabled") == b"\1"


def _place(outlines: list[Outline], history: History, losses: list[str]) -> list[_Placed]:
    """Return the stretches that belong to a history, with the revisions that are known within them."""
    newest = max(history.trees.values(), key=lambda tree: (tree.revision, tree.root.applied))
    applied = newest.root.applied
    placed: list[_Placed] = []
    for outline in outlines:
        part = _find_revisions(outline, history, newest)
        if _is_foreign(part, history, newest):
            losses.append(f"The WAL {outline.stretch.label} does not match the database, and is not used.")
            continue
        if not part.anchors and not part.known:
            # Such a stretch is applied after the last record. If it were older, it would overwrite newer values.
            if outline.stretch.last < applied:
                continue
            if not applied and not placed and outline is not outlines[-1]:
                continue  # Neither a root nor an earlier stretch dates it, so only the last one is taken to be newer.
        placed.append(part)
    return placed


def _find_revisions(outline: Outline, history: History, newest: Tree) -> _Placed:
    has_fork = any(tree.fork for tree in history.trees.values())
    anchors = outline.find_anchors(history.records, may_jump=has_fork)
    known = {}
    if outline.stretch.needs_no_base:
        known[1] = 1  # A new cluster is at revision 1 before its first entry.
    # The root ties its index to the tree's last revision. That is wrong if the tree has lost its end.
    # If an anchor has that revision, the later entries are counted from the anchor instead.
    has_end = newest.revision == history.newest
    is_end_anchored = any(revision >= newest.revision for revision in anchors.values())
    if _reaches_root(outline.stretch, newest) and has_end and not is_end_anchored:
        applied = newest.root.applied
        known[applied + 1] = newest.revision
        # An entry after the root has made none of the records. If it matches one, it puts the same value again.
        anchors = {index: revision for index, revision in anchors.items() if index <= applied}
    return _Placed(outline, anchors, known)


def _reaches_root(stretch: Stretch, tree: Tree) -> bool:
    """Return whether a stretch has the last entry that a database includes, or begins right after it."""
    applied = tree.root.applied
    return bool(applied) and stretch.first - 1 <= applied <= stretch.last


def _is_foreign(part: _Placed, history: History, newest: Tree) -> bool:
    """Return whether a stretch is shown to belong to another history."""
    outline = part.outline
    if part.anchors:
        # A few equal puts can occur in any two clusters.
        return outline.is_contradicted(history.records, part.anchors, may_refuse=_may_refuse(newest))
    member_ids = newest.root.member_ids
    is_from_stranger = bool(member_ids) and outline.stretch.node_ids.isdisjoint(member_ids)
    if is_from_stranger or _must_have_records(outline, newest):
        return not outline.count_matches(history.records)
    return False  # A stretch that is newer than the pages has nothing in common with them either.


def _must_have_records(outline: Outline, tree: Tree) -> bool:
    """Return whether a database would have a record of some put in a stretch, if both had the same history."""
    if not _reaches_root(outline.stretch, tree):
        return False  # Its puts were not applied yet, or may have been replaced and compacted.
    if not tree.revision or tree.is_stale:
        return False  # The latest records may be lost.
    return 0 < outline.first_put <= tree.root.applied


def _describe_keys(outcome: Outcome, replay: Replay, trees: list[Tree]) -> Iterator[str]:
    missing = outcome.missing
    if missing:
        shown = ", ".join(str(first) if first == last else f"{first} to {last}" for first, last in missing[:_SHOWN])
        more = f" and more, {len(missing):,} ranges in all" if len(missing) > _SHOWN else ""
        yield f"Writes of these revisions may be missing: {shown}{more}."
    absent = sum(not key.revision for key in outcome.uncertain)
    kept = len(outcome.uncertain) - absent
    if kept:
        yield f"{plural(kept, 'key', grouped=True)} may be outdated or damaged, or may have been deleted."
    if absent:
        yield f"The result lacks {plural(absent, 'key', grouped=True)} that may still have existed."
    if outcome.estimated:
        yield f"The revision or version of {plural(outcome.estimated, 'key', grouped=True)} is estimated."
    if replay.estimate.max_error:
        yield "The last revision is estimated."
    for tree in trees:
        if tree.fork:
            yield (
                f"etcd wrote to {tree.database.label} after it had lost keys, and used the revisions from {tree.fork} "
                "again. Those writes are kept at higher revisions."
            )
        elif tree.is_stale:
            yield f"{tree.database.label} has stale pages, which can hide further losses."
    if replay.has_contradiction and not any(used.is_stale for used in trees):
        yield "The WAL contradicts some pages, which can hide further losses."


def _describe_state(state: ClusterState, outcome: Outcome) -> Iterator[str]:
    if outcome.new_leases:
        leases = plural(outcome.new_leases, "lease", grouped=True)
        yield f"{leases} could not be read, and will have a TTL of {LEASE_SECONDS} seconds."
    elif b"lease" in state.damaged:
        yield "Leases without keys may be missing."
    if state.damaged & AUTH_BUCKETS:
        yield "Users and roles may be missing or outdated, and deleted ones may have returned."
