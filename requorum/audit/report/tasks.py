"""Find the manual tasks of a recovery whose cause a later run has ruled out. No I/O."""

from requorum.audit.journal.records import TaskCause
from requorum.audit.report.loss import assess_loss
from requorum.audit.report.model import Report
from requorum.audit.report.recovery import recovery_of


def find_obsolete_tasks(report: Report, bump: int) -> set[str]:
    """Return the texts of the tasks that no longer apply. `bump` is that of the report's own run, if it has ended."""
    recovery = recovery_of(report)
    ruled_out: set[TaskCause] = set()
    loss = assess_loss(report, recovery)
    if loss and loss.is_none:
        ruled_out.add("lost-writes")
        # Writes that cancel each other out lose no key, but clients have seen their revisions.
        if not any(record.has_later_revisions for run in recovery.runs for record in run.discarded):
            ruled_out.add("reused-revisions")

    obsolete = set()
    still_open = set()
    for run in reversed(recovery.runs):
        for task in run.tasks:
            if task.cause in ruled_out:
                obsolete.add(task.text)
            else:
                still_open.add(task.text)
        if bump or run.bump:
            # For the runs before this one: a bump ends every watch, and has its own task.
            ruled_out.add("reused-revisions")
    return obsolete - still_open
