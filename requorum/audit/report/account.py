"""The account of a recovery: what broke, whether it is over, what was lost, and what is left. No I/O.

report.html, the Allure results and summary.json all show this one value, so they cannot disagree.
"""

from collections import Counter
from dataclasses import dataclass, replace
from typing import Literal

from requorum.audit.journal.records import BackupVerified, RestoreTested, RunOutline, StoreMeasured
from requorum.audit.journal.tasks import list_inherited_tasks
from requorum.audit.report.conclusion import Conclusion, conclude
from requorum.audit.report.drill import describe_drill_times
from requorum.audit.report.findings import list_repeated_steps, list_task_notes
from requorum.audit.report.loss import StatedLoss, assess_loss
from requorum.audit.report.model import Report
from requorum.audit.report.recovery import RESTORE, Recovery, found_quorum, recovery_of
from requorum.audit.report.tasks import find_obsolete_tasks
from requorum.common.text import first_line, plural
from requorum.common.times import age, between, date_and_clock, duration, whole_seconds


@dataclass(frozen=True, slots=True)
class Answer:
    """One question of the account."""

    label: str
    headline: str
    """The answer in a few words."""
    detail: str = ""
    """The explanation, in sentences on one or more lines."""
    tone: Literal["good", "warn", "bad", "neutral"] = "neutral"

    @property
    def needs_attention(self) -> bool:
        return self.tone in ("warn", "bad")

    def __str__(self) -> str:
        return f"{self.headline}. {self.detail}".rstrip()


@dataclass(frozen=True)
class Account:
    """The answers cover all runs of the recovery. The counts and `seconds` are those of this run."""

    conclusion: Conclusion
    recovery: Recovery
    answers: dict[str, Answer]
    """By their names in summary.json, in the order in which to show them. One that does not apply is left out."""
    failed_hosts: tuple[str, ...]
    seconds_without_writes: float | None
    loss: StatedLoss | None
    tasks: tuple[str, ...]
    """What a person still has to do, apart from repeating a run that did not finish."""
    before: StoreMeasured | None
    after: StoreMeasured | None
    step_counts: dict[str, int]
    """By outcome. A step counts once for each of its hosts."""
    change_count: int
    seconds: float | None


def account_of(report: Report) -> Account:
    recovery = recovery_of(report)
    conclusion = conclude(report)
    first = next((run for run in recovery.runs if run.surveyed_at), recovery.runs[-1])
    seconds_without_writes = _count_seconds_without_writes(recovery)
    tasks = _list_tasks(report)
    measured = [run.before for run in recovery.runs if run.before]
    before = min(measured, key=lambda store: store.keys is None, default=None)
    after = report.measured.get("after")
    loss = assess_loss(report, recovery)
    answers = {
        "what_broke": _what_broke(report, first),
        "is_over": _is_over(report, recovery, conclusion, first, seconds_without_writes),
        "data_loss": loss and Answer(loss.label, loss.headline, loss.detail, "good" if loss.is_none else "warn"),
        "left_to_do": _left_to_do(report, conclusion, first, tasks),
        "keys": _keys(before, after),
        "backups": _backups(report, recovery),
        "decisions": _decisions(recovery),
    }
    if report.is_member_change and loss and loss.is_none:
        del answers["data_loss"]  # Planned work raises no such question.
    if report.exercise == "drill":
        answers["what_broke"] = Answer("What broke", "Nothing: this is a drill")
        if times := describe_drill_times(report, recovery):
            over = answers["is_over"]
            answers["is_over"] = over and replace(over, detail=times)
    is_trial = bool(report.run and report.run.tried_steps)
    if is_trial or report.exercise == "preview":  # The other questions are about an incident.
        answers = {name: answers[name] for name in ("left_to_do", "decisions")}
    if report.run and report.run.mode == "restore-test":
        answers = {**describe_restore_test(report.restore_test or RestoreTested())}
    if report.chain.fault:  # The records after the fault may contradict any of them.
        answers = {"is_over": Answer("Is it over", "Unknown", "The journal fails verification.", "bad")}
    return Account(
        conclusion=conclusion,
        recovery=recovery,
        answers={name: answer for name, answer in answers.items() if answer and report.run},
        failed_hosts=tuple(host for host, _ in first.faults),
        seconds_without_writes=seconds_without_writes,
        loss=loss,
        tasks=tasks,
        before=before,
        after=after,
        step_counts=dict(sorted(Counter(step.outcome for step in report.steps).items())),
        change_count=len(report.effective_changes) - len(report.unknown_changes),
        seconds=between(report.began, report.last),
    )


