"""Work out the cause and the one next step with which a run ends. The terminal and the report both show them."""

import re
from collections.abc import Iterable, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace

from requorum.audit.journal.file import JOURNAL_REMEDY
from requorum.audit.journal.records import Ended
from requorum.common import invocation
from requorum.common.decisions import UNDECIDED, Decisions
from requorum.common.parsing.setting_names import is_setting
from requorum.common.problems import Problem
from requorum.common.wording import Detailed, lines
from requorum.plugin.cluster import cluster_of
from requorum.plugin.outcome import (
    DONE,
    FAILED,
    INTERRUPTED,
    REFUSED,
    has_stopped_serving,
    is_down,
    is_down_after_rollback,
)
from requorum.plugin.output.alike import merge_advice, merge_alike, merge_problems
from requorum.plugin.output.layout import flowed, grouped, unique
from requorum.plugin.run_hooks import hooks_of
from requorum.plugin.screens.choice import choose_advice
from requorum.plugin.screens.names import HostNames
from requorum.plugin.screens.state import blocking_problems, describe_state
from requorum.plugin.site.names import offer_skip
from requorum.plugin.steps.failure import Failure
from requorum.run.advice import Tried
from requorum.run.base_run import BaseRun
from requorum.run.causes import Causes, Repairable, find_causes, find_causes_of_check
from requorum.run.diagnosis import Diagnosis
from requorum.run.outlook import add_decisions
from requorum.run.verdict import Verdict
lazy from requorum.run.snapshots.search import list_archives


@dataclass(frozen=True)
class NextStep:
    text: str = ""
    """What to do before the command, or in place of it."""
    command: str = ""


@dataclass(frozen=True)
class Stop:
    """Why a run has not succeeded."""

    failures: Sequence[Failure] = ()
    reason: str = ""
    """Why no step was started, if that is so."""
    advice: str = ""
    """What to do about that reason."""
    site_steps: Sequence[str] = ()
    """The names of the steps that failed or were interrupted, if all of them are site steps."""


def with_next_step(ended: Ended, run: BaseRun, stop: Stop, final: Diagnosis | None = None) -> Ended:
    """Return the last record with the state, the cause and the next step. `final` is the diagnosis at the end."""
    if run.diagnosis is not None:
        ended = replace(ended, state=describe_state(run))
    if ended.exit == DONE:
        step = _follow_success(run, ended)
        return replace(ended, next_step=step.text, next_command=step.command)
    if ended.exit not in (FAILED, INTERRUPTED, REFUSED):
        return ended
    causes = rank_problems(run, stop)
    all_advice = _list_advice(run, stop, causes)
    advice = _choose(run, all_advice, causes)
    outage = _find_causes_of_outage(run, final)
    if hooks_of(run).should_abort_drill(final):
        step = _end_drill(ended, advice)
    elif failed_hosts := [problem for problem in outage if problem.decisions.lost]:
        has_data = hooks_of(run).has_member_data(final)
        step = _go_on_without(run, failed_hosts) if has_data else _restore_without(run, failed_hosts)
    elif recovery := _find_recovery(run, final, stop):
        step = NextStep("To bring the cluster back, run:", recovery)
    else:
        step = _follow_failure(run, ended, stop, _lay_out(run, advice, causes))
    code = stop.advice.code if isinstance(stop.advice, Detailed) else ""
    if causes.first and lines(*advice).count("\n") < lines(*all_advice).count("\n"):
        code = code or causes.first[0].code
    rest = f"More advice is in `{invocation.subcommand(f'explain {code}')}`, -v and the report." if code else ""
    return replace(
        ended,
        causes=unique([stop.reason, *_describe(run, [*outage, *causes.first]), *_describe_unexplained(run, stop)]),
        also=lines(_name_others(run, causes.others), rest),
        next_step=step.text,
        next_command=step.command,
    )


def _is_new_outage(run: BaseRun, final: Diagnosis | None) -> bool:
    """Return whether the cluster has stopped serving, although the run was not going to stop it."""
    return has_stopped_serving(run, final) and run.current_diagnosis.verdict not in (Verdict.LOST, Verdict.RESTORE)


