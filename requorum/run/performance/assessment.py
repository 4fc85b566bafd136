"""Measure a cluster, and add the findings to its diagnosis.

Invariant: slowness is no evidence against a member's data. It ends no recovery that is needed for another reason, and
gives up a member only if the operator asks for that and the members that stay are fast.
"""

from collections.abc import Collection, Sequence
from dataclasses import replace
from typing import TypeVar

from requorum.audit.journal.records import MemberMeasured, Noted
from requorum.common.consent import LossKind
from requorum.common.problems import Problem
from requorum.etcd.api.metrics import BOUNDS, Durations
from requorum.etcd.storage.membership import quorum_of
from requorum.run.base_run import BaseRun
from requorum.run.diagnosis import Diagnosis
from requorum.run.earlier_runs import read_previous_check
from requorum.run.performance.defragmentation import explain_unhealthy, plan_defragmentation
from requorum.run.performance.facts import Member, Observed
from requorum.run.performance.findings import Performance, Relief, with_code
from requorum.run.performance.observation import observe
from requorum.run.performance.quota import judge_size, list_databases, quota_of
from requorum.run.performance.speed import MINIMUM_SECONDS, MINIMUM_SYNCS, Period, judge_speed
from requorum.run.verdict import Verdict

SomeDiagnosis = TypeVar("SomeDiagnosis", bound=Diagnosis)

_SYMPTOMS = frozenset(
    {
        "client-url-not-serving",
        "disk-not-responding",
        "member-busy",
        "member-not-serving",
        "member-stopped",
        "members-stopped",
        "writing-but-not-responding",
    }
)
"""The problems that say only that a running member does not serve. Their remedies do not fit a slow one."""


def measure_performance(
    run: BaseRun, running: Sequence[Member], *, stops_running: bool = False, only_finishes: bool = False
) -> Performance:
    """Observe and judge the members, unless that would only delay the end of an outage. Then return an empty result.

    Args:
        running: The members whose process runs on their own data.
        stops_running: The diagnosis restarts or gives up one of these, although its data is not at fault.
        only_finishes: The cluster is healthy, except for the marker of an interrupted run.
    """
    if not running or not _is_worth_observing(run, running, stops_running=stops_running):
        return Performance()
    cluster = observe(running)
    earlier = read_previous_check(run.folder) if run.mode == "checks" else {}
    periods = {
        observed.name: _choose_period(observed, earlier.get(observed.name))
        for observed in cluster
        if observed.has_metrics
    }
    speed = judge_speed(cluster, periods)
    serving = [observed for observed in cluster if observed.member.is_serving]
    is_healthy = run.current_diagnosis.verdict is Verdict.HEALTHY or only_finishes
    is_whole = is_healthy and len(serving) == len(cluster)
    # A defragmentation on a slow disk would turn a warning into an outage.
    has_slow_member = bool(speed.failures or Performance(speed=speed).on_slow_disks)
    may_stall = is_whole and not has_slow_member
    databases = list_databases(serving, is_requested=run.request.defragment)
    size, relief = Performance().size, None
    if serving:
        size, relief = judge_size(databases, may_stall=may_stall, accepts_pause=accepts_pause(run))
    if run.request.defragment:
        # A member without a status would be missing from the count of the voters.
        is_known = len(databases) == len(run.current_diagnosis.members)
        relief = Relief(plan_defragmentation(databases)) if may_stall and is_known else None
    elif run.mode not in ("plan", "recovery") or run.request.renew_certificates:
        relief = None
    members = tuple(_summarize(observed, periods.get(observed.name)) for observed in cluster)
    too_slow = {problem.host for problem in speed.failures} & {observed.name for observed in serving}
    return Performance(members, speed, size, frozenset(too_slow), relief)


def accepts_pause(run: BaseRun) -> bool:
    """Return whether a member's defragmentation may outlast a lease or a liveness probe."""
    return run.inventory.consent.allows(LossKind.LEASES)


def _is_worth_observing(run: BaseRun, running: Sequence[Member], *, stops_running: bool) -> bool:
    is_requested = run.request.undelete or run.request.restore or run.request.to_revision or run.request.run_step
    if run.mode == "abort" or is_requested:
        return False  # The operator has asked for work that no finding would change.
    diagnosis = run.current_diagnosis
    if run.mode == "preconditions" and diagnosis.verdict is Verdict.HEALTHY:
        return False
    if stops_running or any(member.is_serving for member in running):
        return True
    if diagnosis.acts and run.mode != "checks":
        return False  # The cause of the outage is known.
    return len(running) >= quorum_of(len(run.inventory.host_names))


def _choose_period(observed: Observed, earlier: MemberMeasured | None) -> Period:
    """Return the most recent period that has enough syncs, or else the longest."""
    metrics = observed.latest
    if earlier and earlier.started_at == metrics.started_at and len(earlier.total_syncs) == len(BOUNDS):
        syncs = metrics.wal_syncs - Durations(earlier.total_syncs)
        seconds = observed.readings[-1].at - earlier.read_at
        if syncs.count >= MINIMUM_SYNCS and seconds > 0:
            return Period(syncs, seconds, "the previous check")
    return Period(metrics.wal_syncs, observed.uptime, "etcd started")


