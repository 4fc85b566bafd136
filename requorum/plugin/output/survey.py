"""What the terminal shows of a survey: the hosts it is waiting for, the members table and the verdict."""

from __future__ import annotations

import re
import threading
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from textwrap import indent

from requorum.common.problems import Problem
from requorum.common.wording import Routine
from requorum.plugin.cluster import cluster_of
from requorum.plugin.output.alike import merge_alike
from requorum.plugin.output.layout import LABEL_WIDTH, flatten, flowed, labelled
from requorum.plugin.output.screen import Write
from requorum.plugin.run_hooks import hooks_of
from requorum.run.base_run import BaseRun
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
    Verdict.LOST: "Quorum is lost and cannot return by itself.",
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


def describe_survey(
    run: BaseRun, shown_later: Sequence[Problem] = (), *, is_brief: bool = False
) -> list[tuple[str, str]]:
    """Return the verdict, the members table and the evidence, each with its tone.

    The evidence leaves out the problems in `shown_later`, because they get a failure block with their remedies.
    """
    diagnosis = run.current_diagnosis
    postponed = [flatten(problem.headline) for problem in shown_later]
    evidence = [line for line in diagnosis.proof if not any(flatten(line) in headline for headline in postponed)]
    procedures = cluster_of(run).procedures.all
    meanings = (diagnosis.meaning, *(one.explain_verdict() for one in procedures))
    meaning = next(filter(None, meanings), _MEANINGS[diagnosis.verdict])
    if is_brief:
        heading = labelled(
            "verdict", f"{diagnosis.reported_verdict.value} (cluster {run.inventory.cluster}). {meaning}"
        )
        items = [(label, flowed("\n".join(texts))) for one in procedures for label, *texts in one.inputs()]
        notable = [line.partition(": ") for line in evidence if not isinstance(line, Routine)]
        hosts = run.inventory.all_names
        pairs = [(one[0], one[2]) if one[0].split(" on ")[-1] in hosts else ("", "".join(one)) for one in notable]
        pairs = [(subject, _without_causes(subject, text, shown_later)) for subject, text in pairs]
        if merged := [": ".join(filter(None, pair)) for pair in merge_alike(pairs)]:
            items.append(("evidence", flowed("\n".join(merged))))
        members = indent(cluster_of(run).members_table(), " " * LABEL_WIDTH)
        return [(heading, "bold"), (members, ""), *((labelled(*item), "") for item in items)]
    heading = labelled("cluster", f"{run.inventory.cluster}: {diagnosis.reported_verdict.value}", meaning)
    parts = [(f"\n{heading}", "bold"), (f"\n{cluster_of(run).members_table()}", "")]
    parts += [(f"\n{labelled(*item)}", "") for one in procedures for item in one.inputs()]
    return [*parts, (f"\n{labelled('evidence', *evidence)}", "")] if evidence else parts


def _without_causes(subject: str, text: str, causes: Sequence[Problem]) -> str:
    """Return the evidence about a host without the sentences that a cause on that host repeats, unless none is left."""
    said = flatten(" ".join(one.summary for one in causes if one.host and one.host == subject.split(" on ")[-1]))
    sentences = re.split(r"(?<=\.) (?=[A-Z]|etcd)", text)
    return " ".join(one for one in sentences if flatten(one) not in said) or text
