"""Build summary.json, the machine-readable summary of a run (docs/reference/formats.md)."""

import dataclasses
import json
from dataclasses import dataclass

from requorum.audit.integrity.seal import REPORT
from requorum.audit.report.account import Answer, account_of
from requorum.audit.report.conclusion import INTERRUPTED
from requorum.audit.report.loss import StatedLoss
from requorum.audit.report.model import Report
from requorum.audit.report.performance import describe_performance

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
    account = account_of(report)
    recovery = account.recovery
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
        "changes_made": account.change_count,
        "unknown_changes": tuple(UnknownChange(c.step, c.host, c.change, c.shown) for c in report.unknown_changes),
        "steps": account.step_counts,
        "skipped": tuple(SkippedStep(s.id, s.host, s.reason) for s in report.steps if s.outcome == "skipped"),
        "report": REPORT,
        "journal_records": chain.records,
        "journal_head": chain.head,
        "journal_fault": f"line {chain.line}: {chain.fault}" if chain.fault else "",
        "operator": run.operator if run else "",
        "reason": run.reason if run else "",
        "earlier_runs": tuple(earlier.run for earlier in recovery.runs[:-1]),
        "earlier_attempts": tuple(attempt.run for attempt in recovery.attempts),
        "recovery_started": recovery.began,
        "seconds_without_quorum": None if seconds is None else round(seconds, 1),
        "seconds_without_quorum_accuracy": recovery.accuracy,
        "point_of_no_return": recovery.no_return.state,
        "point_of_no_return_at": recovery.no_return.at,
        "account": {name: _describe(answer) for name, answer in account.answers.items()},
        "failed_hosts": account.failed_hosts,
        "seconds": None if account.seconds is None else round(account.seconds, 3),
        "seconds_without_writes": account.seconds_without_writes,
        "lost_keys": account.loss.counted.lost_keys if account.loss and account.loss.counted else None,
        "loss": account.loss and _describe_loss(account.loss),
        "tasks": account.tasks,
        "keys_before": account.before and account.before.keys,
        "keys_after": account.after and account.after.keys,
        "revision_before": account.before and account.before.revision,
        "revision_after": account.after and account.after.revision,
        "performance": report.performance and describe_performance(report.performance),
        "restore": restore,
        "restore_test": report.restore_test and dataclasses.asdict(report.restore_test),
        "replay": replay,
        "rescue": report.snapshot.rescue if report.snapshot else None,
        "revision_bump": ended.bump if ended else None,
    }


def _describe(answer: Answer) -> dict[str, object]:
    return {
        "label": answer.label,
        "headline": answer.headline,
        "detail": answer.detail,
        "needs_attention": answer.needs_attention,
    }


def _describe_loss(loss: StatedLoss) -> dict[str, object]:
    counted = loss.counted
    period = loss.total.period
    return {
        "extent": loss.total.extent,
        "period": period and {"since": period.since, "until": period.until or None, "evidence": period.evidence},
        "read": loss.total.read,
        "unread": loss.total.unread,
        "v2_keys": loss.total.v2_keys,
        "counts": counted
        and {
            "missing_keys": counted.only_count,
            "changed_keys": counted.changed_count,
            "deleted_keys": counted.deleted_count,
            "users": len(counted.users),
            "roles": len(counted.roles),
            "is_lower_bound": loss.total.has_unread_writes,
        },
    }
