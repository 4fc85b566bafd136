"""The end of a screen: the result, its cause and the next step, which always comes last."""

import re
from collections.abc import Sequence
from dataclasses import dataclass

from requorum.audit.journal.file import SITE_PREFIX
from requorum.audit.journal.records import Ended, PlannedStep
from requorum.audit.report.terms import display_name
from requorum.common import invocation
from requorum.common.wording import command
from requorum.etcd.tls.certificates import NO_CERTIFICATES
from requorum.plugin.cluster import cluster_of
from requorum.plugin.outcome import DONE, FAILED, FIX, INTERRUPTED, NONE_CHOSEN, UNCHANGED, Tally
from requorum.plugin.output.alike import merge_tasks
from requorum.plugin.output.layout import LABEL_WIDTH, flowed, grouped, labelled, sentence, unique
from requorum.plugin.output.readiness import Readiness
from requorum.plugin.screens.choice import is_short
from requorum.plugin.screens.names import HostNames
from requorum.plugin.screens.next_step import Stop, describe_precautions, rank_problems
from requorum.plugin.site.pending import describe_pending
from requorum.plugin.steps.failure import EFFECTS
from requorum.run.base_run import BaseRun
from requorum.run.diagnosis import Diagnosis
from requorum.run.verdict import Verdict

_DRY_RUN_OUTCOMES = {"plan": "PLANNED", "preconditions": "READY", "checks": "PASSED"}
_TONES = {
    "cause": "failed",
    "data loss": "warning",
    "to do": "warning",
    "next": "bold",
    "rerun": "bold",
    "then run": "bold",
    "caution": "warning",
}


@dataclass(frozen=True)
class Ending:
    """What is known of a run once it has ended."""

    run: BaseRun
    ended: Ended
    answer: str
    stop: Stop
    total: Tally
    final: Diagnosis | None = None
    stated_loss: str = ""
    """The loss that the reports state, in short."""
    notes: Sequence[str] = ()
    """The notes of a check or a plan, ready to print."""
    evidence: Sequence[str] = ()
    """The lines about the approved plan, the seal and the report."""
    is_verbose: bool = False

    @property
    def has_changed(self) -> bool:
        return bool(self.total.changed or self.total.unknown)


def show_ending(ending: Ending) -> list[tuple[str, str]]:
    """Return the texts with their tones."""
    ended = ending.ended
    result = (labelled(_name_result(ending), _describe_result(ending)), "passed" if ended.exit == DONE else "failed")
    details = [(text, _tone_of(text)) for text in (*_describe_details(ending), *ending.evidence)]
    after = [(text, _tone_of(text)) for text in (*_describe_causes(ending), *_describe_next_step(ended))]
    # After a successful change, the details follow the result. Otherwise the result stays next to its cause.
    if ended.exit == DONE and ending.has_changed:
        return [("", ""), result, *details, *after]
    return [*details, ("", ""), result, *after]


def _tone_of(line: str) -> str:
    return _TONES.get(line[:LABEL_WIDTH].rstrip(), "")


def _name_result(ending: Ending) -> str:
    ended = ending.ended
    if ended.exit == NONE_CHOSEN:
        return "SKIPPED"
    if ended.result == "recovered":
        return cluster_of(ending.run).procedures.leading.terms.done
    return _DRY_RUN_OUTCOMES.get(ended.result, ended.result.upper())


def _describe_result(ending: Ending) -> str:
    run = ending.run
    ended = ending.ended
    has_begun = run.diagnosis is not None and not ending.stop.reason
    if ended.exit == INTERRUPTED and run.request.run_step:
        return "The trial is unfinished. No later run resumes it."
    if ended.exit == INTERRUPTED and run.changes and has_begun:
        return f"{_describe_writes(ending)} The same command inspects the hosts and resumes."
    if ended.exit == DONE and run.mode == "plan" and run.acts:
        return UNCHANGED
    answer = ending.answer.removesuffix(f"\n{FIX}")  # The next step says how.
    has_list = ended.awaits or (ended.exit != DONE and not ending.stop.failures)  # Its lines stay apart.
    return answer if has_list else flowed(answer)


