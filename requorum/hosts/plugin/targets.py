"""Choose the hosts on which a step runs."""

import pytest

from requorum.hosts.plugin import readiness
from requorum.hosts.procedures.registry import Procedures
from requorum.hosts.recovery.coverage import missing_quorum, unreadable_hosts
from requorum.hosts.recovery.joins.emptied import find_late_hosts
from requorum.hosts.recovery.roles import Role
from requorum.hosts.recovery.run import Run
from requorum.plugin.steps.definition import Step


def targets(run: Run, step: Step) -> list[object]:
    """Return the parameters of a step's `target` fixture: host names, some of them marked as skipped."""
    if run.request.run_step:
        return []  # A trial runs only the site steps that it names.
    if run.checks_readiness:
        return [*readiness.hosts(run, step)]
    if step.needs_login and run.current_diagnosis.lacks_login:
        return []
    applies = Procedures(run).leading.selects(step.when)
    if run.mode != "checks":
        acts = run.acts and not run.has_only_pending_steps
        if not applies or not (acts or step.on == Role.CONTROL_NODE):
            return []
        return [*run.hosts(step.on), *find_late_hosts(run, step)]
    reason = missing_quorum(run, step.when)
    if not applies and not reason:
        return []
    reasons = dict.fromkeys(run.hosts(step.on), "") | unreadable_hosts(run, step.on)
    if reason:
        reasons = dict.fromkeys(reasons, reason)
    return [pytest.param(name, marks=pytest.mark.skip(reason=why)) if why else name for name, why in reasons.items()]