def describe_restore_test(tested: RestoreTested) -> dict[str, Answer]:
    """Return the answers of a restore test, as far as it has come. The terminal shows them too."""
    answers = {}
    if tested.backup:
        name = tested.backup.rpartition("/")[2]
        answers["backup"] = Answer("Backup", name)
        if tested.age_seconds is not None and tested.age_seconds >= 0:
            taken = f"It was {age(tested.age_seconds)} old, from {date_and_clock(tested.taken_at)}."
            answers["backup"] = Answer("Backup", name, taken)
    if tested.keys is not None:
        source = f"A sandbox on {tested.host} served them." if tested.host else "This is the manifest's count."
        answers["keys"] = Answer("Keys", f"{tested.keys:,} at revision {tested.revision}", source)
    if tested.seconds:
        phases = ", ".join(f"{phase} {duration(seconds)}" for phase, seconds in tested.seconds.items())
        answers["time"] = Answer("Measured time", duration(sum(tested.seconds.values())), f"By phase: {phases}.")
    if tested.host:
        rest = (
            "It also stops the members and sets their data aside, copies the snapshot to the other hosts, "
            "waits until they form a cluster, and restarts or checks the clients. None of that was measured."
        )
        v2 = " The backup's v2 data was verified, but not restored." if tested.has_v2 else ""
        answers["untested"] = Answer("Not tested", "A real restore takes longer", rest + v2)
    return answers


def _what_broke(report: Report, first: RunOutline) -> Answer:
    if report.is_member_change:
        hosts = ", ".join(report.repairs[0].hosts)
        return Answer("Why", "Planned work", f"These hosts join or are retired: {hosts}.")
    hosts_by_fault: dict[str, list[str]] = {}
    for host, fault in first.faults:
        hosts_by_fault.setdefault(fault, []).append(host)
    details = [f"{', '.join(hosts)}: {fault}" for fault, hosts in hosts_by_fault.items()]
    details += [f"Repair: {repair.title} ({', '.join(repair.hosts)})." for repair in report.repairs]
    if not details:
        phases = (step.failed_phase for step in report.steps if step.outcome == "failed")
        details = [first_line(phase.found, 200) for phase in phases if phase and phase.found][:1]
    return Answer("What broke", _name_fault(report, first), "\n".join(details))


def _name_fault(report: Report, first: RunOutline) -> str:
    if not first.surveyed_at or not _was_seen(first):
        return "Unknown"
    if first.verdict == "lost":
        return "Members served without the cluster's data" if found_quorum(first) else "Quorum was lost"
    if first.verdict == "undelete":
        return "An undelete was requested"
    # A repair of a healthy cluster, such as a renewal, has this verdict from its first run on.
    begins_repair = bool(report.repairs) and report.run is not None and report.run.recovery == first.run
    if first.verdict == "unfinished" and not first.faults and not begins_repair:
        return "A recovery was unfinished"
    if not found_quorum(first):
        return "No member was serving"
    if first.alarm_until:
        return "An alarm blocked writes"
    # A host that does not answer over SSH may have a healthy member.
    unreachable = {change.host for change in first.states if change.state == "unreachable"}
    if failed := [host for host, _ in first.faults if host not in unreachable]:
        return f"{plural(len(failed), 'member')} failed"
    if report.snapshot:
        return "A restore was requested"
    if first.faults:
        return f"{plural(len(first.faults), 'host')} could not be reached"
    if first.verdict == "unfinished":
        return "No member had failed"
    has_failed = report.ended and report.ended.exit
    has_problem = report.repairs or first.verdict != "healthy" or has_failed
    return "A problem was found" if has_problem else "Nothing"


def _was_seen(run: RunOutline) -> bool:
    """Return whether the survey shows if the cluster was serving. A refused login or an unreachable host does not."""
    if run.verdict != "unproven":
        return True
    return any(change.state not in ("unknown", "unreachable") for change in run.states)


def _had_fault(first: RunOutline) -> bool:
    """Return whether a rollback leaves something to repair. A restore may also begin on a healthy cluster."""
    return first.verdict != RESTORE or bool(first.faults or first.alarm_until) or not found_quorum(first)


