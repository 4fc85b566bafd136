"""Warn before a database reaches its quota, and say how to make room. The quota applies to the file, with its free pages."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass

from requorum.audit.journal.records import Severity
from requorum.common.problems import Problem
from requorum.common.text import size
from requorum.common.wording import lines
from requorum.etcd.alarms import NOSPACE, WARNING_SHARE, suggest_quota, warn_of_quota
from requorum.etcd.config.values import UNLIMITED_QUOTA
from requorum.etcd.versions import capabilities
from requorum.run.performance.facts import Observed
from requorum.run.performance.findings import Finding, Findings

FAILURE_SHARE = 0.95
_WORTHWHILE_SHARE = 0.05
"""Freeing less of the quota than this is not worth stalling a member, or dropping the history."""


@dataclass(frozen=True, slots=True)
class _Database:
    observed: Observed
    file_bytes: int
    revision: int
    quota: int

    @property
    def share(self) -> float:
        return self.file_bytes / self.quota


def quota_of(observed: Observed) -> int | None:
    """Return the quota with which a member runs; None if that is unknown, or if it has none."""
    reported = observed.latest.quota
    quota = observed.member.quota if reported is None else int(reported)
    return quota if quota and 0 < quota < UNLIMITED_QUOTA else None


def judge_size(cluster: Sequence[Observed], *, may_stall: bool) -> Findings:
    """Return one finding for the cluster if a database is nearly full.

    Args:
        may_stall: Every member serves and is fast, so that the quorum can do without one during its defragmentation.
    """
    databases = []
    for observed in cluster:
        status = observed.member.status
        quota = quota_of(observed)
        if status and any(NOSPACE in error for error in status.errors):
            return Findings()  # The alarm is a finding of its own, and has a repair.
        if status and quota:
            databases.append(_Database(observed, status.db_bytes, status.revision, quota))
    if not databases:
        return Findings(unknown="no member is known to have a quota")
    fullest = max(databases, key=lambda database: database.share)
    if fullest.share < WARNING_SHARE:
        return Findings()

    severity: Severity = "failure" if fullest.share >= FAILURE_SHARE else "warning"
    in_use = fullest.observed.latest.bytes_in_use
    used_bytes = min(fullest.file_bytes, int(in_use)) if in_use else None
    live_bytes = fullest.observed.member.measure_live_bytes()
    if live_bytes is not None:
        live_bytes = min(live_bytes, used_bytes or fullest.file_bytes)
    others = [db.observed.name for db in databases if db.share >= WARNING_SHARE and db is not fullest]
    summary = lines(
        f"The database has {size(fullest.file_bytes)}, which is {int(fullest.share * 100)} % of its quota of "
        f"{size(fullest.quota)}. At the quota, etcd refuses every write.",
        f"It is also nearly full on {', '.join(others)}." if others else "",
        _describe_gains(fullest.file_bytes, used_bytes, live_bytes),
    )
    remedy = "Make every member healthy first, because a defragmentation takes one member away for a while."
    if may_stall:
        remedy = _advise(cluster, fullest, used_bytes, live_bytes)
    return Findings((Finding(severity, Problem("quota-nearly-full", fullest.observed.name, summary, remedy)),))


def _describe_gains(file_bytes: int, used_bytes: int | None, live_bytes: int | None) -> str:
    if used_bytes is None and live_bytes is None:
        return "How much a defragmentation or a compaction would free could not be measured."
    if live_bytes is None and used_bytes is not None:
        return (
            f"A defragmentation would free about {size(file_bytes - used_bytes)}. How much of the rest a compaction "
            "would free was not measured."
        )
    total = size(file_bytes - (live_bytes or 0))
    if used_bytes is None:
        return f"A compaction and a defragmentation would free about {total}."
    return f"A defragmentation would free about {size(file_bytes - used_bytes)}, or {total} after a compaction."


def _advise(cluster: Sequence[Observed], fullest: _Database, used_bytes: int | None, live_bytes: int | None) -> str:
    """Advise the mildest way to get below the warning. Only a compaction takes anything from clients."""
    member = fullest.observed.member
    limit = WARNING_SHARE * fullest.quota
    worthwhile = _WORTHWHILE_SHARE * fullest.quota
    defragmented = used_bytes or fullest.file_bytes
    compacts = defragmented >= limit and (live_bytes is None or defragmented - live_bytes >= worthwhile)
    remaining = (live_bytes or 0) if compacts else defragmented
    defragments = compacts or fullest.file_bytes - defragmented >= worthwhile
    unsafe_version = _find_unsafe_version(cluster)
    if defragments and unsafe_version:
        return lines(
            f"Do not defragment etcd {unsafe_version}, because a crash meanwhile can make the members' data differ. "
            "Upgrade to 3.5.6 or later first, or raise the quota.",
            _advise_raising(fullest),
        )
    advice = []
    if compacts and used_bytes is None:
        advice.append(
            "This etcd does not report its free pages. If clients need old revisions, try the defragmentation alone "
            "first. If the compaction says that the revision has been compacted, go on."
        )
    if compacts:
        advice += [
            "Compact the history. Every key keeps its value, but clients can no longer read or watch old revisions.",
            member.compact_command(fullest.revision),
        ]
    if defragments:
        advice.append(
            "Defragment one member at a time, in this order, which has the leader last. A member does not answer "
            "meanwhile, and needs room on its disk for a second database."
        )
        members = sorted((observed.member for observed in cluster), key=lambda other: other.is_leader)
        advice += [other.defragment_command() for other in members]
    if remaining >= limit:
        advice.append("The current keys need most of the quota. Delete keys that you do not need, or raise the quota.")
        advice.append(_advise_raising(fullest))
    return lines(*advice)


def _find_unsafe_version(cluster: Sequence[Observed]) -> str:
    """Return the version of a member that must not be defragmented while clients write; empty if there is none."""
    for observed in cluster:
        status = observed.member.status
        if status and capabilities(status.version).defragments_unsafely:
            return status.version
    return ""


def _advise_raising(fullest: _Database) -> str:
    quota = suggest_quota(fullest.file_bytes)
    return lines(fullest.observed.member.advise_on_quota(quota), warn_of_quota(quota))
