"""Decide whether several inputs share a history, and which is the newest.

Equal IDs do not show a shared history, because a cluster that is created again from the same configuration has the same ones.
"""

from dataclasses import dataclass
from itertools import combinations, product

from requorum.etcd.storage.descent import Relation
from requorum.offline.salvage.agreement import Copy, Disagreement, compare_keys
from requorum.offline.salvage.inspection.histories import Histories, History, is_newer
from requorum.offline.salvage.inspection.member import Inspection

_IS_SHARED = {Relation.SAME: True, Relation.DIFFERENT: False}


@dataclass(frozen=True)
class Comparison:
    is_shared: bool | None
    """None if some of them have nothing in common that could be compared."""
    histories: list[list[Inspection]]
    """The groups of inputs that are known to share a history."""
    newest: list[Inspection]
    """Several if they are equally new; none if the operator has to choose a history."""
    disagreement: Disagreement
    """The keys in which the readable databases of one history differ."""
    choices: list[History]

    @property
    def needs_choice(self) -> bool:
        return self.is_shared is False or len(self.choices) > 1


def compare(known: Histories, only: History | None = None) -> Comparison:
    """Compare every pair of inputs, or those of one history.

    Differing keys are recorded as damage of the inputs that no majority supports.
    """
    inputs = only.kept if only else known.inputs
    choices = [only] if only else known.choices
    shared = {}
    for a, b in combinations(range(len(inputs)), 2):
        shared[frozenset((a, b))] = _IS_SHARED.get(known.relation(inputs[a], inputs[b]))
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
        Copy(inspection.source.label, inspection.database.image, _voter(inspection)): inspection
        for inspection in inputs
        if inspection.database.image and inspection.database.summary and not inspection.database.damage
    }

    def are_related(copy: Copy, other: Copy) -> bool:
        pair = copies[copy], copies[other]
        is_together = any(set(pair).issubset(history.kept) for history in choices)
        return is_together and known.relation(*pair) in (Relation.SAME, Relation.RELATED)

    disagreement = compare_keys(list(copies), are_related)
    for inspection in inputs:
        if inspection.source.label in disagreement.outvoted:
            inspection.add_damage("Its database has other keys than the majority of the members.", "unsafe")
        elif inspection.source.label in disagreement.involved and not disagreement.outvoted:
            inspection.add_damage(
                "Its database differs from another one, and no majority shows which is right.", "unsafe"
            )
    if False in shared.values() and not only:
        return Comparison(False, histories, [], disagreement, choices)
    if len(choices) > 1:
        return Comparison(None, [history.kept for history in choices], [], disagreement, choices)
    [history] = choices
    kept = [
        inspection
        for inspection in inputs
        if inspection.source.label not in disagreement.outvoted and inspection not in history.before_restore
    ]
    # A new cluster without writes is no choice, but it can have the highest term.
    kept = [
        inspection
        for inspection in kept
        if inspection is history.newest or known.relation(inspection, history.newest) is not Relation.DIFFERENT
    ]
    newest = [candidate for candidate in kept if not any(is_newer(other, candidate) for other in kept)]
    return Comparison(len(groups) == 1 or None, histories, newest, disagreement, choices)


def _voter(inspection: Inspection) -> int | str:
    return "" if inspection.source.kind in ("snapshot", "backup") else inspection.member_id or inspection.source.label


def share_history(inspection: Inspection, other: Inspection) -> bool | None:
    """Return whether two inputs have the same history; None if that is not known.

    Two members count as different whenever the operator has to choose between them.
    """
    histories = Histories([inspection, other], has_vote=False)
    if inspection.source.kind == other.source.kind == "member" and len(histories.choices) > 1:
        return False
    return _IS_SHARED.get(histories.relation(inspection, other))