def _find_causes_of_outage(run: BaseRun, final: Diagnosis | None) -> list[Problem]:
    """Return what keeps the cluster down at the end. If the run has stopped members itself, only dead hosts count."""
    if final is None or final is run.diagnosis or not is_down(final):
        return []
    if _is_new_outage(run, final):
        return list(final.problems)
    return [problem for problem in final.problems if problem.decisions.lost]


def _find_recovery(run: BaseRun, final: Diagnosis | None, stop: Stop) -> str:
    """Return the command that brings the cluster back, if the advice of the failure would not; otherwise empty."""
    if final is None or final is run.diagnosis or not is_down(final):
        return ""
    has_own_cause = stop.reason or stop.site_steps or any(failure.problems for failure in stop.failures)
    if _is_new_outage(run, final) and not has_own_cause:
        return invocation.command("recovery")  # The outage is why the step has failed.
    if run.request.drill and final.verdict is Verdict.RESTARTABLE:
        return invocation.plain("recovery")  # A member has lost its data, which ends the drill.
    if is_down_after_rollback(run, final) and not stop.failures and not stop.reason:
        return invocation.plain("recovery")
    return ""


def _go_on_without(run: BaseRun, failed_hosts: Sequence[Problem]) -> NextStep:
    """Return how to bring the cluster back. The advice of the failed step assumes that these hosts are up."""
    names = HostNames(run.inventory.all_names)
    decisions = add_decisions(UNDECIDED, failed_hosts)
    remedies = unique(flowed(names.shorten_subject(problem.remedy)) for problem in failed_hosts)
    hosts = names.shorten(", ".join(decisions.lost))
    text = lines(*remedies, f"To bring the cluster back, keep {hosts} off and run:")
    return NextStep(text, invocation.command("recovery", adding=decisions))


def _restore_without(run: BaseRun, failed_hosts: Sequence[Problem]) -> NextStep:
    """Return how to bring the cluster back if only these hosts have member data. `--lost` alone would be refused."""
    decisions = add_decisions(UNDECIDED, failed_hosts)
    hosts = HostNames(run.inventory.all_names).shorten(", ".join(decisions.lost))
    resume = f"No other host has member data now. If you can, bring {hosts} up with its data, and rerun."
    with suppress(OSError):  # The plan below also lists the backups on the hosts.
        if list_archives([run.copies.final]):
            restore = "Otherwise keep it off, and restore this run's backup. Any later writes are then lost:"
            backup = str(run.copies.final)
            command = invocation.command(
                "recovery", restore=backup, adding=decisions, needs_key=run.copies.is_encrypted
            )
            return NextStep(lines(resume, restore), command)
    search = "Otherwise keep it off, and list the backups that can be restored:"
    return NextStep(lines(resume, search), invocation.plain("plan", decisions))


def _end_drill(ended: Ended, advice: Sequence[str]) -> NextStep:
    """Return the abort of a drill. Whatever else has to be corrected can wait until the cluster serves."""
    text = "To end the drill, run:" if ended.healthy else "To end the drill and start the stopped members, run:"
    if flowed(JOURNAL_REMEDY) in advice:  # An abort needs a journal too.
        text = lines(JOURNAL_REMEDY, text)
    return NextStep(text, invocation.plain("abort"))


def rank_problems(run: BaseRun, stop: Stop) -> Causes:
    observed = [problem for failure in stop.failures for problem in failure.problems]
    if run.mode == "checks" and run.diagnosis is not None:
        return find_causes_of_check(run.diagnosis, observed)
    return find_causes(blocking_problems(run), observed)


def describe_precautions(run: BaseRun, causes: Causes) -> list[str]:
    """Return what to avoid meanwhile. A command is reduced to its flags, so that it is not taken for the next step."""
    names = HostNames(run.inventory.all_names)
    remedies = merge_problems(replace(problem, summary=problem.remedy) for problem in causes.precautions)
    return [f"[{remedy.code}] {flowed(names.shorten_subject(_as_flags(remedy.headline)))}" for remedy in remedies]


