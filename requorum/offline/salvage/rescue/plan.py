"""Plan a rescue: choose the files of one history, combine them, and say what may be lost. Changes nothing.

Invariant: a result is complete only if every revision is accounted for, and nothing in it depends on a guess.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from functools import partial

from requorum.common.text import plural
from requorum.etcd.storage.backend import read_member
from requorum.etcd.storage.errors import DataError
from requorum.etcd.storage.wal.stretch import Stretch
from requorum.etcd.versions import NEWEST_REHEARSED, capabilities
from requorum.offline.salvage.rescue.anchors import Outline
from requorum.offline.salvage.rescue.cluster_state import AUTH_BUCKETS, ClusterState
from requorum.offline.salvage.rescue.history import History
from requorum.offline.salvage.rescue.outcome import LEASE_SECONDS, Outcome
from requorum.offline.salvage.rescue.replay import Replay
from requorum.offline.salvage.rescue.result import Database, Rescue
from requorum.offline.salvage.rescue.tree import Tree

_SHOWN = 3
"""How many ranges of revisions a sentence names."""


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
    room = sum(len(one.writes) for one in outlines)
    trees = _choose_trees([Tree(one, file, room) for file, one in enumerate(databases)], outlines, losses, notes)
    history, etcd = History(trees), capabilities(version or NEWEST_REHEARSED)
    placed = list(_place(outlines, history, losses))
    state = ClusterState(trees, [outline for outline, _, _ in placed], etcd)
    replay = Replay(history, state, etcd)
    index = state.applied
    is_linked = False
    for outline, anchors, known in placed:
        stretch = outline.stretch
        state.skip_entries(stretch.first - 1)
        replay.run(outline, anchors, known)
        if stretch.last >= state.applied:
            index = stretch.last
            is_linked = stretch.first <= state.applied + 1
    if placed and (placed[-1][0].stretch.last < state.applied or replay.estimate.highest < history.newest):
        state.skip_entries(index)
        is_linked = False
    outcome = Outcome(history, replay, state)
    uncertain = sum(bool(one.revision) for one in outcome.uncertain)
    if not outcome.from_pages + outcome.from_wal + uncertain:
        raise DataError(f"no key can be read from {trees[0].database.label}")
    is_last = state.tree.has_last_root and not state.tree.database.is_backup and index == state.applied
    auth = state.settle_auth(is_current=is_linked or is_last)
    losses += _describe_keys(outcome, replay, trees)
    losses += _describe_state(state, outcome)
    if not is_linked and (not placed or state.applied):
        losses.append("No WAL continues the database, so its latest writes may be missing.")
    if auth == "unknown":
        losses.append("Authentication may have been enabled. It is disabled in the result.")
    if outcome.from_pages:
        notes.append("A database has no checksums, so damage within a value on an intact page may go unnoticed.")
    unread = max([index, *(one.last for one in stretches if one)]) - index
    return Rescue(
        revision=outcome.revision,
        highest_revision=outcome.revision + replay.estimate.max_error + unread,
        last_index=index,
        from_pages=outcome.from_pages,
        from_wal=outcome.from_wal,
        uncertain=uncertain,
        uncertain_keys=tuple(outcome.uncertain),
        missing=outcome.missing,
        members=tuple(read_member(*one) for one in sorted(state.buckets[b"members"].items())),
        leases=len(state.buckets[b"lease"]),
        users=len(state.buckets[b"authUsers"]),
        roles=len(state.buckets[b"authRoles"]),
        auth=auth,
        used=tuple(one.database.label for one in trees),
        wal_label=" and ".join(dict.fromkeys(outline.stretch.label for outline, _, _ in placed)),
        losses=tuple(dict.fromkeys(losses)),
        notes=tuple(notes),
        write=partial(outcome.write, index),
        alarms=state.alarms,
    )


def _read_outlines(stretches: Sequence[Stretch], losses: list[str]) -> list[Outline]:
    """Return the outlines from the oldest on. Where stretches overlap, the later one counts."""
    found: list[Outline] = []
    for stretch in stretches:
        if part := stretch.between(0, found[0].stretch.first - 1) if found else stretch:
            try:
                found.insert(0, Outline(part))
            except DataError as error:
                losses.append(f"The WAL {part.label} cannot be decoded, and is not used: {error}.")
    return found


def _choose_trees(trees: list[Tree], outlines: list[Outline], losses: list[str], notes: list[str]) -> list[Tree]:
    """Return the newest member's database, followed by the others that are shown to have its history."""
    if not any(one.records or one.root.page for one in trees if not one.database.is_backup):
        raise DataError("no member's database has a readable page")
    in_wal = {one for one in trees if len(trees) > 1 and any(_has_made(outline, one) for outline in outlines)}
    main, *others = sorted(trees, key=lambda one: (one.database.is_backup, one not in in_wal, -one.newest))
    used = [main]
    for tree in others:
        if not tree.records:
            notes.append(f"{tree.database.label} has no readable key.")
            continue
        agrees = next((found for one in used if (found := one.agrees_with(tree)) is not None), None)
        if agrees or (agrees is None and {main, tree} <= in_wal):
            used.append(tree)
        else:
            relation = "has no record in common with" if agrees is None else "has another history than"
            sentence = f"{tree.database.label} {relation} {main.database.label}, and is not used."
            (notes if tree.database.is_backup else losses).append(sentence)
    return used


