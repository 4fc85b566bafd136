"""Warn before a database reaches its quota, and choose how to make room. The quota applies to the file, with its free pages."""

from collections.abc import Sequence
from dataclasses import replace

from requorum.audit.journal.records import Severity
from requorum.common import invocation
from requorum.common.decisions import UNDECIDED
from requorum.common.problems import Problem
from requorum.common.text import size
from requorum.common.wording import command, lines
from requorum.etcd.alarms import NOSPACE, WARNING_SHARE, has_room, suggest_quota, warn_of_quota
from requorum.etcd.config.values import UNLIMITED_QUOTA
from requorum.run.performance.defragmentation import WORTHWHILE_SHARE, Database, Defragmentation, plan_defragmentation
from requorum.run.performance.facts import Observed
from requorum.run.performance.findings import Finding, Findings, Relief
from requorum.run.performance.turns import ACCEPT_PAUSE

FAILURE_SHARE = 0.95


def quota_of(observed: Observed) -> int | None:
    """Return the quota with which a member runs; None if that is unknown, or if it has none."""
    reported = observed.latest.quota
    quota = observed.member.quota if reported is None else int(reported)
    return quota if quota and 0 < quota < UNLIMITED_QUOTA else None


def list_databases(cluster: Sequence[Observed], *, is_requested: bool) -> list[Database]:
    """Return the members' databases. `is_requested` means that their free pages matter even far below the quota."""
    databases = []
    is_just_compacted = False
    for observed in cluster:
        if status := observed.member.status:
            used_bytes = int(observed.latest.bytes_in_use or status.bytes_in_use)
            databases.append(Database(observed.member, status, used_bytes or None, quota_of(observed)))
            is_just_compacted |= observed.latest.compact_revision == status.revision
    # A member counts the pages that a compaction has freed as used until its own next commits. All have the same keys,
    # so the lowest figure holds for each of them.
    least_used = min((database.used_bytes for database in databases if database.used_bytes), default=None)
    databases = [replace(database, used_bytes=database.used_bytes and least_used) for database in databases]
    if not is_just_compacted or not (is_requested or max(map(_share, databases)) >= WARNING_SHARE):
        return databases
    # Until the next write, etcd counts the pages that a compaction has freed as used. Only the current keys are left.
    live_bytes = databases[0].member.measure_live_bytes()
    if live_bytes is None:
        return databases
    return [replace(database, used_bytes=min(live_bytes, database.defragmented_bytes)) for database in databases]


def _share(database: Database) -> float:
    return database.file_bytes / database.quota if database.quota else 0


def judge_size(
    databases: Sequence[Database], *, may_stall: bool, accepts_pause: bool = False
) -> tuple[Findings, Relief | None]:
    """Return one finding for the cluster if a database is nearly full, and the repair that a recovery offers for it.

    Args:
        may_stall: Every member serves and is fast, so that the quorum can do without one during its defragmentation.
        accepts_pause: The operator has consented to a turn that may outlast a lease or a liveness probe.
    """
    if any(NOSPACE in error for database in databases for error in database.status.errors):
        return Findings(), None  # The alarm is a finding of its own, and has a repair.
    fullest = max(databases, key=_share, default=None)
    if fullest is None or fullest.quota is None:
        return Findings(unknown="no member is known to have a quota"), None
    if _share(fullest) < WARNING_SHARE:
        return Findings(), None

    severity: Severity = "failure" if _share(fullest) >= FAILURE_SHARE else "warning"
    used_bytes = fullest.defragmented_bytes if fullest.used_bytes else None
    live_bytes = fullest.member.measure_live_bytes()
    if live_bytes is not None:
        live_bytes = min(live_bytes, fullest.defragmented_bytes)
    others = [db.member.name for db in databases if _share(db) >= WARNING_SHARE and db is not fullest]
    summary = lines(
        f"The database has {size(fullest.file_bytes)}, which is {int(_share(fullest) * 100)} % of its quota of "
        f"{size(fullest.quota)}. At the quota, etcd refuses every write.",
        f"It is also nearly full on {', '.join(others)}." if others else "",
        _describe_gains(fullest.file_bytes, used_bytes, live_bytes),
    )
    remedy = "Make every member healthy first, because a defragmentation takes one member away for a while."
    offer = None
    if may_stall:
        relief = _choose_relief(databases, fullest, fullest.quota, live_bytes)
        lacks_consent = bool(relief.defragmentation.risks) and not accepts_pause
        if severity == "failure" and not lacks_consent and _can_offer(relief, fullest, fullest.quota, live_bytes):
            offer = relief
        remedy = _advise(relief, fullest, is_offered=offer is not None)
    return Findings((Finding(severity, Problem("quota-nearly-full", fullest.member.name, summary, remedy)),)), offer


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
    if size(file_bytes - used_bytes) == total:
        return f"A defragmentation would free about {total}."
    return f"A defragmentation would free about {size(file_bytes - used_bytes)}, or {total} after a compaction."


def _choose_relief(databases: Sequence[Database], fullest: Database, quota: int, live_bytes: int | None) -> Relief:
    """Return the mildest way to get below the warning. Only a compaction takes anything from clients."""
    limit = WARNING_SHARE * quota
    # A member that would gain little is skipped, and keeps its free pages.
    remaining = fullest.defragmented_bytes if fullest.is_worth_defragmenting else fullest.file_bytes
    compacts = remaining >= limit and (live_bytes is None or remaining - live_bytes >= WORTHWHILE_SHARE * quota)
    if compacts:
        remaining = live_bytes or 0
        databases = [replace(database, used_bytes=live_bytes) for database in databases]
    plan = Defragmentation()
    if compacts or (fullest.used_bytes and fullest.is_worth_defragmenting):
        plan = plan_defragmentation(databases)
    return Relief(plan, compacts, is_enough=bool(plan.members) and remaining < limit)


def _can_offer(relief: Relief, fullest: Database, quota: int, live_bytes: int | None) -> bool:
    if not relief.defragmentation.members or relief.defragmentation.obstacles:
        return False
    if not fullest.member.is_managed:
        return False
    # The history is dropped only if that is known to make room.
    return not relief.compacts or (live_bytes is not None and has_room(live_bytes, quota))


def _advise(relief: Relief, fullest: Database, *, is_offered: bool) -> str:
    plan = relief.defragmentation
    quota = suggest_quota(fullest.file_bytes)
    raising = lines(fullest.member.advise_on_quota(quota), warn_of_quota(quota))
    if plan.obstacles:
        return lines(str(plan.obstacles[0]), "You can instead raise the quota.", raising)
    decisions = ACCEPT_PAUSE if plan.risks else UNDECIDED
    if is_offered and relief.compacts:
        advice = "This takes a backup, drops the old revisions and defragments the members:"
        return lines(advice, command(invocation.plain("recovery", decisions)))
    steps = []
    if not relief.is_enough:
        steps += ["The current keys need most of the quota. Delete keys that you do not need, or raise the quota."]
        steps += [raising]
    if relief.compacts and fullest.used_bytes is None:
        steps.append(
            "This etcd does not report its free pages. If clients need old revisions, try the defragmentation alone "
            "first. If the compaction says that the revision has been compacted, go on."
        )
    if relief.compacts:
        steps += [
            "Compact the history. Every key keeps its value, but clients can no longer read or watch old revisions.",
            fullest.member.compact_command(fullest.status.revision),
        ]
    for risk in plan.risks:
        steps.append(f"{risk.host}: {risk.summary} Choose a time at which the clients can bear that.")
    if plan.members:
        steps.append(fullest.member.advise_on_defragmenting(plan.turns, decisions))
    return lines(*steps)
