"""Work out the outcome of a run and what the operator should do next. No I/O."""

from dataclasses import dataclass
from typing import Literal

from requorum.audit.journal.records import ABORT_TOO_LATE, Ended, Run
from requorum.audit.report.model import Effect, Report, StepReport
from requorum.common import invocation
from requorum.common.text import plural

INTERRUPTED = "interrupted"
"""The outcome class of a run that was cut short, whether or not it recorded its end."""

REFUSED = "refused"
"""The outcome class of a run that did not start, or that a precondition stopped before any change."""

_ACCEPTS_WRITES = "The cluster accepts writes."

Tone = Literal["good", "warn", "bad"]
_Outcome = tuple[Tone, str, str, str]
"""The tone, headline, state and explanation of a `Conclusion`."""

RESTORE_TEST_HEADLINES: dict[str, tuple[Tone, str]] = {
    "restore-tested": ("good", "PASSED"),
    "incomplete": ("warn", "UNTESTED"),
    "failed": ("bad", "FAILED"),
    REFUSED: ("bad", "REFUSED"),
    INTERRUPTED: ("bad", "INTERRUPTED"),
}
"""By outcome class."""


@dataclass(frozen=True, slots=True)
class Conclusion:
    tone: Tone
    headline: str
    """The outcome in a few capitalised words, such as RECOVERED."""
    state: str
    """What was changed, or how many members are healthy."""
    explanation: str
    """What the outcome means for the operator, in full sentences. Empty if `briefing` says it all."""
    briefing: Ended | None
    """The last record, if it has the state, cause or next step that the terminal has shown. Before 0.9.0, none has."""
    advice: tuple[str, ...]
    """The remedies of a run that did not succeed. An entry may have several lines."""
    codes: tuple[str, ...]
    """The codes of the problems that stopped the run."""
    next_command: str
    leads_to_recovery: bool
    """The run has only shown that a recovery is needed and possible."""
    stopped_by: tuple[StepReport, ...]
    """The steps that failed or were interrupted."""
    last_finished: StepReport | None
    healthy: tuple[str, ...]
    missing: tuple[str, ...]

    @property
    def title(self) -> str:
        return f"{self.headline}: {self.state}" if self.state else self.headline


def conclude(report: Report) -> Conclusion:
    """Return the conclusion of a run.

    It says "nothing was changed" only if no change was started, or if every change was already applied.
    """
    stopped_by = tuple(step for step in report.steps if step.outcome in ("failed", "interrupted"))
    tone, headline, state, explanation = _outcome(report, stopped_by)
    if report.run and report.run.tried_steps:
        state = f"{state}; a trial of {', '.join(report.run.tried_steps)}, not a recovery"
    advice = _advice(report, stopped_by) if tone == "bad" else ()
    codes = _codes(report, stopped_by) if tone == "bad" else ()
    next_command = _next_command(report, tone)
    if report.run and ABORT_TOO_LATE in codes:
        explanation = "The recovery can no longer be rolled back. Finish it with the command below."
        next_command = invocation.as_recovery(report.run.argv)
    leads_to_recovery = tone == "good" and bool(next_command)
    briefing = _read_briefing(report)
    if briefing and briefing.has_next_step:
        next_command = briefing.next_command
        # The explanation must not give a second instruction.
        if tone == "bad":
            explanation = ""
        elif report.ended and report.ended.awaits and report.ended.healthy:
            explanation = _ACCEPTS_WRITES
    finished = [step for step in report.steps if step.ended and step.outcome == "passed"]
    return Conclusion(
        tone=tone,
        headline=headline,
        state=state,
        explanation=explanation,
        briefing=briefing,
        advice=advice,
        codes=codes,
        next_command=next_command,
        leads_to_recovery=leads_to_recovery,
        stopped_by=stopped_by,
        last_finished=max(finished, key=lambda step: step.record, default=None),
        healthy=report.ended.healthy if report.ended else (),
        missing=report.ended.missing if report.ended else (),
    )


def rerun_command(run: Run) -> str:
    """Return the operator's command, ready to paste."""
    return invocation.repeated(run.argv)


def _read_briefing(report: Report) -> Ended | None:
    ended = report.ended
    if ended is None or report.chain.fault:
        return None
    if ended.state or ended.causes or ended.also or ended.has_next_step:
        return ended
    return None