def _count_seconds_without_writes(recovery: Recovery) -> float | None:
    """Add the time under an alarm to that without quorum. An alarm's start is unknown, so it counts from the survey."""
    periods = [recovery.seconds_without_quorum]
    for run in recovery.runs:
        if run.alarm_until and not run.writable_at:
            periods.append(between(run.surveyed_at, run.alarm_until))
        elif not recovery.outages and not found_quorum(run) and _was_seen(run):
            # The members only had to be started, so no step has recorded a first write.
            changes = [change.at for change in run.states if run.surveyed_at < change.at < run.last]
            periods.append(between(run.surveyed_at, min(changes)) if changes else None)
    known = [seconds for seconds in periods if seconds is not None]
    if not known:
        return None
    seconds = sum(known)
    if _is_lower_bound(recovery):
        ends = {outage.ended for outage in recovery.outages if outage.observed < outage.ended}
        seconds -= sum(_count_unverified_seconds(run) for run in recovery.runs if run.writable_at in ends)
    return round(max(seconds, 0), 1)


def _is_lower_bound(recovery: Recovery) -> bool:
    """Return whether the start or the end of the time without writes is unknown."""
    if recovery.accuracy != "estimated" or any(run.alarm_until for run in recovery.runs):
        return True
    # Members that are restarted in turn regain their quorum several steps before a write is verified.
    return any(run.verdict == "restartable" and run.writable_at and not run.forces for run in recovery.runs)


def _count_unverified_seconds(run: RunOutline) -> float:
    """Return how long the members ran before a write was verified. Clients may have written, so a lower bound omits that."""
    if run.alarm_until:
        return 0
    for change in run.states:
        if run.surveyed_at < change.at < run.writable_at and change.state in ("forced", "serving"):
            return between(change.at, run.writable_at) or 0
    return 0


def _describe_time_without_writes(recovery: Recovery, conclusion: Conclusion, seconds: float) -> str:
    """Return that time, and why it may have been longer."""
    if not _is_lower_bound(recovery):
        return f"Writes were impossible for about {whole_seconds(seconds)}."
    lower_bound = f"Writes were impossible for at least {whole_seconds(seconds)}."
    # The run itself has stopped the cluster, so the start is known. Journals without a briefing keep their old summary.
    if conclusion.briefing and recovery.outages and recovery.outages[0].is_intended:
        return lower_bound
    reason = "The start of that time was not recorded."
    if _is_start_known(recovery):
        reason = "They may have been possible some time before one was verified."
    return f"{lower_bound} {reason}"


def _is_start_known(recovery: Recovery) -> bool:
    if not recovery.is_complete or not recovery.outages or any(run.alarm_until for run in recovery.runs):
        return False
    return all(outage.is_start_estimated for outage in recovery.outages)


def _is_over(
    report: Report, recovery: Recovery, conclusion: Conclusion, first: RunOutline, seconds: float | None
) -> Answer | None:
    label = "Is it over"
    run = recovery.runs[-1]
    if run.mode not in ("recovery", "abort") or not run.surveyed_at:
        return None  # Such a run does not try to end anything.
    if run.mode == "abort" and conclusion.tone != "bad" and not report.effective_changes:
        return None
    detail = ""
    if seconds is not None:
        detail = _describe_time_without_writes(recovery, conclusion, seconds)
    elif recovery.is_complete and found_quorum(first):
        detail = "No survey found the cluster without quorum."
    elif report.effective_changes:
        detail = "How long writes were impossible was not measured."

    has_succeeded = conclusion.tone != "bad" and run.mode == "recovery"
    if has_succeeded and conclusion.missing:
        missing = plural(len(conclusion.missing), "member")
        return Answer(
            label, f"Yes, without {missing}", f"{detail} Missing: {', '.join(conclusion.missing)}.".lstrip(), "warn"
        )
    if has_succeeded and conclusion.healthy:
        return Answer(label, "Yes", detail, "good")
    if has_succeeded:
        return Answer(label, "Not verified", detail, "warn")
    if report.writable_at:
        return Answer(label, "Not finished", f"A write was verified before the run stopped. {detail}".rstrip(), "bad")
    if run.mode == "abort" and conclusion.tone != "bad":
        if not _had_fault(first):
            return Answer(label, "Rolled back", detail)
        return Answer(label, "Rolled back", f"The fault is not repaired. {detail}".rstrip(), "warn")
    if found_quorum(first) and len(recovery.runs) == 1 and not report.effective_changes:
        return Answer(label, "Not started", detail, "bad")
    return Answer(label, "No", detail, "bad")