def _summarize(observed: Observed, past: Period | None) -> MemberMeasured:
    metrics = observed.latest
    status = observed.member.status
    shown = past
    if past and observed.seconds >= MINIMUM_SECONDS and observed.wal_syncs.count:
        shown = Period(observed.wal_syncs, observed.seconds, "")
    round_trips = observed.round_trips(since_start=False) or observed.round_trips(since_start=True)
    return MemberMeasured(
        host=observed.name,
        commit_seconds=observed.commit_seconds,
        syncs=shown.syncs.counts if shown else (),
        period=str(shown or ""),
        period_seconds=shown.seconds if shown else None,
        is_recent=shown is not past,
        round_trip_seconds=max(round_trips.values(), default=None),
        database_bytes=status.db_bytes if status else None,
        bytes_in_use=int(metrics.bytes_in_use) if metrics.bytes_in_use else None,
        quota_bytes=quota_of(observed),
        total_syncs=metrics.wal_syncs.counts if past else (),
        started_at=metrics.started_at,
        read_at=observed.readings[-1].at if observed.readings else 0,
    )


def add_performance(
    run: BaseRun, diagnosis: SomeDiagnosis, performance: Performance, given_up: Collection[str] = ()
) -> SomeDiagnosis:
    """Return the diagnosis with the findings, and journal them.

    Args:
        given_up: The members with intact data that the diagnosis gives up, only because the operator asks for it.
    """
    cannot_defragment = run.request.defragment and performance.relief is None
    if cannot_defragment and not _is_only_slow(diagnosis, performance):
        # The advice of any other problem is meant for a recovery, which this run must never turn into.
        return replace(diagnosis, problems=(), advice=()).refused([explain_unhealthy()])
    if not performance.members:
        return diagnosis
    run.journal.add(performance.as_record())
    diagnosis = diagnosis.with_plan(performance)
    if performance.speed.failures:
        diagnosis = _add_slowness(diagnosis, performance)
    if run.mode == "checks":  # The checks report each finding in their own steps.
        return diagnosis

    diagnosis = diagnosis.refused(_check_given_up(performance, given_up))
    if run.request.defragment or performance.relief:
        diagnosis = _add_relief(run, diagnosis, performance)
    return _add_findings(run, diagnosis, performance)


def _add_slowness(diagnosis: SomeDiagnosis, performance: Performance) -> SomeDiagnosis:
    """Return the diagnosis of a cluster in which a member is too slow."""
    # Beside a member that is too slow, one that is slow only now and then may stop serving too.
    diagnosis = _without_symptoms(diagnosis, performance.slow_hosts)
    if diagnosis.verdict is not Verdict.HEALTHY:
        return diagnosis
    meaning = "The cluster has quorum, but is too slow."
    return replace(diagnosis, verdict=Verdict.DEGRADED, meaning=meaning, may_continue=False)


def _add_findings(run: BaseRun, diagnosis: SomeDiagnosis, performance: Performance) -> SomeDiagnosis:
    """Add the findings, and journal the warnings. A failure is only a warning in a run that has work to do."""
    if diagnosis.acts:
        # Advice on the size would describe what this run does, or a state that it ends.
        sizes = [replace(problem, remedy="") for problem in performance.size.having("failure", "warning")]
        warnings = [*performance.speed.having("failure", "warning"), *sizes]
    elif run.request.defragment:  # A database that no defragmentation would shrink does not fail that request.
        warnings = performance.size.having("failure", "warning")
    else:
        warnings = [*performance.speed.having("warning"), *performance.size.having("warning")]
        diagnosis = diagnosis.refused([*performance.speed.failures, *performance.size.failures])
    warnings = [with_code(problem) for problem in warnings]
    for problem in warnings:  # Allure shows no evidence of a verdict, but it does show notes.
        run.journal.add(Noted("", problem.host, str(replace(problem, host=""))))
    return replace(diagnosis, proof=(*diagnosis.proof, *map(str, warnings)))


def _is_only_slow(diagnosis: Diagnosis, performance: Performance) -> bool:
    return diagnosis.verdict is Verdict.HEALTHY and bool(performance.speed.failures or performance.on_slow_disks)


def _add_relief(run: BaseRun, diagnosis: SomeDiagnosis, performance: Performance) -> SomeDiagnosis:
    """Return the diagnosis with the defragmentation. A deployment adds a compaction to its repair of a full quota."""
    if performance.relief is None:
        return diagnosis.refused(performance.speed.having("failure", "warning"))
    if not diagnosis.may_continue:
        return diagnosis
    plan = performance.relief.defragmentation
    risks = () if accepts_pause(run) else plan.risks
    return replace(diagnosis, to_defragment=plan.names).with_plan(plan).refused(plan.obstacles or risks)


def _without_symptoms(diagnosis: SomeDiagnosis, explained: set[str]) -> SomeDiagnosis:
    """Remove the problems that slowness explains on these hosts. A diagnosis that was refused stays refused."""
    if not explained:
        return diagnosis
    kept = []
    for problem in diagnosis.problems:
        is_symptom = problem.code in _SYMPTOMS and not problem.decisions and problem.host in ("", *explained)
        if not is_symptom:
            kept.append(problem)
    if len(kept) == len(diagnosis.problems):
        return diagnosis
    meaning = "The members are running, but some are too slow to serve." if not kept else diagnosis.meaning
    return replace(diagnosis.with_problems(kept), meaning=meaning)


def _check_given_up(performance: Performance, given_up: Collection[str]) -> list[Problem]:
    """Refuse to give up a member on a slow disk if one that stays is slow too, because the cluster would only be weaker."""
    leaving = performance.on_slow_disks.intersection(given_up)
    staying = performance.slow_hosts.difference(given_up)
    if not leaving or not staying:
        return []
    summary = (
        f"Giving up {', '.join(sorted(leaving))} would not help, because the cluster would still depend on "
        f"{', '.join(sorted(staying))}, where etcd is slow too."
    )
    remedy = "Make the storage fast again, and rerun without `--replace` or `--survivor`."
    return [Problem("others-slow-too", "", summary, remedy)]
