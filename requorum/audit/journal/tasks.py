"""Carry manual tasks over to the later runs of a recovery.

Invariant: a task stays open until its step has passed again without listing it. A lasting task stays open even then,
unless its cause is ruled out. See `audit.report.tasks` for that.
"""

from collections.abc import Iterable, Sequence

from requorum.audit.journal.records import RunOutline


def list_inherited_tasks(earlier: Sequence[RunOutline], passed_steps: Iterable[str]) -> list[str]:
    """Return the tasks of the earlier runs that are still open once this run has passed these steps."""
    repeated = set(passed_steps)
    tasks: list[str] = []
    for run in reversed(earlier):
        still_open = [task.text for task in run.tasks if task.is_lasting or task.step not in repeated]
        tasks = still_open + tasks
        repeated.update(run.repeated_steps)
    return tasks
