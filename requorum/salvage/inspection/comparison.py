"""Decide whether several inputs share a history, and which is the newest.

Equal IDs do not show a shared history, because a cluster that is created again from the same configuration has the same ones.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from itertools import combinations, product

from requorum.etcd.storage.ancestry import have_common_record, is_produced_by
from requorum.etcd.storage.errors import DataError
from requorum.salvage.agreement import Copy, Disagreement, compare_keys
from requorum.salvage.inspection.member import Inspection


@dataclass(frozen=True)
class Comparison:
    is_shared: bool | None
    """None if some of them have nothing in common that could be compared."""
    histories: list[list[Inspection]]
    """The groups of inputs that are known to share a history."""
    newest: list[Inspection]
    """Several if they are equally new; none if the histories differ."""
    disagreement: Disagreement
    """The keys in which the readable databases of one history differ."""


def compare(inputs: Sequence[Inspection]) -> Comparison:
    """Compare every pair of inputs. Differing keys are recorded as damage of the inputs that no majority supports."""
    shared = {frozenset((a, b)): share_history(inputs[a], inputs[b]) for a, b in combinations(range(len(inputs)), 2)}
    groups: list[list[int]] = []
    for number in range(len(inputs)):
        joined = [number]
        for group in list(groups):
            if {shared[frozenset(pair)] for pair in product(group, joined)} - {None} == {True}:
                groups.remove(group)
                joined = sorted(group + joined)
        groups.append(joined)
    histories = [[inputs[number] for number in group] for group in sorted(groups)]
    copies = {
        Copy(one.source.label, one.database.image, _voter(one)): number
        for number, one in enumerate(inputs)
        if one.database.image and one.database.summary and not one.database.damage
    }
    found = compare_keys(list(copies), lambda one, other: bool(shared[frozenset((copies[one], copies[other]))]))
    for one in inputs:
        if one.source.label in found.outvoted:
            one.add_damage("Its database has other keys than the majority of the members.", "unsafe")
        elif one.source.label in found.involved and not found.outvoted:
            one.add_damage("Its database differs from another one, and no majority shows which is right.", "unsafe")
    if False in shared.values():
        return Comparison(False, histories, [], found)
    kept = [one for one in inputs if one.source.label not in found.outvoted]
    newest = [one for one in kept if not any(_is_newer(other, one) for other in kept)]
    return Comparison(len(groups) == 1 or None, histories, newest, found)


def _voter(one: Inspection) -> int | str:
    return "" if one.source.kind in ("snapshot", "backup") else one.member_id or one.source.label


def _is_newer(one: Inspection, other: Inspection) -> bool:
    """Order two members as Raft does. Compare a snapshot by its revision, because a restore resets the indexes."""
    if not (one.stretches and other.stretches) and one.revision and other.revision:
        return one.revision + (one.unapplied_writes or 0) > other.revision + (other.unapplied_writes or 0)
    return one.last > other.last if one.last[0] and other.last[0] else one.last[1] > other.last[1]


def share_history(one: Inspection, other: Inspection) -> bool | None:
    """Return whether two inputs have the same history; None if they have nothing that could be compared."""
    if one.cluster_id and other.cluster_id and one.cluster_id != other.cluster_id:
        return False
    if verdicts := {a.agrees_with(b) for a, b in product(one.stretches, other.stretches)} - {None}:
        return all(verdicts)
    try:
        older, newer = sorted((one, other), key=lambda found: found.revision or 0)
        images = [found.image for found in (older.database, newer.database) if found.image and found.summary]
        if len(images) == 2 and (is_common := have_common_record(*images)) is not None:
            return is_common
        for base, member in ((older, newer), (newer, older)):
            for stretch in member.stretches:
                if base.database.image and stretch.first <= base.applied <= stretch.last:
                    # A mismatch means nothing here: the member may have been restored from this database.
                    return is_produced_by(base.database.image, stretch) or None
    except DataError:
        pass
    return None
