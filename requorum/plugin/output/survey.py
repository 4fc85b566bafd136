"""What the terminal shows of a survey: the hosts it is waiting for, the members table and the verdict."""

from __future__ import annotations

import re
import threading
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from textwrap import indent

from requorum.diagnosis.preflight.running import is_in_quorum
from requorum.diagnosis.verdict.diagnose import Verdict
from requorum.diagnosis.wording import Routine
from requorum.engine import locks
from requorum.engine.run import Run
from requorum.facts.host import HostFacts, UnreachableHost
from requorum.facts.restore import has_restored_data
from requorum.plugin.output.alike import merge_alike
from requorum.plugin.output.layout import LABEL_WIDTH, flatten, flowed, labelled, table
from requorum.plugin.output.screen import Write
from requorum.problems import Problem
from requorum.procedures.registry import Procedures

FIRST_REPORT_SECONDS, REPORT_SECONDS = 2.0, 5.0
"""When a slow survey first says what it is waiting for, and how often after that."""
BRIEF_REPORT_SECONDS = 15
SLOW_HOST_SECONDS = 1.0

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
_READS = {"facts": "to respond", "data": "to send its WAL and database", "ports": "to probe the unreachable members"}


@contextmanager
def reporting_progress(run: Run, write: Write, status: Callable[[str], None] | None = None) -> Iterator[None]:
    """While a survey runs inside this block, say regularly what it is waiting for. A fast survey prints nothing.

    With `status`, which shows a line until the next call replaces it, only a long wait is printed.
    """
    began, finished = time.monotonic(), threading.Event()

    def report() -> None:
        delay = FIRST_REPORT_SECONDS
        while not finished.wait(delay):
            write(labelled("waiting", *describe_wait(run, began, time.monotonic())), "")
            delay = REPORT_SECONDS

    def report_briefly() -> None:
        seconds = 0
        while status and not finished.wait(1):
            seconds += 1
            what = ", ".join(describe_wait(run, began, time.monotonic()))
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


def describe_wait(run: Run, began: float, now: float) -> list[str]:
    """Return what a survey is waiting for and for how long, one line per slow host. Times are monotonic."""
    slow = [
        f"for {name} {_READS[read.what]} ({now - read.since:.0f} s so far)"
        for name, read in run.pending_hosts().items()
        if now - read.since >= SLOW_HOST_SECONDS
    ]
    if slow:
        return slow
    if run.diagnosis is not None and run.diagnosis.settling:
        what = (
            "the members to serve"
            if run.diagnosis.reported_verdict is Verdict.DEGRADED
            else "the members to elect a leader"
        )
    elif run.changes and (busy := [name for name, facts in run.all_reached.items() if facts.lock.busy]):
        what = f"another run's change on {', '.join(busy)} to finish"
    elif run.changes and (locked := [name for names in locks.holders(run).values() for name in names]):
        what = f"another run to unlock {', '.join(locked)}"
    else:
        what = "the survey to finish"
    return [f"for {what} ({now - began:.0f} s so far)"]


def describe_survey(run: Run, shown_later: Sequence[Problem] = (), *, is_brief: bool = False) -> list[tuple[str, str]]:
    """Return the verdict, the members table and the evidence, each with its tone.

    The evidence leaves out the problems in `shown_later`, because they get a failure block with their remedies.
    """
    diagnosis = run.current_diagnosis
    postponed = [flatten(problem.headline) for problem in shown_later]
    evidence = [line for line in diagnosis.proof if not any(flatten(line) in headline for headline in postponed)]
    procedures = Procedures(run).all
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
        members = indent(members_table(run), " " * LABEL_WIDTH)
        return [(heading, "bold"), (members, ""), *((labelled(*item), "") for item in items)]
    heading = labelled("cluster", f"{run.inventory.cluster}: {diagnosis.reported_verdict.value}", meaning)
    parts = [(f"\n{heading}", "bold"), (f"\n{members_table(run)}", "")]
    parts += [(f"\n{labelled(*item)}", "") for one in procedures for item in one.inputs()]
    return [*parts, (f"\n{labelled('evidence', *evidence)}", "")] if evidence else parts


def _without_causes(subject: str, text: str, causes: Sequence[Problem]) -> str:
    """Return the evidence about a host without the sentences that a cause on that host repeats, unless none is left."""
    said = flatten(" ".join(one.summary for one in causes if one.host and one.host == subject.split(" on ")[-1]))
    sentences = re.split(r"(?<=\.) (?=[A-Z]|etcd)", text)
    return " ".join(one for one in sentences if flatten(one) not in said) or text


def members_table(run: Run) -> str:
    """Return a table with one row per host of the inventory. A dash stands for a value that was not read."""
    rows = [("host", "reachable", "etcd state", "data", "last index")]
    for name, facts in run.all_hosts.items():
        if isinstance(facts, UnreachableHost):
            failure = "error" if facts.is_local else "SSH error"
            reachable = failure if facts.alive and not facts.jump else "no"
            rows.append((name, reachable, "-" if name in run.survey else "client only", "-", "-"))
        elif isinstance(facts, HostFacts):
            diagnosis = run.current_diagnosis
            is_stale = name in diagnosis.stale_members
            state, data = _etcd_state(facts), _data_state(facts, is_stale)
            is_bare = facts.on_disk is not None and facts.on_disk.is_bare_control_plane
            if name in diagnosis.other_cluster or is_bare:
                state, data = "serving" if facts.api.is_healthy else state, "other cluster"
            rows.append((name, "yes", state, data, _last_index(facts)))
        else:
            rows.append((name, "yes", "client only", "-", "-"))
    return table(rows)


def _etcd_state(facts: HostFacts) -> str:
    status = facts.api.status
    if status is not None and status.is_learner:
        return "learner"
    if facts.api.is_healthy:
        return "healthy"
    if is_in_quorum(facts) or facts.serves_others:
        return "in quorum"
    if facts.processes:
        return "unhealthy"
    if facts.fenced:
        return "fenced"
    return {"failed": "failed", "activating": "restarting"}.get(facts.unit.active, "stopped")


def _data_state(facts: HostFacts, is_stale: bool) -> str:
    if facts.data is not None and facts.data.error:
        return "in use" if facts.data.busy else "unreadable"
    if not facts.has_data:
        return "no WAL" if facts.machine.has_database else "none"
    if facts.data is not None and facts.data.unwritten:
        return "empty"
    if has_restored_data(facts):
        return "restored"
    return "stale" if is_stale else "present"


def _last_index(facts: HostFacts) -> str:
    """Return the index of the last WAL entry if the WAL was read, otherwise the Raft index that etcd reports."""
    if facts.data is not None and facts.data.last is not None:
        return str(facts.data.last[1])
    return str(facts.api.status.raft_index) if facts.api.status is not None else "-"