def _describe_writes(ending: Ending) -> str:
    """Return the state in which an interrupted run has left the cluster. No host was asked again."""
    if ending.ended.writable_at:
        time_of_day = ending.ended.writable_at[11:19]
        return f"The cluster has accepted writes since {time_of_day} UTC, but the run is unfinished."
    if not ending.has_changed:
        return UNCHANGED
    diagnosis = ending.run.current_diagnosis
    if diagnosis.down or diagnosis.verdict is Verdict.RESTORE:
        return "The run is unfinished, and has not yet seen the cluster accept writes."
    return "The run is unfinished. The cluster had quorum when it began."


def _describe_details(ending: Ending) -> list[str]:
    run = ending.run
    ended = ending.ended
    names = HostNames(run.inventory.all_names)
    lines: list[str] = []
    if ended.exit in (DONE, NONE_CHOSEN):
        lines += ending.notes
        # A run that changes hosts names those that it has left out in its answer.
        skipped = [(step, reason) for step, reason in ending.total.skipped if reason != NO_CERTIFICATES]
        if not ended.awaits:
            lines += _describe_skipped(skipped)
    if run.mode == "checks" and run.pending_steps:
        lines.append(labelled("pending", *describe_pending(run, run.pending_steps)))
    if run.diagnosis is None:
        return lines
    if run.checks_readiness or (run.mode == "preconditions" and run.acts):
        counts = Readiness(entry.record for entry in run.journal.entries(with_commands=False)).describe_counts()
        lines.append(labelled("total", f"preconditions: {counts}"))
    if ending.is_verbose:
        lines += _describe_totals(ending)
    shows_no_plan = run.mode != "checks" and not run.acts and not run.request.run_step
    if ending.is_verbose:
        shows_no_plan = not (run.acts and run.mode in ("recovery", "plan", "abort"))
    if ended.result == "recovered" or _has_recovered_anyway(ending):
        lines += _describe_recovery(ending, names)
    elif shows_no_plan and run.diagnosis.verdict is Verdict.LOST and run.diagnosis.loss:
        lines.append(labelled("data loss", flowed(names.shorten(run.diagnosis.loss))))
    if ending.is_verbose or (ending.has_changed and ended.exit != INTERRUPTED):
        if members := _describe_members(ended, ending.final):
            lines.append(labelled("members", members))
        lines += _describe_writable(ended, ending.final)
    if ending.is_verbose:
        lines += [labelled("to do", task) for task in ended.by_hand]
    elif run.changes or run.acts:
        tasks = merge_tasks(ended.by_hand, run.inventory.all_names)
        lines += [labelled("to do", flowed(names.shorten_subject(task))) for task in tasks]
    return lines


def _has_recovered_anyway(ending: Ending) -> bool:
    """Return whether a recovery has run to its end and the cluster serves, although site steps have failed."""
    has_ended = ending.ended.exit == FAILED and not ending.total.blocked
    is_recovery = ending.run.mode == "recovery" and not ending.run.request.run_step
    return is_recovery and has_ended and bool(ending.stop.site_steps and ending.ended.healthy)


def _describe_totals(ending: Ending) -> list[str]:
    """Return how the checks have ended, or how much a plan would change."""
    total = ending.total
    if ending.run.mode == "checks":
        return [labelled("checks", f"{total.passed} passed, {len(total.failed)} failed, {len(total.skipped)} skipped")]
    if ending.ended.exit == DONE and ending.run.mode == "plan" and ending.run.acts:
        return [labelled("total", ending.answer.replace(f"\n{UNCHANGED}", ""))]
    return []


def _label(step: PlannedStep) -> str:
    """Return a step's number. A site step can share that with any other, so it gets its title too."""
    return f"{step.number} ({step.title})" if step.step.startswith(SITE_PREFIX) else str(step.number)


def _describe_skipped(steps: Sequence[tuple[PlannedStep, str]]) -> list[str]:
    """Return which steps were skipped on which hosts, and why. Steps with the same reason share a line."""
    lines = []
    for reason in unique(reason for _, reason in steps):
        same = [step for step, why in steps if why == reason]
        numbers = unique(map(_label, same))
        hosts = sorted({display_name(step.host) for step in same})
        where = f" on {', '.join(hosts)}" if len(same) == len(numbers) * len(hosts) else ""
        lines.append(f"Step{'s' if len(numbers) > 1 else ''} {', '.join(numbers)}{where}: {sentence(reason)}")
    return [labelled("skipped", *lines)] if lines else []


