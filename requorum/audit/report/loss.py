"""Add up the data loss of a recovery's runs, and give it a headline of a few words. No I/O.

Invariant: a headline begins with "None", "Possible" or "Certain". It is "None" only if every run that has acted has
established that. No later run takes a loss back, but one that has compared the returned voters can settle a doubt about them.
"""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass, replace
from itertools import chain

from requorum.audit.journal.records import AssessedLoss, KeysDiscarded, LossExtent, LossPeriod, RunOutline
from requorum.audit.report.discarded import describe_counts, merge_alike
from requorum.audit.report.model import Report
from requorum.audit.report.recovery import RESTORE, Recovery
from requorum.audit.report.terms import KEPT
from requorum.common.text import plural
from requorum.common.wording import lines

_LABEL = "Data loss"
_EXTENTS: tuple[LossExtent, ...] = ("none", "unknown", "some", "since-snapshot")
"""Each extent outweighs those before it."""
_UNSEEN_RUN = AssessedLoss("unknown", ("See the first run's report.",), has_unread_writes=True)


@dataclass(frozen=True, slots=True)
class StatedLoss:
    """The loss of a whole recovery. The terminal, both reports and summary.json show this value."""

    label: str
    headline: str
    detail: str
    total: AssessedLoss
    counted: KeysDiscarded | None = None
    """The longest list of discarded keys. Those of several hosts may overlap, so they are not added."""
    learnt: str = ""
    """Why this differs from what the operator has confirmed, in a sentence. `detail` includes it."""
    kept: str = ""
    """What is not lost although the headline names a period, in a sentence. `detail` includes it."""

    @property
    def brief(self) -> str:
        """What the terminal shows of it."""
        pointer = "The report says why." if self.headline == "Possible" else ""
        return " ".join(filter(None, (f"{self.headline}.", self.kept, self.learnt or pointer)))

    @property
    def is_none(self) -> bool:
        return self.total.extent == "none"


def assess_loss(report: Report, recovery: Recovery) -> StatedLoss | None:
    """Return what was or may be lost; None for a check, an undelete, or a healthy cluster that the run has left alone."""
    if not recovery.concerns(report) or recovery.runs[-1].verdict == "undelete":
        return None
    if report.terms.is_rollback and not recovery.no_return.state:
        if report.ended and report.ended.exit == 0 and report.effective_changes:
            detail = f"The {report.terms.noun} was rolled back before {report.terms.no_return}."
            return StatedLoss(_LABEL, "None from this recovery", detail, AssessedLoss("none"))
        return None

    label = _choose_label(report, recovery)
    lists = merge_alike(chain.from_iterable(run.discarded for run in recovery.runs))
    confirmed = _list_losses(recovery)
    losses = [_settle(loss, lists) for loss in confirmed]
    is_settled = losses != confirmed
    period = _find_period(losses)  # The lists are of the same members, and have no times.
    # A list reads each member alone. That it is incomplete does not refute what all files together have shown.
    if not _is_known_lossless(losses) or any(record.has_loss for record in lists):
        losses += _assess_lists(lists)
    if not losses:
        detail = "The run found no plan that it could carry out."
        return StatedLoss(label, "Not assessed", detail, AssessedLoss("unknown"))
    total = replace(_add_up(losses), period=period)
    counted = [record for record in lists if record.has_loss]
    learnt = _describe_learnt(confirmed, lists, is_settled=is_settled)
    if not counted:
        if total.extent == "some" and total.expected_keys:  # The run has ended before its lists, or has none.
            total = replace(total, has_unread_writes=True)
        kept = KEPT if period and total.extent == "unknown" else ""
        detail = lines(learnt, kept, *total.reasons, *total.forecasts)
        return StatedLoss(label, _name_uncounted(total), detail, total, learnt=learnt, kept=kept)

    longest = max(counted, key=lambda record: (record.lost_keys, len(record.users) + len(record.roles)))
    lacks_data = any(not survey.record.reached or survey.record.data == "gone" for survey in report.hosts)
    if (lacks_data and not is_settled) or len(counted) > 1:
        total = replace(total, has_unread_writes=True)
    counts = {"key": longest.lost_keys, "user": len(longest.users), "role": len(longest.roles)}
    headline = ", ".join(plural(count, noun, grouped=True) for noun, count in counts.items() if count)
    if total.has_unread_writes:
        headline = f"at least {headline}"
    # The headline of the period has given way to the counts, and the reasons refer to it.
    is_period_unsaid = period and not any(period.headline in reason for reason in total.reasons)
    timed = f"{period.statement}." if period and is_period_unsaid else ""
    detail = lines(learnt, describe_counts("The old data", longest), timed, *total.reasons)
    if total.v2_keys:
        headline += f", and {_name_v2_keys(total)}"
    return StatedLoss(label, f"Certain: {headline}", detail, total, longest, learnt)


def _name_uncounted(total: AssessedLoss) -> str:
    """Return the headline of a loss for which no run has listed any key."""
    if total.extent == "since-snapshot":
        what = "the keys of the replaced cluster" if total.replaces_cluster else "writes since the snapshot"
    elif total.extent == "some":
        what = f"at least {plural(total.expected_keys, 'key', grouped=True)}" if total.expected_keys else "some writes"
    elif total.period and total.extent == "unknown":
        statement = total.period.statement
        what = statement[0].lower() + statement[1:]
    else:
        return total.certainty
    if not total.v2_keys:
        return f"{total.certainty}: {what}"
    if total.has_later_writes:
        return f"Certain: {what}, and {_name_v2_keys(total)}"
    return f"Certain: {_name_v2_keys(total)}, and possibly {what}"


