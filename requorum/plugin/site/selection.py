"""Decide which site steps belong to a run. They belong to outages, unless they ask for more."""

from requorum.plugin import ALWAYS
from requorum.plugin.cluster import cluster_of
from requorum.plugin.steps.definition import Step
from requorum.run.base_run import BaseRun
from requorum.run.site_history import history_of


def is_wanted(step: Step, run: BaseRun) -> bool:
    """Return whether a step asks for this kind of run. A check, and a run that assumes an outage, want every step."""
    if run.mode == "checks" or run.checks_readiness:
        return True
    return step.maintenance or not history_of(run).is_maintenance


def is_selected(step: Step, run: BaseRun) -> bool:
    """Return whether a run that acts has this step, provided that its role has hosts."""
    if not is_wanted(step, run):
        return False
    if step.last and step.when == ALWAYS:
        return True  # That includes an abort, and a run that has only pending steps.
    return cluster_of(run).procedures.leading.selects(step.when)