def _describe_writable(ended: Ended, final: Diagnosis | None) -> list[str]:
    """Return since when the cluster accepts writes, unless the final survey has found no healthy member."""
    if not ended.writable_at or (final is not None and not ended.healthy):
        return []
    return [labelled("writable", f"since {ended.writable_at[:19]}Z{'' if ended.healthy else ', not rechecked'}")]


def _describe_members(ended: Ended, final: Diagnosis | None) -> str:
    """Return the health of the members. A count is given only if one was measured and the answer does not have it."""
    if final is None:
        return "not checked at the end"
    if ended.healthy:
        is_in_answer = ended.result in ("recovered", "healthy")
        return "" if is_in_answer else f"{len(ended.healthy)} of {len(ended.healthy) + len(ended.missing)} healthy"
    if final.reported_verdict is Verdict.DEGRADED:
        return ""
    if final.serving:
        return f"{', '.join(final.serving)} can serve reads, but the run has not verified the cluster"
    return "no quorum" if final.verdict is Verdict.LOST or final.down else ""


def _describe_recovery(ending: Ending, names: HostNames) -> list[str]:
    lines = []
    for procedure in cluster_of(ending.run).procedures.active:
        lines += [labelled(label, names.shorten(text)) for label, text in procedure.results()]
    if (bump := ending.run.bump) and (bump.amount or ending.is_verbose):
        lines.append(labelled("revision", bump.result))
    if ending.stated_loss:
        lines.append(labelled("data loss", ending.stated_loss))
    return lines


def _describe_causes(ending: Ending) -> list[str]:
    run = ending.run
    ended = ending.ended
    failures = ending.stop.failures
    if ended.exit == DONE:
        return []
    lines = []
    if ending.has_changed:
        names = HostNames(run.inventory.all_names)
        failed = [(f"Step {step.number}: {step.title}", display_name(step.host)) for step in ending.total.failed]
        for title, hosts in grouped(failed).items():
            lines.append(labelled("failed", f"{title}, on {names.shorten(', '.join(hosts))}"))
    if ending.total.unknown_changes:
        titles = map(command, ending.total.unknown_changes)
        lines.append(labelled("unknown", "It is unknown whether this was applied:", *titles))
    if ended.causes:
        lines.append(labelled("cause", *ended.causes))
    if ending.has_changed and failures:
        lines.append(labelled("changed", *unique(EFFECTS[failure.effect] for failure in failures)))
    if ended.also:
        lines.append(labelled("also", ended.also))
    if precautions := describe_precautions(run, rank_problems(run, ending.stop)):
        lines.append(labelled("caution", *precautions))
    return lines


def _describe_next_step(ended: Ended) -> list[str]:
    advice = ended.next_step
    rerun = []
    if ended.next_command and advice.endswith(":"):
        advice += f"\n{command(ended.next_command)}"
    elif ended.next_command:
        is_repeated = ended.next_command == invocation.repeated(invocation.typed())
        rerun = [labelled("rerun" if is_repeated else "then run", command(ended.next_command))]
    *before, last = re.split(r"\n(?! )", advice)
    if is_short([advice, command(ended.next_command)] if rerun else [advice]) or not _has_manual_command(advice):
        return [labelled("next", advice), *rerun] if advice else rerun
    # A long procedure is shown whole. `next` keeps only the command of Requorum that follows it.
    if "\n" not in last or _has_manual_command(last):
        return [labelled("by hand", advice), labelled("next", "Follow the advice above."), *rerun]
    return [labelled("by hand", *before), labelled("next", "First follow the advice above.", last), *rerun]


def _has_manual_command(advice: str) -> bool:
    """Return whether advice has an indented line that is no command of Requorum."""
    own = invocation.own_prefixes()
    return any(line.startswith(" ") and not line.lstrip().startswith(own) for line in advice.split("\n"))
