"""The last block of the output. It starts with the outcome and ends with the path of the report.

After a refusal or a failure, the brief form has that path first. Then come the outcome, each cause once, and what to do.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass, replace

from requorum.audit.journal.records import Ended, PlannedStep
from requorum.audit.report.terms import RECOVERY, Terms
from requorum.common import invocation
from requorum.common.problems import Problem
from requorum.common.wording import Routine
from requorum.plugin.cluster import cluster_of
from requorum.plugin.outcome import DONE, NONE_CHOSEN, Tally
from requorum.plugin.output.alike import merge_advice, merge_problems
from requorum.plugin.output.layout import LABEL_WIDTH, flatten, flowed, grouped, labelled, sentence, unique
from requorum.plugin.output.readiness import Readiness
from requorum.plugin.output.terminal import display_name
from requorum.plugin.steps.failure import EFFECTS, Failure
from requorum.run.base_run import BaseRun
from requorum.run.diagnosis import Diagnosis
from requorum.run.verdict import Verdict

_DRY_RUN_OUTCOMES = {"plan": "PLANNED", "preconditions": "READY", "checks": "PASSED"}
_TONES = {
    "cause": "failed",
    "found": "failed",
    "data loss": "warning",
    "to do": "warning",
    "next": "bold",
    "rerun": "bold",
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
    found = blocking_problems(run)
    unshown = [one for one in merge_problems(found) if not (is_shown(one.headline) or is_shown(one.summary))]
    problems = [f"[{one.code}] {one.headline}" for one in unshown]
    shown = tuple(one.remedy for one in found if is_shown(one.remedy))
    merged = merge_advice((("", text) for text in (refusal.advice if refusal else ())), found)
    advice = [text for text in merged if not (is_shown(text) or text.endswith(shown))]
    return [labelled(label, *messages) for label, messages in (("reason", problems), ("next", advice)) if messages]


def failed_steps(steps: Sequence[PlannedStep]) -> list[str]:
    """Return which steps failed on which hosts. Site steps can share a number, so those get their title too."""
    hosts: dict[str, list[str]] = {}
    for step in steps:
        label = f"{step.number}" if isinstance(step.number, int) else f"{step.number} ({step.title})"
        hosts.setdefault(label, []).append(display_name(step.host))
    lines = [f"Step {label} on {', '.join(unique(names))}." for label, names in hosts.items()]
    return [labelled("failed", *lines, 'See "found" and "next" above.')] if lines else []


def skipped_steps(steps: Sequence[tuple[PlannedStep, str]]) -> list[str]:
    """Return which steps were skipped on which hosts, and why. Steps with the same reason share a line."""
    lines = []
    for reason in unique(reason for _, reason in steps):
        same = [step for step, why in steps if why == reason]
        numbers, hosts = unique(str(step.number) for step in same), sorted({display_name(step.host) for step in same})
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


def cluster_state(
    run: BaseRun, ended: Ended, final: Diagnosis | None, stated_loss: str = "", *, is_brief: bool = False
) -> list[str]:
    """Return the verdict, the survivor or snapshot, the members' health and the tasks that are left to the operator.

    The brief form does not repeat what the survey and the confirmation have shown.
    """
    if not ended.verdict:
        return []
    procedures, acted = cluster_of(run).procedures, run.changes and run.acts
    is_summarized = run.acts and run.mode in ("recovery", "plan")
    lines = [] if is_brief else [labelled("verdict", f"{ended.verdict} (at the start)" if acted else ended.verdict)]
    if ended.survivor and run.acts and not (is_brief and is_summarized):
        lines.append(labelled("survivor", ended.survivor))
    if ended.result == "recovered":
        lines += [labelled(*item) for one in procedures.active for item in one.results()]
    if ended.result == "recovered" and (bump := run.bump) and bump.task not in ended.by_hand:
        lines.append(labelled("revision", bump.result.partition("\n")[0]))  # the rest is a manual task
    diagnosis = run.current_diagnosis
    is_at_risk = (run.acts or diagnosis.verdict is Verdict.LOST) and not procedures.leading.terms.is_rollback
    if diagnosis.loss and is_at_risk and not is_summarized:
        lines.append(labelled("data loss", flowed(diagnosis.loss) if is_brief else diagnosis.loss))
    elif stated_loss and ended.result == "recovered":
        lines.append(labelled("data loss", f"{stated_loss}."))
    is_as_surveyed = not acted or ended.result == "refused"
    if (members := _members(ended, final)) and not (is_brief and is_as_surveyed):
        lines.append(labelled("members", members))
    if ended.writable_at and (ended.healthy or final is None):  # omitted if the final survey found no healthy member
        lines.append(
            labelled("writable", f"since {ended.writable_at[:19]}Z{'' if ended.healthy else ', not rechecked'}")
        )
    return [*lines, *(labelled("to do", task) for task in ended.by_hand)]


def _members(ended: Ended, final: Diagnosis | None) -> str:
    """Return the health of the members. A count is given only if one was measured and the answer does not have it."""
    if final is None:
        return "not checked at the end"
    if ended.healthy:
        is_in_answer = ended.result in ("recovered", "healthy")
        return "" if is_in_answer else f"{len(ended.healthy)} of {len(ended.healthy) + len(ended.missing)} healthy"
    if final.reported_verdict is Verdict.DEGRADED:
        return ""
    return "no quorum" if final.verdict is Verdict.LOST or final.down else ""


@dataclass(frozen=True)
class FailedStep:
    title: str
    failure: Failure
    run_changes: str
    """What the run had changed by then; empty if the outcome already says that nothing was changed."""


def describe_failures(run: BaseRun, failed: Sequence[FailedStep], reason: str = "", advice: str = "") -> list[str]:
    """Return the causes, followed by the advice. `reason` and `advice` are those of a refusal before the first step."""
    refusal = cluster_of(run).procedures.leading.refusal
    lines = [labelled("cause", reason)] if reason else []
    problems: list[Problem] = []
    for group in grouped(((one.title, one.failure.expected, one.failure.effect), one) for one in failed).values():
        lines += _describe_step(run, group, problems)
        problems += [problem for one in group for problem in one.failure.problems]
    shown = flatten("\n".join([reason, *(problem.headline for problem in problems)]))
    if others := [one for one in (refusal.problems if refusal else ()) if flatten(one.headline) not in shown]:
        lines.append(labelled("cause", *_causes(run, others)))
    if codes := unique(problem.code for problem in (*problems, *others)):
        lines.append(labelled("details", f"  {invocation.subcommand(' '.join(['explain', *codes]))}"))
    texts = [("", advice), *((one.failure.host, text) for one in failed for text in one.failure.next_steps)]
    if refusal:
        if run.mode == "checks":  # The check of the verdict has all of this advice as one remedy.
            combined = "\n".join(refusal.advice)
            texts = [(host, text) for host, text in texts if text != combined]
            problems = [problem for problem in problems if problem.remedy != combined]
        texts += [("", text) for text in refusal.advice]
    if steps := merge_advice(texts, [*problems, *blocking_problems(run)]):
        if run.mode == "recovery" and any(one.decisions for one in blocking_problems(run)):
            # The last advice has the command that continues. Any other is reduced to its flags.
            other = re.compile(rf":\n +{re.escape(invocation.command('recovery'))} (.+)")
            steps = (*(other.sub(r": rerun with `\1`.", text) for text in steps[:-1]), steps[-1])
        lines.append(labelled("next", *map(flowed, steps)))
        # After advice with a command or an option of Requorum, repeating the same command would mislead.
        if run.mode != "checks" and not any(invocation.subcommand("") in text or "`--" in text for text in steps):
            lines.append(labelled("rerun", f"  {invocation.repeated(invocation.typed())}"))
    return lines


def _describe_step(run: BaseRun, group: Sequence[FailedStep], shown: Sequence[Problem]) -> list[str]:
    """Return the block of a step that failed in the same phase on these hosts."""
    last, failures = group[-1], sorted((one.failure for one in group), key=lambda failure: failure.host)
    hosts = unique(failure.host for failure in failures)
    problems = [problem for failure in failures for problem in failure.problems]
    details = grouped((text, failure.host) for failure in failures for text in unique(failure.details))
    found = _causes(run, (problem for problem in problems if problem not in shown))
    found += [text if len(where) == len(hosts) else f"{', '.join(where)}: {text}" for text, where in details.items()]
    lines = [labelled("failed", f"{last.title}, on {', '.join(hosts)}")]
    if problems and not last.run_changes:
        heading = lines if run.mode in ("checks", "preconditions") else []  # Only these go on after a failed step.
        return [*heading, labelled("cause", *found)] if found else heading
    lines += [labelled("expected", last.failure.expected), labelled("found", *(found or ["See above."]))]
    if last.run_changes:
        lines.append(labelled("changed", f"{EFFECTS[last.failure.effect]} {last.run_changes}"))
    return lines


def _causes(run: BaseRun, problems: Iterable[Problem]) -> list[str]:
    """Return each problem once for all the hosts that have it, without the evidence that it quotes."""
    found = run.diagnosis
    # In a refusal, the survey has left to the problems whatever they quote.
    known = (
        {line for line in found.proof if isinstance(line, Routine) or not blocking_problems(run)} if found else set()
    )
    causes = []
    for one in merge_problems(problems):
        first, *rest = one.summary.split("\n")
        text = flowed("\n".join([first, *(line for line in rest if line not in known)]))
        causes.append(f"[{one.code}] {replace(one, summary=text).headline}")
    return causes