def _follow_success(run: BaseRun, ended: Ended) -> NextStep:
    terms = cluster_of(run).procedures.leading.terms
    if run.request.assume_lost:
        return NextStep("Read the procedure in the report. If the cluster fails, start with:", invocation.plain("plan"))
    if run.mode == "preconditions" and run.acts:
        return NextStep("To see the plan and confirm it, run:", invocation.command("recovery"))
    if run.checks_readiness or (run.mode == "preconditions" and not ended.by_hand):
        return NextStep("If the cluster fails, start with:", invocation.plain("plan"))
    if run.mode in ("plan", "preconditions"):
        if run.acts:
            return NextStep("To carry this out, run:", invocation.command("recovery"))
        return NextStep(lines(*ended.by_hand))  # Requorum does not change k3s, and lists the commands instead.
    if run.mode == "checks" and run.pending_steps:
        return NextStep("To run the site steps that the last recovery has left pending:", invocation.plain("recovery"))
    if run.mode == "checks" or (terms.is_rollback and not run.acts):
        return NextStep()
    if terms.is_rollback:
        return NextStep("To see the state of the cluster, run:", invocation.plain("plan"))
    if ended.awaits:
        return NextStep("Once the missing hosts are ready, and if they are to stay, run:", invocation.plain("recovery"))
    if ended.result == "recovered":
        return NextStep("To check the cluster, run:", invocation.plain("checks"))
    return NextStep()


def _follow_failure(run: BaseRun, ended: Ended, stop: Stop, advice: Sequence[str]) -> NextStep:
    preview = NextStep("To see what a recovery would do, run:", invocation.command("plan"))
    has_begun = run.diagnosis is not None and not stop.reason
    is_failed_check = run.mode == "checks" and has_begun and ended.exit == FAILED
    if is_failed_check and not advice and stop.site_steps:  # No recovery would do anything about the site's own checks.
        return NextStep("Correct what the site's check has found, then run:", invocation.repeated(invocation.typed()))
    if is_failed_check and not advice:
        return preview
    text = lines(*advice)
    if stop.site_steps and run.mode != "checks" and not run.checks_readiness and not run.request.run_step:
        how = "was interrupted" if ended.exit == INTERRUPTED else "failed"
        stopped = [f"The site step `{name}` {how}, and a rerun repeats it." for name in stop.site_steps]
        text = lines(*stopped, text, offer_skip(stop.site_steps))
    if step := _split_off_command(text):
        return step
    # After advice with a command or an option of Requorum, repeating the same command would mislead.
    if any(_has_own_command(part) or _has_own_option(part) for part in advice or [ended.answer]):
        return NextStep(text)
    if is_failed_check and run.current_diagnosis.verdict is not Verdict.HEALTHY:
        return NextStep(text, preview.command)
    return NextStep(text, invocation.repeated(invocation.typed()))


def _split_off_command(advice: str) -> NextStep | None:
    """Return the text and the command of advice whose last line is a whole command of Requorum; otherwise None."""
    *before, last = advice.split("\n")
    is_own_command = last.startswith(" ") and last.strip().startswith(invocation.own_prefixes())
    is_continued = bool(before) and before[-1].endswith(("&&", "\\"))
    if is_own_command and not is_continued:
        return NextStep(lines(*before), last.strip())
    return None


def _has_own_command(advice: str) -> bool:
    return any(prefix in advice for prefix in invocation.own_prefixes())


def _has_own_option(advice: str) -> bool:
    """Return whether advice recommends an option of Requorum, rather than a flag of etcd."""
    return not all(map(is_setting, re.findall(r"`--([\w-]+)", advice)))


