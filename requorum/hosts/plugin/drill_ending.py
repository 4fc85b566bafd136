"""Choose how to end a drill that has not succeeded.

An abort is the surest way to bring the cluster back, because it needs no room, no sandbox and no site step.
"""

from requorum.audit.journal.records import StepBegan
from requorum.hosts.diagnosis.drills import has_drill_majority, has_intact_data
from requorum.hosts.diagnosis.unreachable import Survey, reached_hosts
from requorum.hosts.procedures.registry import plan_rollback
from requorum.hosts.recovery import locks
from requorum.hosts.recovery.fixtures.cluster import LaterSurvey
from requorum.hosts.recovery.run import Run
from requorum.run.diagnosis import Diagnosis

PREPARING_STEP = "prepare_drill"
_FORCING_STEP = "test_force_new_cluster"


def is_abort_advisable(run: Run, final: Diagnosis | None) -> bool:
    """Return whether a drill is unfinished, and an abort would leave the cluster serving."""
    if run.mode in ("abort", "checks") or run.request.run_step:
        return False
    if not (run.request.drill or any(marker.drill for marker in run.own_markers)):
        return False
    if locks.holders(run):
        return False  # Another run is at work, and would refuse the abort.
    if final is not None and final.has_plan(LaterSurvey):
        return _can_abort(run, final.plan(LaterSurvey).survey)

    # The hosts were not surveyed at the end, so the journal has to tell what has happened since the first survey.
    records = (entry.record for entry in run.journal.entries(with_commands=False))
    begun = {record.step.partition("[")[0] for record in records if isinstance(record, StepBegan)}
    if _FORCING_STEP in begun:
        return False
    return PREPARING_STEP in begun or _can_abort(run, run.survey)


def _can_abort(run: Run, survey: Survey) -> bool:
    reached = reached_hosts(survey)
    if not all(map(has_intact_data, reached)):
        return False  # That member could vote without its data. A recovery fences it before it starts the others.
    is_serving = any(facts.api.is_healthy for facts in reached)
    if not is_serving and not has_drill_majority(reached):
        return False
    return plan_rollback(run.inventory, survey, run.client_hosts).acts