def _list_tasks(report: Report) -> tuple[str, ...]:
    """Return the manual tasks. A run that was killed has them only in its notes."""
    if ended := report.ended:
        return tuple(filter(None, (ended.awaits, *ended.by_hand)))
    tasks = list_inherited_tasks(report.earlier, list_repeated_steps(report))
    tasks += [note.text for note in list_task_notes(report)]
    obsolete = find_obsolete_tasks(report, bump=0)
    return tuple(task for task in dict.fromkeys(tasks) if task not in obsolete)


def _left_to_do(report: Report, conclusion: Conclusion, first: RunOutline, tasks: tuple[str, ...]) -> Answer:
    label = "Left to do"
    details = list(tasks)
    if conclusion.tone == "bad":
        headline = "Fix the cause and rerun"
        mode = report.run.mode if report.run else ""
        if conclusion.headline == "INTERRUPTED" and mode in ("recovery", "abort"):
            headline = f"Resume the {report.terms.confirmed}"
        elif conclusion.headline in ("INTERRUPTED", "NOT CONFIRMED"):
            headline = "Run the command again"
        elif conclusion.briefing and conclusion.briefing.has_next_step and mode == "checks":
            # Repeating a check repairs nothing.
            headline = "Take the next step"
            command = f"  {conclusion.next_command}" if conclusion.next_command else ""
            details += filter(None, (conclusion.briefing.next_step, command))
        if conclusion.codes:
            details.insert(0, f"Problems: {', '.join(conclusion.codes)}.")
        return Answer(label, headline, "\n".join(details), "bad")
    if tasks:
        return Answer(label, plural(len(tasks), "task"), "\n".join(details), "warn")
    if conclusion.tone == "warn":
        return Answer(label, "Read the warning", conclusion.explanation, "warn")
    if conclusion.leads_to_recovery:
        return Answer(label, f"Run the {report.terms.noun}", tone="warn")
    if report.terms.is_rollback and report.effective_changes and _had_fault(first):
        return Answer(label, "Repair the cluster", "It is as it was before the rolled-back run.", "warn")
    return Answer(label, "Nothing", tone="good")


def _keys(before: StoreMeasured | None, after: StoreMeasured | None) -> Answer | None:
    counts = []
    details = []
    for moment, store in (("before", before), ("after", after)):
        if store:
            counts += [] if store.keys is None else [f"{store.keys:,} {moment}"]
            details.append(f"Revision {store.revision:,} {moment}, on {store.host}.")
    return Answer("Keys", ", ".join(counts) or "Not counted", "\n".join(details)) if details else None


def _backups(report: Report, recovery: Recovery) -> Answer | None:
    # A resumed run verifies the earlier backups again, and may fetch them only then.
    recorded = sorted((backup for run in recovery.runs for backup in run.backups), key=lambda backup: bool(backup.copy))
    if backups := list({(backup.host, backup.place): backup for backup in recorded}.values()):
        copies = report.ended.copies if report.ended else ""
        return _describe_backups(backups, f"{report.terms.backups} {copies}".strip())
    # A restore onto empty hosts has nothing to copy, and an abort keeps the backups of the recovery.
    if report.terms.backups or not report.effective_changes:
        return None
    if len(recovery.runs) > 1:
        return Answer("Backups", "See the earlier runs")
    return None if report.terms.is_rollback else Answer("Backups", "None recorded")


def _describe_backups(backups: list[BackupVerified], scope: str) -> Answer:
    copied = sum(bool(backup.copy) for backup in backups)
    if copied == len(backups):
        headline = "Copied off the hosts"
        detail = f"{plural(copied, 'verified backup')}, on the control node."
    elif copied:
        headline = "Partly copied off the hosts"
        detail = (
            f"{copied} of {len(backups)} verified backups are on the control node. The others are only on the hosts."
        )
    else:
        headline = "Only on the hosts"
        hosts = ", ".join(sorted({backup.host for backup in backups}))
        detail = f"{plural(len(backups), 'verified backup')} on {hosts}. No copy has left them."
    return Answer("Backups", headline, f"{detail} {scope}".rstrip())


def _decisions(recovery: Recovery) -> Answer | None:
    decided = [run for run in recovery.runs if run.decisions]
    if not decided:
        return None
    operators = ", ".join(dict.fromkeys(run.operator.partition("@")[0] for run in decided))
    details = [sentence for run in decided for sentence in run.decisions]
    return Answer("Who decided", operators, "\n".join(dict.fromkeys(details)))