def _outcome(report: Report, stopped_by: tuple[StepReport, ...]) -> _Outcome:
    chain, run, ended = report.chain, report.run, report.ended
    if chain.fault:
        explanation = (
            f"This page covers only the {plural(chain.records, 'record')} before line {chain.line}. "
            "Do not rely on it. Check the hosts themselves."
        )
        return "bad", "JOURNAL BROKEN", f"verification fails at line {chain.line}", explanation
    if run is None:
        return "bad", "NOTHING RECORDED", "", "The journal contains no run. Nothing was started or changed."
    if ended and run.mode == "restore-test":
        tone, headline = RESTORE_TEST_HEADLINES[ended.result]
        return tone, headline, "restore test", ended.answer
    if ended is None or ended.result == INTERRUPTED or any(step.outcome == "interrupted" for step in stopped_by):
        return _interrupted(report)
    if ended.exit == 0:
        return _succeeded(report, run, ended)
    return _failed(report, run, ended, stopped_by)


def _interrupted(report: Report) -> _Outcome:
    explanation = "Run the same command again. Requorum inspects the hosts again and resumes."
    if report.unknown_changes:
        explanation += " It checks each unknown change before it changes anything."
    if report.ended is None:
        explanation = f"The journal has no final record: the run was killed or is still in progress. {explanation}"
    return "bad", "INTERRUPTED", _describe_changes(report), explanation


def _succeeded(report: Report, run: Run, ended: Ended) -> _Outcome:
    """Describe a run that ended with exit code 0."""
    changed, changes = bool(report.effective_changes), _describe_changes(report)
    noun, done = report.terms.noun, report.terms.done
    if run.tried_steps:
        return "good", done if run.mode == "trial" else "PLAN", changes, _as_sentence(ended.answer)
    if report.exercise == "preview":
        return "good", "PROCEDURE", changes, "The cluster is healthy. This page shows a recovery from an assumed loss."
    if report.exercise == "drill" and run.mode == "plan":
        return "good", "PLAN", changes, "This page shows what a drill would do."
    is_empty = _is_healthy(report) and report.verdict is not None and report.verdict.never_written
    if is_empty and not report.terms.is_rollback and not ended.missing and not changed:
        explanation = (
            "Nothing was ever written to this cluster through the v3 API. "
            "If it used to contain data, every member has lost it: restore a snapshot with --restore."
        )
        return "warn", "HEALTHY BUT EMPTY", changes, explanation
    skipped = sum(step.outcome == "skipped" for step in report.steps)
    if run.mode == "checks" and skipped:
        explanation = f"No check failed, but {plural(skipped, 'check')} could not be evaluated. The reasons are below."
        return "warn", "NO CHECK FAILED", changes, explanation
    if run.mode == "checks":
        return "good", "CHECKS PASSED", changes, "The checks found no problem."
    if run.mode == "preconditions" and _is_healthy(report) and any(s.outcome == "deferred" for s in report.steps):
        explanation = "The cluster is healthy. No precondition failed. Those that need a real outage are deferred."
        return "good", "READY FOR A RECOVERY", changes, explanation
    if run.mode in ("preconditions", "plan") and _is_healthy(report):
        return "good", "NOTHING TO DO", changes, "The cluster is healthy. There is nothing to recover."
    if run.mode == "preconditions":
        return "good", "PRECONDITIONS MET", changes, f"The {noun} can be run."
    if _is_manual_plan(report):
        return "good", "PLAN", changes, "Requorum does not change this cluster. Run the commands below yourself."
    if run.mode == "plan":
        return "good", "PLAN", changes, f"This page shows what a {noun} would do. Review it, then run the {noun}."
    if report.terms.is_rollback:
        return "good", done if changed else "NOTHING TO ROLL BACK", changes, _as_sentence(ended.answer)
    total = len(ended.healthy) + len(ended.missing)
    if not total:
        explanation = (
            "Every step passed, but the final health check could not be completed. Run the same command again."
        )
        return "warn", done if changed else "COMPLETED", "member health not checked", explanation
    members = f"{len(ended.healthy)} of {total} members healthy"
    if ended.missing or ended.awaits:
        explanation = f"{_ACCEPTS_WRITES} {_as_sentence(ended.awaits)}".strip()
        return "warn", done if changed else "SERVING", members, explanation
    if changed:
        remaining = "Complete the manual tasks below." if ended.by_hand else "Nothing is left to do."
        return "good", done, members, f"The cluster is at full membership. {remaining}"
    return "good", "HEALTHY", changes, "The cluster is healthy and no steps are pending."


