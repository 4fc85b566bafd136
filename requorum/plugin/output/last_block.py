"""The last block of the output. In the full form, it starts with the outcome and ends with the path of the report."""

from __future__ import annotations

from collections.abc import Callable, Sequence

from requorum.audit.journal.file import SITE_PREFIX
from requorum.audit.journal.records import Ended, PlannedStep
from requorum.audit.report.terms import RECOVERY, Terms, display_name
from requorum.common.problems import Problem
from requorum.plugin.cluster import cluster_of
from requorum.plugin.outcome import DONE, NONE_CHOSEN, Tally
from requorum.plugin.output.alike import merge_advice, merge_problems
from requorum.plugin.output.layout import LABEL_WIDTH, labelled, sentence, unique
from requorum.plugin.output.readiness import Readiness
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


def tone_of(line: str) -> str:
    return _TONES.get(line[:LABEL_WIDTH].rstrip(), "")


def outcome_line(ended: Ended, answer: str, terms: Terms = RECOVERY) -> tuple[str, str]:
    """Return the start of the last block and its tone."""
    name = "SKIPPED" if ended.exit == NONE_CHOSEN else _DRY_RUN_OUTCOMES.get(ended.result, ended.result.upper())
    if ended.result == "recovered":
        name = terms.done
    return labelled(name, answer), "passed" if ended.exit == DONE else "failed"


def blocking_problems(run: BaseRun) -> tuple[Problem, ...]:
    refusal = cluster_of(run).procedures.leading.refusal
    return refusal.problems if refusal else ()


def unshown_refusal(run: BaseRun, is_shown: Callable[[str], bool]) -> list[str]:
    """Return the blocking problems and their advice, except for what a failure block has shown."""
    refusal = cluster_of(run).procedures.leading.refusal
    blocking = blocking_problems(run)
    unshown = [
        problem for problem in merge_problems(blocking) if not (is_shown(problem.headline) or is_shown(problem.summary))
    ]
    problems = [f"[{problem.code}] {problem.headline}" for problem in unshown]
    shown = tuple(problem.remedy for problem in blocking if is_shown(problem.remedy))
    merged = merge_advice((("", text) for text in (refusal.advice if refusal else ())), blocking)
    advice = [text for text in merged if not (is_shown(text) or text.endswith(shown))]
    return [labelled(label, *messages) for label, messages in (("reason", problems), ("next", advice)) if messages]


def _label(step: PlannedStep) -> str:
    """Return a step's number. A site step can share that with any other, so it gets its title too."""
    return f"{step.number} ({step.title})" if step.step.startswith(SITE_PREFIX) else str(step.number)


def failed_steps(steps: Sequence[PlannedStep]) -> list[str]:
    """Return which steps failed on which hosts."""
    hosts: dict[str, list[str]] = {}
    for step in steps:
        hosts.setdefault(_label(step), []).append(display_name(step.host))
    lines = [f"Step {label} on {', '.join(unique(names))}." for label, names in hosts.items()]
    return [labelled("failed", *lines, 'See "found" and "next" above.')] if lines else []


def skipped_steps(steps: Sequence[tuple[PlannedStep, str]]) -> list[str]:
    """Return which steps were skipped on which hosts, and why. Steps with the same reason share a line."""
    lines = []
    for reason in unique(reason for _, reason in steps):
        same = [step for step, why in steps if why == reason]
        numbers = unique(map(_label, same))
        hosts = sorted({display_name(step.host) for step in same})
        where = f" on {', '.join(hosts)}" if len(same) == len(numbers) * len(hosts) else ""
        lines.append(f"Step{'s' if len(numbers) > 1 else ''} {', '.join(numbers)}{where}: {sentence(reason)}")
    return [labelled("skipped", *lines)] if lines else []


def counts(run: BaseRun, total: Tally) -> list[str]:
    """Return how many checks, or how many preconditions of a healthy cluster, ended in each way. Raises JournalError."""
    if run.mode == "checks":
        return [labelled("checks", f"{total.passed} passed, {len(total.failed)} failed, {len(total.skipped)} skipped")]
    if run.checks_readiness:
        return [labelled("total", f"preconditions: {precondition_counts(run)}")]
    return []


def precondition_counts(run: BaseRun) -> str:
    """Return the counts of a healthy cluster's preconditions. Raises JournalError."""
    return Readiness(entry.record for entry in run.journal.entries()).describe_counts()


def cluster_state(run: BaseRun, ended: Ended, final: Diagnosis | None, stated_loss: str = "") -> list[str]:
    """Return the verdict, the survivor or snapshot, the members' health and the tasks that are left to the operator."""
    if not ended.verdict:
        return []
    procedures, acted = cluster_of(run).procedures, run.changes and run.acts
    is_summarized = run.acts and run.mode in ("recovery", "plan")
    lines = [labelled("verdict", f"{ended.verdict} (at the start)" if acted else ended.verdict)]
    if ended.survivor and run.acts:
        lines.append(labelled("survivor", ended.survivor))
    if ended.result == "recovered":
        lines += [labelled(*item) for procedure in procedures.active for item in procedure.results()]
    if ended.result == "recovered" and (bump := run.bump) and bump.task not in ended.by_hand:
        lines.append(labelled("revision", bump.result.partition("\n")[0]))  # the rest is a manual task
    diagnosis = run.current_diagnosis
    is_at_risk = (run.acts or diagnosis.verdict is Verdict.LOST) and not procedures.leading.terms.is_rollback
    if diagnosis.loss and is_at_risk and not is_summarized:
        lines.append(labelled("data loss", diagnosis.loss))
    elif stated_loss and ended.result == "recovered":
        lines.append(labelled("data loss", f"{stated_loss}."))
    if members := describe_members(ended, final):
        lines.append(labelled("members", members))
    return [*lines, *describe_writable(ended, final), *(labelled("to do", task) for task in ended.by_hand)]


def describe_writable(ended: Ended, final: Diagnosis | None) -> list[str]:
    """Return since when the cluster accepts writes, unless the final survey has found no healthy member."""
    if not ended.writable_at or (final is not None and not ended.healthy):
        return []
    return [labelled("writable", f"since {ended.writable_at[:19]}Z{'' if ended.healthy else ', not rechecked'}")]


def describe_members(ended: Ended, final: Diagnosis | None) -> str:
    """Return the health of the members. A count is given only if one was measured and the answer does not have it."""
    if final is None:
        return "not checked at the end"
    if ended.healthy:
        is_in_answer = ended.result in ("recovered", "healthy")
        return "" if is_in_answer else f"{len(ended.healthy)} of {len(ended.healthy) + len(ended.missing)} healthy"
    if final.reported_verdict is Verdict.DEGRADED:
        return ""
    return "no quorum" if final.verdict is Verdict.LOST or final.down else ""
