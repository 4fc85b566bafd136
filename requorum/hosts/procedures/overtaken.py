"""End an unfinished repair that an outage has overtaken.

A recovery that continued under the repair's marker would take old backups for current ones, and an old state for the one
to roll back to. So it starts from the beginning, and finds whatever part of the repair the cluster needs.
"""

from dataclasses import replace

from requorum.hosts.diagnosis.unfinished_repairs import Overtaken, has_lost_quorum_since, is_only_repair, is_superseded
from requorum.hosts.facts.marker import Marker
from requorum.hosts.procedures.registry import REPAIRS
from requorum.hosts.recovery.run import Run
from requorum.run.diagnosis import RepairWork


def end_overtaken_repairs(run: Run) -> None:
    """Take the markers of such repairs out of the run's survey. The recovery's own markers replace them on the hosts."""
    survey = dict(run.survey)
    repairs: list[RepairWork] = []
    for name, facts in run.reached.items():
        if facts.marker and _is_overtaken(facts.marker, run):
            repairs += facts.marker.repairs
            survey[name] = replace(facts, marker=None)
    run.survey = survey
    run.local_state.put(Overtaken(tuple(dict.fromkeys(repairs))))


def _is_overtaken(marker: Marker, run: Run) -> bool:
    reached = list(run.reached.values())
    if marker.cluster != run.inventory.cluster:
        return False  # It shows that the host is in this inventory by mistake.
    if not {work.name for work in marker.repairs} <= {kind.name for kind in REPAIRS}:
        return False  # What a later version's repair has changed is unknown.
    if not is_only_repair(marker, reached):
        return False
    # Until a recovery has begun, the operator may still roll the repair back.
    return is_superseded(marker, reached) or (run.mode != "abort" and has_lost_quorum_since(marker, reached))