def _list_advice(run: BaseRun, stop: Stop, causes: Causes) -> list[str]:
    """Return the remedies of the first cause, followed by the advice that belongs to no problem."""
    if stop.reason and (run.request.drill or run.request.assume_lost):
        return [stop.advice]  # The remedies are for a real outage, and would carry the exercise's flag.
    refusal = cluster_of(run).procedures.leading.refusal
    problems = [*blocking_problems(run), *(problem for failure in stop.failures for problem in failure.problems)]
    # Other advice may repeat a remedy, with the host before it. Such texts are recognized by their end, and left out.
    remedies = tuple(problem.remedy for problem in problems if problem.remedy)
    repaired = run.diagnosis.plan(Repairable).faults if run.diagnosis else ()  # A plan shows their repair.
    to_resolve = [_without_own_name(problem) for problem in causes.first if problem not in repaired]

    # Each text comes with its host, which is empty if it concerns the whole cluster.
    texts = [("", stop.advice.brief if isinstance(stop.advice, Detailed) else stop.advice)]
    texts += [(problem.host, problem.remedy) for problem in to_resolve]
    for failure in stop.failures:
        # The advice of a check is only to make a plan.
        is_shown = not failure.problems or any(problem in causes.first for problem in failure.problems)
        if is_shown and run.mode != "checks":
            texts += [(failure.host, text) for text in failure.next_steps if not text.endswith(remedies)]
    if refusal:
        texts += [("", text) for text in refusal.advice if not text.endswith(remedies)]
    return list(merge_advice([(host, text) for host, text in texts if text], [*causes.first, *to_resolve]))


def _choose(run: BaseRun, advice: list[str], causes: Causes) -> list[str]:
    if run.diagnosis is None:
        return advice
    working = run.diagnosis.plan(Tried).working
    return choose_advice(advice, run.request, working, add_decisions(UNDECIDED, causes.first))


def _lay_out(run: BaseRun, advice: Sequence[str], causes: Causes) -> list[str]:
    texts = list(advice)
    if any(problem.decisions for problem in causes.first):
        texts[:-1] = map(_as_flags, texts[:-1])  # The last advice has the command that continues.
    names = HostNames(run.inventory.all_names)
    return [flowed(names.shorten_subject(text)) for text in texts]


def _without_own_name(problem: Problem) -> Problem:
    """Return a problem whose remedy is the same for every lost host. The command that follows it names them all."""
    if problem.decisions != Decisions(lost=(problem.host,)):
        return problem
    return replace(problem, remedy=problem.remedy.replace(f"`{problem.decisions}`", "`--lost`"))


def _as_flags(advice: str) -> str:
    """Return advice with only the flags of a recovery command that it has on a line of its own."""
    command = re.escape(invocation.command("recovery"))
    advice = re.sub(rf"\brun:\n +{command} (.+)", r"run `recover` with `\1`.", advice)
    return re.sub(rf":\n +{command} (.+)", r": run `recover` with `\1`.", advice)


def _describe(run: BaseRun, problems: Iterable[Problem]) -> list[str]:
    """Return each problem once for all the hosts that have it."""
    names = HostNames(run.inventory.all_names)
    texts = []
    for problem in merge_problems(problems):
        summary = lines(*map(names.shorten_subject, problem.summary.split("\n")))
        shortened = replace(problem, host=names.shorten(problem.host), summary=flowed(summary))
        texts.append(f"[{problem.code}] {shortened.headline}")
    return texts


def _describe_unexplained(run: BaseRun, stop: Stop) -> list[str]:
    """Return what the failed steps have found apart from problems."""
    if run.mode == "checks" and run.diagnosis is not None and run.diagnosis.verdict is not Verdict.HEALTHY:
        return []  # Reads fail and alarms are listed because of what the verdict says.
    unexplained = []
    for failure in stop.failures:
        if details := unique(failure.details):
            summary = lines(f"Expected: {failure.expected}.", f"Found: {lines(*details)}")
            unexplained.append((failure.host, summary))
    names = HostNames(run.inventory.all_names)
    return [f"{names.shorten(hosts)}: {summary}" for hosts, summary in merge_alike(unexplained)]


def _name_others(run: BaseRun, others: Sequence[Problem]) -> str:
    names = HostNames(run.inventory.all_names)
    hosts_by_code = grouped((problem.code, names.shorten(problem.host)) for problem in others)
    named = []
    for code, hosts in hosts_by_code.items():
        named.append(f"[{code}] on {', '.join(unique(hosts))}" if unique(hosts) else f"[{code}]")
    return f"{'; '.join(named)}. The report has the details." if named else ""
