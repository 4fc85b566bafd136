"""Compare the account in a run's summary.json with what the witness has seen of the whole recovery.

The witness writes only during runs, so it knows the time without writes within two bounds.
"""

import itertools
import json
import re
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from lab.witness.loss import AbsentWrite, StatedLoss, describe_loss, judge_loss, to_monotonic

Summary = dict[str, Any]

_TOLERANCE_SECONDS = 5
_TOLERANCE_SHARE = 0.15
"""A busy machine delays both clients, so the tolerance grows by this share of the longest run."""
_SHORTEST_PAUSE = 1
"""A shorter time between two writes is the witness's own interval."""


@dataclass(frozen=True, slots=True)
class Seen:
    """What the witness has seen of one run. The times are monotonic."""

    began: float
    ended: float
    write_times: Sequence[float] = ()
    absent_writes: Sequence[AbsentWrite] = ()
    """The writes that the witness has stopped expecting after this run."""
    lost_accounts: Sequence[str] = ()
    """The users, roles and leases whose changes were lost with the operator's consent."""


def read_stated_loss(output: str) -> StatedLoss | None:
    """Return the `loss` in the summary of the run that has printed this; None if it states none."""
    folder = _find_folder(output)
    return _read_summary(folder).get("loss") if folder else None


def judge_account(output: str, runs: Sequence[Seen], served_at: float, *, knows_all_writes: bool = False) -> list[str]:
    """Return what is untrue in the account of the last of `runs`. The cluster served at `served_at`, before them all."""
    folder = _find_folder(output)
    if folder is None:
        return []
    summary = _read_summary(folder)
    if "loss" not in summary or not summary["changes_made"]:  # It is that of an earlier release, or of a refusal.
        return []
    started = to_monotonic(summary["recovery_started"])
    own_runs = [run for run in runs if run.ended >= started]
    for run in runs:
        served_at = max([served_at, *(moment for moment in run.write_times if moment < started)])
    return [
        *_judge_loss(summary, own_runs, knows_all_writes=knows_all_writes),
        *_judge_outage(summary, own_runs, min(served_at, started)),
        *_judge_tasks(summary, folder),
    ]


def _find_folder(output: str) -> Path | None:
    folders = re.findall(r'(?<![^\s"])(/[^\s"]+)/report\.html', output)
    if not folders or not Path(folders[-1], "summary.json").exists():  # A killed run gives no account.
        return None
    return Path(folders[-1])


def _read_summary(folder: Path) -> Summary:
    summary: Summary = json.loads((folder / "summary.json").read_bytes())
    return summary


def _judge_loss(summary: Summary, runs: Sequence[Seen], *, knows_all_writes: bool) -> list[str]:
    absent = [write for run in runs for write in run.absent_writes]
    accounts = sorted({name for run in runs for name in run.lost_accounts})
    print(f"witness: {describe_loss(summary['loss'], absent)}")
    return judge_loss(summary["loss"], absent, accounts, knows_all_writes=knows_all_writes)


def _judge_outage(summary: Summary, runs: Sequence[Seen], served_at: float) -> Iterator[str]:
    if "is_over" not in summary["account"]:
        return
    stated = summary["seconds_without_writes"]
    detail = summary["account"]["is_over"]["detail"]
    write_times = sorted(moment for run in runs for moment in run.write_times if moment > served_at)
    pauses = list(itertools.pairwise([served_at, *write_times, runs[-1].ended]))
    at_most = sum(end - start for start, end in pauses if end - start > _SHORTEST_PAUSE)
    # The short pauses of elections and restarts are not added, because a busy machine causes such pauses too.
    at_least = max(_count_watched_seconds(start, end, runs) for start, end in pauses)
    tolerance = _TOLERANCE_SECONDS + _TOLERANCE_SHARE * max(run.ended - run.began for run in runs)

    comparison = f"writes were impossible for {at_least:.0f} to {at_most:.0f} s, and the account says {detail!r}"
    print(f"witness: {comparison}")
    if stated is None:
        # A survey cannot see a later pause. The rule about announced pauses limits that.
        was_writable = _count_watched_seconds(*pauses[0], runs) <= tolerance
        has_reason = "not measured" in detail or ("No survey found" in detail and was_writable)
        if at_least > tolerance and not has_reason:
            yield f"the outage is not stated: {comparison}"
    elif stated > at_most + tolerance:
        yield f"the outage is overstated: {comparison}"
    elif stated < at_least - tolerance and "at least" not in detail:
        yield f"the outage is understated: {comparison}"


def _count_watched_seconds(start: float, end: float, runs: Sequence[Seen]) -> float:
    return sum(max(0, min(end, run.ended) - max(start, run.began)) for run in runs)


def _judge_tasks(summary: Summary, folder: Path) -> Iterator[str]:
    """A task is done if its step has passed again without listing it, or if the recovery was rolled back.

    One with a cause may also be dropped if nothing is lost, and one for lack of a bump after a later bump.
    """
    if summary["class"] == "aborted":
        return
    open_notes: list[dict[str, Any]] = []
    for name in (*summary["earlier_runs"], folder.name):
        records = _read_journal(folder.with_name(name))
        ends = [record for record in records if record["kind"] == "step-ended"]
        passed = {end["step"] for end in ends if end["outcome"] == "passed"}
        open_notes = [note for note in open_notes if note.get("is_lasting") or note["step"] not in passed]
        if any(record["kind"] == "ended" and record.get("bump") for record in records):
            open_notes = [note for note in open_notes if _find_cause(note) != "reused-revisions"]
        open_notes += [record for record in records if record.get("topic") == "manual-task"]
    for note in open_notes:
        if _find_cause(note) and summary["loss"] and summary["loss"]["extent"] == "none":
            continue
        if note["text"] not in summary["tasks"]:
            yield f"an open task is not listed: {note['text']}"


def _find_cause(note: dict[str, Any]) -> str:
    """Return what makes a task necessary. Earlier releases have it only in the text."""
    return str(note.get("cause", "reused-revisions" if "miss events silently" in note["text"] else ""))


def _read_journal(folder: Path) -> list[dict[str, Any]]:
    """Return a run's records. A killed run has no summary, so only these have its tasks."""
    path = folder / "journal.jsonl"
    if not path.exists():  # It ran on another control node.
        return []
    whole_lines = path.read_bytes().split(b"\n")[:-1]
    return [json.loads(line) for line in whole_lines]