def _has_made(outline: Outline, tree: Tree) -> bool:
    """Return whether a stretch is shown to have written some of a database."""
    anchors = outline.find_anchors(tree.records, may_jump=bool(tree.fork))
    return bool(anchors) and not outline.is_contradicted(tree.records, anchors, may_refuse=_may_refuse(tree))


def _may_refuse(tree: Tree) -> bool:
    buckets = tree.root.buckets
    return bool(tree.root.damaged or buckets[b"alarm"]) or buckets[b"auth"].get(b"authEnabled") == b"\1"


def _place(
    outlines: list[Outline], history: History, losses: list[str]
) -> Iterator[tuple[Outline, dict[int, int], dict[int, int]]]:
    """Yield the stretches that belong to a history, with their anchors and the other revisions that are known."""
    trees = history.trees.values()
    tree = max(trees, key=lambda one: (one.revision, one.root.applied))
    applied, has_earlier = tree.root.applied, False
    for outline in outlines:
        stretch = outline.stretch
        anchors = outline.find_anchors(history.records, may_jump=any(one.fork for one in trees))
        known = {1: 1} if stretch.needs_no_base else {}
        has_root = bool(applied) and stretch.first - 1 <= applied <= stretch.last
        if has_root and tree.revision == history.newest and all(one < tree.revision for one in anchors.values()):
            anchors = {index: revision for index, revision in anchors.items() if index <= applied}
            known[applied + 1] = tree.revision
        is_member = not tree.root.member_ids or not stretch.node_ids.isdisjoint(tree.root.member_ids)
        should_match = has_root and tree.revision and not tree.is_stale and 0 < outline.first_put <= applied
        if anchors:
            is_foreign = outline.is_contradicted(history.records, anchors, may_refuse=_may_refuse(tree))
        else:
            is_foreign = bool(should_match or not is_member) and not outline.count_matches(history.records)
        if is_foreign:
            losses.append(f"The WAL {stretch.label} does not match the database, and is not used.")
        elif anchors or known or (stretch.last >= applied and (applied or has_earlier or outline is outlines[-1])):
            has_earlier = True
            yield outline, anchors, known


def _describe_keys(outcome: Outcome, replay: Replay, trees: list[Tree]) -> Iterator[str]:
    if missing := outcome.missing:
        shown = ", ".join(str(first) if first == last else f"{first} to {last}" for first, last in missing[:_SHOWN])
        more = f" and more, {len(missing):,} ranges in all" if len(missing) > _SHOWN else ""
        yield f"Writes of these revisions may be missing: {shown}{more}."
    absent = sum(not one.revision for one in outcome.uncertain)
    if kept := len(outcome.uncertain) - absent:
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
    if replay.has_contradiction and not any(one.is_stale for one in trees):
        yield "The WAL contradicts some pages, which can hide further losses."


def _describe_state(state: ClusterState, outcome: Outcome) -> Iterator[str]:
    if outcome.new_leases:
        leases = plural(outcome.new_leases, "lease", grouped=True)
        yield f"{leases} could not be read, and will have a TTL of {LEASE_SECONDS} seconds."
    elif b"lease" in state.damaged:
        yield "Leases without keys may be missing."
    if state.damaged & AUTH_BUCKETS:
        yield "Users and roles may be missing or outdated, and deleted ones may have returned."