def _name_v2_keys(total: AssessedLoss) -> str:
    return plural(total.v2_keys, "v2 key", grouped=True)


def _find_period(losses: Sequence[AssessedLoss]) -> LossPeriod | None:
    """Return the period that covers every loss; None if there is no loss, or if one may be from outside it."""
    periods = [loss.period for loss in losses if loss.extent != "none"]
    if not periods or any(period != periods[0] for period in periods):
        return None
    return periods[0]


def _settle(loss: AssessedLoss, lists: Sequence[KeysDiscarded]) -> AssessedLoss:
    """Drop the doubt about a forced start's unread voters, once too few are left for a quorum. The lists count the rest."""
    forced = loss.forced
    if forced is None or not forced.is_only_doubt or loss.extent == "none":
        return loss
    read = set(forced.read)
    hosts: list[str] = []
    for record in lists:
        if set(record.voters) & set(forced.voters):
            read.update(record.voters)
            hosts += record.hosts
    is_rest_a_quorum = len(set(forced.voters) - read) > len(forced.voters) // 2
    if not hosts or is_rest_a_quorum:
        return loss
    unread = tuple(name for name in loss.unread if name not in hosts)
    return AssessedLoss("none", read=_unite([loss.read, hosts]), unread=unread)


def _describe_learnt(confirmed: Sequence[AssessedLoss], lists: Sequence[KeysDiscarded], *, is_settled: bool) -> str:
    """Return what the comparisons have shown beyond the confirmed losses; empty if they agree."""
    if is_settled:
        returned = _unite(record.hosts for record in lists if record.voters)
        return (
            f"The data of {', '.join(returned)} has since been compared, which accounts for every acknowledged write."
        )
    losing = _unite(record.hosts for record in lists if record.has_loss)
    if losing and confirmed and all(loss.extent == "none" for loss in confirmed):
        return f"No loss was expected, but the backup of {', '.join(losing)} has shown one."
    return ""


def _choose_label(report: Report, recovery: Recovery) -> str:
    if recovery.no_return.state:
        return _LABEL
    if report.is_restore and (recovery.is_complete or recovery.runs[-1].verdict == RESTORE):
        return "Data loss if the snapshot is restored"
    if any(run.forces for run in recovery.runs):
        return "Data loss if a new cluster is forced"
    return _LABEL


def _list_losses(recovery: Recovery) -> list[AssessedLoss]:
    """Return the losses that the runs have caused, and the one that is still planned."""
    losses: list[AssessedLoss] = []
    has_new_cluster = False
    for index, run in enumerate(recovery.runs):
        loss = run.assessed_loss
        if loss is None or _is_superseded(run, recovery.runs[index + 1 :]):
            continue
        if loss.is_restated and (has_new_cluster or _is_answered(loss, losses)):
            continue
        losses.append(loss)
        has_new_cluster = has_new_cluster or run.forces or run.verdict == RESTORE
    # A run without a journal may have lost anything, unless a later one has found the cluster still unchanged.
    is_unchanged = any(run.forces and run.found_past_no_return is False for run in recovery.runs)
    if not recovery.is_complete and not is_unchanged:
        losses.insert(0, _UNSEEN_RUN)
    return losses


def _is_answered(loss: AssessedLoss, earlier: Sequence[AssessedLoss]) -> bool:
    """Return whether an earlier run has established that nothing is lost with the same unread members."""
    return bool(loss.unread) and any(
        other.extent == "none" and set(loss.unread) <= set(other.unread) for other in earlier
    )


def _is_superseded(run: RunOutline, later: Sequence[RunOutline]) -> bool:
    """Return whether a run has not carried out its plan, and a later one has made another."""
    if run.no_return or run.verdict == RESTORE:
        return False
    if run.forces:
        return any(other.forces and not other.found_past_no_return for other in later)
    return bool(later) and not run.actions


def _is_known_lossless(losses: Sequence[AssessedLoss]) -> bool:
    return bool(losses) and all(loss.extent == "none" and loss.is_from_all_files for loss in losses)


def _assess_lists(lists: Sequence[KeysDiscarded]) -> list[AssessedLoss]:
    losses = []
    for record in lists:
        if record.has_loss:
            losses.append(AssessedLoss("some"))
        if record.doubt:
            reason = f"Some old data was not fully compared. {record.doubt}"
            losses.append(AssessedLoss("unknown", (reason,), has_unread_writes=True))
    return losses


def _add_up(losses: Sequence[AssessedLoss]) -> AssessedLoss:
    # Why one run has lost nothing would seem to contradict the loss of another.
    explaining = [loss for loss in losses if loss.extent != "none"] or losses[:1]
    unread = _unite(loss.unread for loss in losses)
    return AssessedLoss(
        extent=max((loss.extent for loss in losses), key=_EXTENTS.index),
        reasons=_unite(loss.reasons for loss in explaining),
        forecasts=_unite(loss.forecasts for loss in explaining),
        read=tuple(name for name in _unite(loss.read for loss in losses) if name not in unread),
        unread=unread,
        has_unread_writes=any(loss.has_unread_writes for loss in losses),
        expected_keys=max(loss.expected_keys for loss in losses),
        v2_keys=max(loss.v2_keys for loss in losses),
        replaces_cluster=any(loss.replaces_cluster for loss in losses),
        has_later_writes=any(loss.has_later_writes or loss.extent == "some" for loss in losses),
    )


def _unite(groups: Iterable[Sequence[str]]) -> tuple[str, ...]:
    return tuple(dict.fromkeys(chain.from_iterable(groups)))
