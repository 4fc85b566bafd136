"""What the terminal shows of a survey: the hosts it is waiting for, the members table and the verdict."""

from __future__ import annotations

import threading
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager

from requorum.common.problems import Problem
from requorum.etcd.config.agreement import describe_differences
from requorum.plugin.cluster import cluster_of
from requorum.plugin.output.layout import LABEL_WIDTH, flatten, labelled
from requorum.plugin.output.screen import Write
from requorum.plugin.run_hooks import hooks_of
from requorum.run.base_run import BaseRun
from requorum.run.causes import WITHOUT_CAUSE
from requorum.run.verdict import Verdict

FIRST_REPORT_SECONDS, REPORT_SECONDS = 2.0, 5.0
"""When a slow survey first says what it is waiting for, and how often after that."""
BRIEF_REPORT_SECONDS = 15

_MEANINGS = {
    Verdict.HEALTHY: "The cluster has quorum.",
    Verdict.DEGRADED: "The cluster has quorum, but a member has failed.",
    Verdict.UNDELETE: "The cluster accepts writes, so deleted keys can be brought back.",
    Verdict.RESTARTABLE: "The cluster can be brought back without forcing a new one.",
    Verdict.UNFINISHED: "No new cluster has to be forced, but recovery steps are pending.",
    Verdict.LOST: "The cluster has no quorum, and cannot regain it by itself.",
    Verdict.RESTORE: "A new cluster is to start from the snapshot.",
    Verdict.UNPROVEN: "It could not be established that a recovery is safe.",
}


@contextmanager
def reporting_progress(run: BaseRun, write: Write, status: Callable[[str], None] | None = None) -> Iterator[None]:
    """While a survey runs inside this block, say regularly what it is waiting for. A fast survey prints nothing.

    With `status`, which shows a line until the next call replaces it, only a long wait is printed.
    """
    began, finished = time.monotonic(), threading.Event()

    def report() -> None:
        delay = FIRST_REPORT_SECONDS
        while not finished.wait(delay):
            write(labelled("waiting", *hooks_of(run).describe_wait(began, time.monotonic())), "")
            delay = REPORT_SECONDS

    def report_briefly() -> None:
        seconds = 0
        while status and not finished.wait(1):
            seconds += 1
            what = ", ".join(hooks_of(run).describe_wait(began, time.monotonic()))
            status(f"{'waiting':{LABEL_WIDTH}}{what}")
            if seconds % BRIEF_REPORT_SECONDS == 0:
                write(labelled("waiting", what), "")

    thread = threading.Thread(target=report_briefly if status else report, name="requorum-survey-progress", daemon=True)
    thread.start()
    try:
        yield
    finally:
        finished.set()
        thread.join()
        if status:
            status("")


def explain_verdict(run: BaseRun, usual: str = "") -> str:
    """Return what the verdict means. `usual` replaces the sentence for a verdict that needs no special one."""
    diagnosis = run.current_diagnosis
    meanings = (diagnosis.meaning, *(procedure.explain_verdict() for procedure in cluster_of(run).procedures.all))
    return next(filter(None, meanings), usual or _MEANINGS[diagnosis.verdict])


def list_evidence(run: BaseRun, shown_later: Sequence[Problem]) -> list[str]:
    """Return the evidence for the verdict, without the problems that get a failure block with their remedies."""
    postponed = [flatten(problem.headline) for problem in shown_later]
    proof = [line for line in run.current_diagnosis.proof if not any(flatten(line) in text for text in postponed)]
    return [*proof, *_compare_failed_members(run)]


def _compare_failed_members(run: BaseRun) -> list[str]:
    """Return how the members that are down for no known cause differ from the serving ones."""
    explained = {problem.host for problem in run.current_diagnosis.problems if problem.code not in WITHOUT_CAUSE}
    members = run.member_settings()
    evidence = []
    for member in members:
        if member.is_serving or member.name in explained:
            continue
        if differences := describe_differences(member, members):
            evidence.append(f"{member.name}: {differences} It is unknown whether that matters.")
    return evidence


def describe_survey(run: BaseRun, shown_later: Sequence[Problem] = ()) -> list[tuple[str, str]]:
    """Return the verdict, the members table and the evidence, each with its tone."""
    verdict, evidence = run.current_diagnosis.reported_verdict.value, list_evidence(run, shown_later)
    heading = labelled("cluster", f"{run.inventory.cluster}: {verdict}", explain_verdict(run))
    parts = [(f"\n{heading}", "bold"), (f"\n{cluster_of(run).members_table()}", "")]
    for procedure in cluster_of(run).procedures.all:
        parts += [(f"\n{labelled(*item)}", "") for item in procedure.inputs()]
    return [*parts, (f"\n{labelled('evidence', *evidence)}", "")] if evidence else parts
