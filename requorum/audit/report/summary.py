"""Build summary.json, the machine-readable summary of a run (docs/reference/formats.md)."""

from __future__ import annotations

import dataclasses
import json
from collections import Counter
from dataclasses import dataclass

from requorum.audit.integrity.seal import REPORT
from requorum.audit.report.conclusion import INTERRUPTED
from requorum.audit.report.model import Report
from requorum.audit.report.recovery import recovery_of

JOURNAL_BROKEN = "journal-broken"
"""The outcome class of a run whose journal fails verification, regardless of the recorded outcome."""


@dataclass(frozen=True, slots=True)
class UnknownChange:
    """A change that may or may not have been applied."""

    step: str
    host: str
    change: str
    shown: str


@dataclass(frozen=True, slots=True)
class SkippedStep:
    step: str
    host: str
    reason: str


@dataclass(frozen=True, slots=True)
class Restored:
    """The snapshot of a restore. What only the file shows is None or empty if the run did not read it."""

    source: str
    sha256: str
    taken_at: str
    revision: int
    keys: int | None
    has_checksum: bool | None


def render_summary(report: Report) -> str:
    """Return the text of summary.json, with sorted keys."""
    return json.dumps(summarize(report), default=dataclasses.asdict, indent=2, sort_keys=True) + "\n"


def summarize(report: Report) -> dict[str, object]:
    """Return the fields of summary.json. An empty value means unknown."""
    run, ended, chain = report.run, report.ended, report.chain
    verdict = report.verdict.verdict if report.verdict else ""
    outcome = ended.result if ended else INTERRUPTED
    recovery = recovery_of(report)
    seconds = recovery.seconds_without_quorum
    restore = replay = None
    if (given := report.snapshot) and report.is_restore:
        restore = Restored(given.source, given.sha256, given.taken_at, given.revision, given.keys, given.has_checksum)
        replay = {"to_revision": given.to_revision, "base": given.base, "wal": given.wal} if given.to_revision else None
    return {
        "schema": 1,
        "class": JOURNAL_BROKEN if chain.fault else outcome,
        "exit": ended.exit if ended else None,
        "mode": run.mode if run else "",
        "verdict": (ended.verdict if ended else "") or verdict,
        "survivor": report.survivor,
        "healthy": ended.healthy if ended else (),
        "missing": ended.missing if ended else (),
        "cluster": run.cluster if run else "",
        "run": run.run if run else "",
        "recovery": run.recovery if run else "",
        "started": report.began,
        "ended": report.last if ended else "",
        "writable_at": report.writable_at,
        "changes_made": len(report.effective_changes) - len(report.unknown_changes),
        "unknown_changes": tuple(UnknownChange(c.step, c.host, c.change, c.shown) for c in report.unknown_changes),
        "steps": dict(sorted(Counter(step.outcome for step in report.steps).items())),
        "skipped": tuple(SkippedStep(s.id, s.host, s.reason) for s in report.steps if s.outcome == "skipped"),
        "report": REPORT,
        "journal_records": chain.records,
        "journal_head": chain.head,
        "journal_fault": f"line {chain.line}: {chain.fault}" if chain.fault else "",
        "operator": run.operator if run else "",
        "reason": run.reason if run else "",
        "earlier_runs": tuple(earlier.run for earlier in recovery.runs[:-1]),
        "recovery_started": recovery.began,
        "seconds_without_quorum": None if seconds is None else round(seconds, 1),
        "seconds_without_quorum_accuracy": recovery.accuracy,
        "point_of_no_return": recovery.no_return.state,
        "point_of_no_return_at": recovery.no_return.at,
        "restore": restore,
        "replay": replay,
        "rescue": report.snapshot.rescue if report.snapshot else None,
        "revision_bump": ended.bump if ended else None,
    }
