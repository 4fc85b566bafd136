"""The site steps that the confirmation lists. It comes before pytest collects them."""

from __future__ import annotations

from collections.abc import Iterable

from requorum.engine.run import Run
from requorum.plugin.steps.step import Step
from requorum.procedures.registry import Procedures

_STATE_KEY = "site steps"
"""The key of the site's steps in `Run.local_state`."""


def remember(run: Run, steps: Iterable[Step]) -> None:
    """Store the site's steps in the run."""
    run.local_state[_STATE_KEY] = sorted(steps, key=lambda step: step.number)


def applicable(run: Run) -> list[Step]:
    """Return the site steps that this run will start, in order."""
    steps = run.local_state.get(_STATE_KEY)
    return [step for step in steps if _applies(step, run)] if isinstance(steps, list) else []


def _applies(step: Step, run: Run) -> bool:
    is_due = Procedures(run).leading.selects(step.when)
    return is_due and bool(not step.on or run.hosts(step.on))