def _failed(report: Report, run: Run, ended: Ended, stopped_by: tuple[StepReport, ...]) -> _Outcome:
    """Describe a run that ended by itself with an exit code other than 0."""
    if report.confirmation and not report.confirmation.record.given:
        explanation = (
            f"The {report.terms.confirmed} was not confirmed. "
            f"On a terminal, run the same command again to confirm. Without a terminal, add --confirm {run.cluster}."
        )
        return "bad", "NOT CONFIRMED", _describe_changes(report), explanation
    if ended.result == "checks":  # None has failed, but too many were skipped.
        return "warn", "CHECKS INCOMPLETE", _describe_changes(report), _as_sentence(ended.answer)
    refused = ended.result == REFUSED
    if not stopped_by:  # no step failed, so only the final record has the reason
        return "bad", "REFUSED" if refused else "STOPPED", _describe_changes(report), _as_sentence(ended.answer)
    state = _describe_failure(report, stopped_by)
    steps_skipped = refused or any(step.outcome in ("blocked", "not reached") for step in report.steps)
    if run.mode == "recovery" and not steps_skipped:
        explanation = (
            "A step failed, but the other steps ran. Fix the cause shown below, then run the same command again."
        )
        return "bad", "PARTLY FAILED", state, explanation
    headline = "CHECKS FAILED" if run.mode == "checks" else "REFUSED" if refused else "FAILED"
    return "bad", headline, state, "Fix the cause shown below, then run the same command again."


def _describe_changes(report: Report) -> str:
    """Summarise the changes in a few words. A failed change counts, because it may be partly applied."""
    if report.unknown_changes:
        return f"the result of {plural(len(report.unknown_changes), 'change')} is unknown"
    scope = " by the last run" if report.earlier or report.enclosed else ""
    if not report.effective_changes:
        return f"nothing was changed{scope}"
    return f"{plural(len(report.effective_changes), 'change')} made{scope}, none with an unknown result"


def _describe_failure(report: Report, stopped_by: tuple[StepReport, ...]) -> str:
    """Return the most serious effect of the failed steps."""
    if report.unknown_changes or not report.effective_changes:
        return _describe_changes(report)
    effects = {step.effect for step in stopped_by}
    for effect in (Effect.UNKNOWN, Effect.UNVERIFIED, Effect.ROLLED_BACK):
        if effect in effects:
            return str(effect.value)
    return f"{plural(len(report.effective_changes), 'change')} made before the failure"


def _advice(report: Report, stopped_by: tuple[StepReport, ...]) -> tuple[str, ...]:
    """Return the advice of the failed phases and of the verdict, leaving out entries that add no new line."""
    entries = [step.failed_phase.advice for step in stopped_by if step.failed_phase]
    entries += report.verdict.advice if report.verdict else ()
    advice: list[str] = []
    seen = {""}
    for entry in entries:
        lines = {line.strip() for line in entry.splitlines()}
        if not lines <= seen:
            advice.append(entry)
            seen |= lines
    return tuple(advice)


def _codes(report: Report, stopped_by: tuple[StepReport, ...]) -> tuple[str, ...]:
    codes = [code for step in stopped_by if step.failed_phase for code in step.failed_phase.codes]
    codes += report.verdict.codes if report.verdict else ()
    return tuple(dict.fromkeys(codes))


def _next_command(report: Report, tone: Tone) -> str:
    run = report.run
    if run is None:
        return ""
    if report.chain.fault:
        return invocation.command_like(run.argv, "checks", run.inventory)
    if tone != "good":
        return rerun_command(run)
    if run.mode in ("preconditions", "plan") and not (_is_healthy(report) or _is_manual_plan(report)):
        return invocation.as_recovery(run.argv)
    return ""


def _is_manual_plan(report: Report) -> bool:
    """Return whether a plan has only tasks for the operator, as one for k3s has."""
    is_plan = report.run is not None and report.run.mode == "plan"
    return is_plan and report.ended is not None and bool(report.ended.by_hand) and not report.changes


def _is_healthy(report: Report) -> bool:
    return report.verdict is not None and report.verdict.verdict == "healthy"


def _as_sentence(text: str) -> str:
    """Capitalise a one-line fragment and end it with a full stop.

    Text that is already punctuated, or that has several lines, is returned as it is: it may start with a host name or
    end in a command.
    """
    if not text or "\n" in text or text.endswith("."):
        return text
    return f"{text[0].upper()}{text[1:]}."
