"""Choose the hosts on which a step runs, and those on which a check is reported as skipped."""

from __future__ import annotations

import pytest

from requorum.engine.roles import Role
from requorum.engine.run import Run
from requorum.engine.survey.coverage import missing_quorum, unreadable_hosts
from requorum.plugin.scheduling import readiness
from requorum.plugin.steps.step import Step
from requorum.procedures.registry import Procedures


def targets(run: Run, step: Step) -> list[object]:
    """Return the parameters of a step's `target` fixture: host names, some of them marked as skipped."""
    if run.checks_readiness:
        return [*readiness.hosts(run, step)]
    applies = Procedures(run).leading.selects(step.when)
    if run.mode != "checks":
        return [*run.hosts(step.on)] if applies and (run.acts or step.on == Role.CONTROL_NODE) else []
    reason = missing_quorum(run, step.when)
    if not applies and not reason:
        return []
    reasons = dict.fromkeys(run.hosts(step.on), "") | unreadable_hosts(run, step.on)
    if reason:
        reasons = dict.fromkeys(reasons, reason)
    return [pytest.param(name, marks=pytest.mark.skip(reason=why)) if why else name for name, why in reasons.items()]
