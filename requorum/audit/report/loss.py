"""Give the data loss of a recovery a headline of a few words. No I/O.

Invariant: the headline is "None" only if the diagnosis has established that. Any other statement of loss counts as unknown.
"""

from __future__ import annotations

from dataclasses import dataclass

from requorum.audit.journal.legacy import states_no_loss, states_unread_writes
from requorum.audit.report.model import Report
from requorum.audit.report.recovery import RESTORE, Recovery
from requorum.common.text import plural

_LABEL = "Data loss"


@dataclass(frozen=True, slots=True)
class StatedLoss:
    label: str
    headline: str
    detail: str
    is_none: bool = False
    key_count: int | None = None


def assess_loss(report: Report, recovery: Recovery) -> StatedLoss | None:
    """Return what was or may be lost; None for a check, an undelete, or a healthy cluster that the run has left alone."""
    if not recovery.concerns(report) or recovery.runs[-1].verdict == "undelete":
        return None
    is_forced = any(run.forces for run in recovery.runs)
    has_passed = bool(recovery.no_return.state)
    text = recovery.loss
    label = _LABEL
    if report.terms.is_rollback and not has_passed:
        if report.ended and report.ended.exit == 0 and report.effective_changes:
            detail = f"The {report.terms.noun} was rolled back before {report.terms.no_return}."
            return StatedLoss(label, "None from this recovery", detail, is_none=True)
        return None
    if report.is_restore and (recovery.is_complete or recovery.runs[-1].verdict == RESTORE):
        label = label if has_passed else "Data loss if the snapshot is restored"
    elif not is_forced and not recovery.is_complete:
        return StatedLoss(label, "Unknown", f"See the first run's report. This run found: {text}")
    elif is_forced and not has_passed:
        label = "Data loss if a new cluster is forced"

    if counted := _count_discarded(report, label, text):
        return counted
    if not text:
        return StatedLoss(label, "Not assessed", "The run found no plan that it could carry out.")
    if states_no_loss(text) and not any(record.doubt for record in report.discarded):
        return StatedLoss(label, "None", text.removeprefix("None. "), is_none=True)
    return StatedLoss(label, "Unknown", text.removeprefix("Unknown. "))


def _count_discarded(report: Report, label: str, text: str) -> StatedLoss | None:
    """Return the loss by the longest list of discarded keys. The lists of several hosts may overlap."""
    lists = [record for record in report.discarded if record.only_count or record.changed_count]
    if not lists:
        return None
    longest = max(lists, key=lambda record: record.only_count + record.changed_count)
    count = longest.only_count + longest.changed_count
    is_partial = len(lists) > 1 or any(record.doubt for record in report.discarded) or states_unread_writes(text)
    is_partial = is_partial or any(not survey.record.reached or survey.record.data == "gone" for survey in report.hosts)
    headline = plural(count, "key", grouped=True) + (" or more" if is_partial else "")
    detail = (
        f"The old data of {', '.join(longest.hosts)} has {plural(longest.only_count, 'key', grouped=True)} that the "
        f"cluster lacks, and {longest.changed_count:,} with another value."
    )
    return StatedLoss(label, headline, f"{detail}\n{text}".rstrip(), key_count=count)
