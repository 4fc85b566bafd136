"""Decide whether members are too slow, and why.

Invariant: only what was observed for MINIMUM_SECONDS in this run can be a failure, and only if the clients suffer, which
clients.py decides. etcd's counters from before give a note, or a warning if a request of this run confirms them.
"""

import math
from collections import Counter
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace

from requorum.audit.journal.records import Severity
from requorum.common.problems import Problem
from requorum.common.text import plural, size
from requorum.common.times import age, duration
from requorum.common.wording import lines
from requorum.etcd.api.metrics import Durations
from requorum.run.performance import clients
from requorum.run.performance.clients import ROUND_TRIPS_PER_ELECTION
from requorum.run.performance.facts import COMMIT_SECONDS, QUICK_SECONDS, Observed
from requorum.run.performance.findings import DISK_SLOW, Finding, Findings

MINIMUM_SECONDS = 8
SLOW_SYNC_SECONDS = 0.512
GOAL_SYNC_SECONDS = 0.016
"""etcd's FAQ asks for 10 ms. This is the end of that bucket."""
SLOW_SHARE = 0.01
MINIMUM_SYNCS = 100
_SLOW_ROUND_TRIP = 0.15
_LEAST_SHARE_OF_ROUND_TRIP = 0.4
"""A commit takes at least one round trip of the network, which is about half of etcd's figure or more."""
_IN_TURN = "Change one member at a time, because that can restart etcd."
_RESTART_IN_TURN = "Edit and restart one member at a time."
_LINK_REMEDY = (
    "Check the network between these members. etcd's figure can be twice what ping shows. If they are meant to be this "
    "far apart, give every member an `election-timeout` of ten times that figure, and a `heartbeat-interval` of a tenth "
    f"of the timeout. {_RESTART_IN_TURN}"
)
_KEEP_MEMBERS = "Restarting or replacing a member does not remove this cause."


@dataclass(frozen=True, slots=True)
class Period:
    """The WAL syncs of a member in some period that ends now."""

    syncs: Durations
    seconds: float | None
    since: str
    """Its beginning, such as "etcd started"; empty for the observation of this run."""

    def __str__(self) -> str:
        if self.seconds is None:
            return f"since {self.since}"
        if not self.since:
            return f"in the last {age(self.seconds)}"
        return f"in the {age(self.seconds)} since {self.since}"


def judge_speed(cluster: Sequence[Observed], periods: Mapping[str, Period]) -> Findings:
    """Return the findings. `periods` has the longer past of each member whose metrics were read."""
    findings = []
    for observed in cluster:
        findings += find_local_causes(observed)
    findings = _add_shared_storage(findings, len(cluster))
    # A member without CPU or memory also answers its peers late, which looks like a slow link.
    starved = {finding.problem.host for finding in findings if finding.problem.code != DISK_SLOW}
    has_failure = any(finding.severity == "failure" for finding in findings)
    findings += _check_links(
        [observed for observed in cluster if observed.name not in starved], has_other_cause=has_failure
    )
    if not any(finding.severity != "note" for finding in findings):
        findings += _check_timers(cluster, periods)
    # One slow member can delay the commits of all, so the others are not blamed as well.
    if not any(finding.severity == "failure" for finding in findings):
        explained = {finding.problem.host for finding in findings if finding.severity == "warning"}
        findings += _check_commits(cluster, explained)
    blamed = {finding.problem.host for finding in findings if finding.problem.code == DISK_SLOW}
    findings += _note_past({name: period for name, period in periods.items() if name not in blamed})
    findings += _note_unread(cluster)
    is_unknown = not findings or all(finding.severity == "note" for finding in findings)
    if is_unknown and not any(observed.commits for observed in cluster):
        return Findings(tuple(findings), unknown="no member could be asked to commit a request")
    return Findings(tuple(findings))


def find_local_causes(observed: Observed) -> list[Finding]:
    """Return what slows a member down on its own host."""
    if observed.seconds < MINIMUM_SECONDS:
        return []
    return list(filter(None, (_check_disk(observed), _check_cpu(observed), _check_memory(observed))))


def _rate_shortage(observed: Observed) -> Severity | None:
    """Return how bad a lack of CPU or memory would be; None if there is no sign that it slows the member down."""
    if (observed.commit_seconds or 0) > QUICK_SECONDS or clients.is_late(observed):
        return clients.rate_cause(observed)
    return None


def _describe_commits(observed: Observed) -> str:
    seconds = observed.commit_seconds
    if seconds is None:
        return ""
    failed = sum(commit >= COMMIT_SECONDS for commit in observed.commits)
    if failed:
        return f"{failed} of {plural(len(observed.commits), 'test request')} did not commit within {COMMIT_SECONDS} s."
    if seconds < clients.late_seconds(observed) and clients.is_late(observed):
        return f"Test requests took up to {duration(max(observed.commits))} to commit."
    return f"A test request typically took {duration(seconds)} to commit."


def _sentences(*parts: str) -> str:
    return " ".join(filter(None, parts))


# The disk


def _check_disk(observed: Observed) -> Finding | None:
    window = observed.seconds
    kinds = {"WAL sync": observed.wal_syncs, "database commit": observed.backend_commits}
    kind = max(kinds, key=lambda name: kinds[name].seconds_over(SLOW_SYNC_SECONDS))
    operations = kinds[kind]
    slow_count = operations.count_over(SLOW_SYNC_SECONDS)
    slow_seconds = operations.seconds_over(SLOW_SYNC_SECONDS)
    is_late = clients.is_late(observed)
    # Without a leader, a member syncs only now and then.
    is_typical = 2 * slow_count >= operations.count > 0 and (is_late or not observed.member.is_serving)
    is_frequent = slow_count > 1 and slow_count >= SLOW_SHARE * operations.count
    if slow_seconds >= window / 3 or is_typical or is_frequent:
        figure = _describe_slow_operations(observed, kind, operations)
    elif is_late and _is_mostly_waiting(observed):
        # etcd measures neither a sync that has not ended, nor a write that blocks.
        waiting = sum(bool(reading.metrics.waiting_threads) for reading in observed.readings)
        figure = f"etcd was waiting for it in {waiting} of {len(observed.readings)} samples."
    else:
        return None
    timers = ""
    election = observed.member.election_seconds
    if slow_count and election and slow_seconds / slow_count > election and observed.latest.round_trips:
        timers = f"That is longer than its election timeout of {duration(election)}."
    summary = _sentences(
        f"Its disk is slow. In the last {age(window)}, {figure}",
        timers,
        _describe_commits(observed),
        _describe_elections(observed),
    )
    remedy = f"Find what else loads the disk with etcd's data, or give etcd faster storage. {_KEEP_MEMBERS}"
    return Finding(clients.rate_cause(observed), Problem("disk-slow", observed.name, summary, remedy))


def _describe_slow_operations(observed: Observed, kind: str, operations: Durations) -> str:
    count = operations.count_over(SLOW_SYNC_SECONDS)
    mean = duration(operations.seconds_over(SLOW_SYNC_SECONDS) / count)
    if observed.latest.is_from_log:
        return f"etcd logged {plural(count, f'slow {kind}')} of about {mean}."
    if operations.count == 1:
        return f"it finished one {kind}, which took {mean}."
    return f"{count} of {plural(operations.count, kind)} took over {duration(SLOW_SYNC_SECONDS)}, about {mean} each."


def _is_mostly_waiting(observed: Observed) -> bool:
    # Half of the readings are taken between two requests, when even a slow disk may have nothing to do.
    waiting = sum(bool(reading.metrics.waiting_threads) for reading in observed.readings)
    return waiting > 1 and waiting >= 0.4 * len(observed.readings)


def _describe_elections(observed: Observed) -> str:
    changes = int(observed.increase("leader_changes") or 0)
    return f"It saw {plural(changes, 'leader change')}." if changes else ""


def _add_shared_storage(findings: list[Finding], member_count: int) -> list[Finding]:
    on_disks = [finding for finding in findings if finding.problem.code == DISK_SLOW]
    if member_count == 1 or len(on_disks) < member_count:
        return findings
    amended = []
    for finding in findings:
        if finding in on_disks:
            remedy = lines(
                "Every member is affected, so begin with any storage that they share.", finding.problem.remedy
            )
            finding = replace(finding, problem=replace(finding.problem, remedy=remedy))
        amended.append(finding)
    return amended


# CPU and memory. A busy etcd is no fault, so these count only while its commits are slow.


def _check_cpu(observed: Observed) -> Finding | None:
    is_starved = not observed.member.is_serving and _is_starved(observed)
    severity = clients.rate_cause(observed) if is_starved else _rate_shortage(observed)
    if severity is None:
        return None
    window = observed.seconds
    limit = observed.latest.cpu_limit
    cores = (observed.increase("cpu_seconds") or 0) / window
    waited = observed.increase("cpu_wait_seconds") or 0
    finding = "etcd gets too little CPU."
    if limit and cores >= 0.7 * limit:
        figure = f"it used {cores:.2f} cores, and its limit is {limit:.2f}."
        remedy = f"Raise the CPU limit of etcd's unit or container, or reduce the clients' load. {_IN_TURN}"
    elif waited >= window / 2:
        figure = f"its threads together waited {duration(waited)} for a CPU."
        remedy = "Move other work off this host, or give etcd more CPU. Also check the limits of its unit or container."
        if not observed.member.is_serving:
            # No commit shows that this slows it down. A member that retries in vain keeps a busy host waiting too.
            finding = "etcd may get too little CPU."
            severity = "warning"
    else:
        return None
    summary = _sentences(f"{finding} In the last {age(window)}, {figure}", _describe_commits(observed))
    return Finding(severity, Problem("cpu-short", observed.name, summary, remedy))


def _is_starved(observed: Observed) -> bool:
    """Return whether etcd hardly runs. One that loads its data on a busy host waits too, but not for as long."""
    return (observed.increase("cpu_wait_seconds") or 0) >= 2 * observed.seconds


def _check_memory(observed: Observed) -> Finding | None:
    severity = _rate_shortage(observed)
    if severity is None:
        return None
    window = observed.seconds
    metrics = observed.latest
    faults = observed.increase("major_faults")
    use = ""
    is_at_limit = False
    if metrics.memory_limit and metrics.resident_bytes:
        use = f"It uses {size(metrics.resident_bytes)}, and its limit is {size(metrics.memory_limit)}."
        is_at_limit = metrics.resident_bytes >= 0.9 * metrics.memory_limit
    if faults is None and is_at_limit:
        # The kernel can drop the database's pages from that figure, so it does not establish the cause.
        summary = f"etcd may have too little memory. {use}"
    elif faults and faults >= 20 * window:
        summary = _sentences(
            f"etcd has too little memory. In the last {age(window)}, it had {faults:.0f} major page faults.", use
        )
    else:
        return None
    remedy = f"Raise the memory limit of etcd's unit or container, or free memory on the host. {_IN_TURN}"
    summary = _sentences(summary, _describe_commits(observed))
    return Finding(severity, Problem("memory-short", observed.name, summary, remedy))


# Links and timers


def _check_links(cluster: Sequence[Observed], *, has_other_cause: bool) -> list[Finding]:
    """Return the slow links. With `has_other_cause`, a disk, the CPU or the memory explains why clients suffer."""
    present = _find_slow_links([observed for observed in cluster if observed.seconds >= MINIMUM_SECONDS])
    links = present or _find_slow_links(cluster, since_start=True)
    if present:
        period = f"In the last {age(max(observed.seconds for observed in cluster))}"
    else:
        uptime = max((observed.uptime or 0 for observed in cluster), default=0)
        period = f"On average over up to {age(uptime)}" if uptime else "On average since etcd started"

    findings = []
    for host, peers in _group_links(links).items():
        ends = [observed for observed in cluster if observed.name == host or observed.name in peers]
        round_trip = max(peers.values())
        slowest = max(ends, key=lambda observed: observed.commit_seconds or 0)
        severity: Severity = "note"
        if present and not has_other_cause and any(_is_harmed_by_link(observed, round_trip) for observed in ends):
            severity = "failure"
        elif present or (slowest.commit_seconds or 0) >= _LEAST_SHARE_OF_ROUND_TRIP * round_trip:
            severity = "warning"

        figures = " and ".join(f"{duration(seconds)} to {peer}" for peer, seconds in sorted(peers.items()))
        subject = "Its network" if len(peers) > 1 else f"The link to {min(peers)}"
        verb = "has been" if severity == "note" else "is"
        summary = f"{subject} {verb} slow. {period}, etcd measured a round trip of {figures}."
        remedy = ""
        if severity != "note":
            summary = _sentences(summary, _describe_commits(slowest), _describe_elections(slowest))
            remedy = _LINK_REMEDY
        findings.append(Finding(severity, Problem("link-slow", host, summary, remedy)))
    return findings


def _is_harmed_by_link(observed: Observed, round_trip: float) -> bool:
    """Return whether a member's clients suffer, and a link with this round trip can be the reason."""
    if clients.keeps_losing_leader(observed):
        return True
    # A commit takes two round trips, and may have to wait for the one before it.
    return clients.do_clients_suffer(observed) and 4 * round_trip >= clients.LATE_SECONDS


def _find_slow_links(cluster: Sequence[Observed], *, since_start: bool = False) -> dict[frozenset[str], float]:
    """Return the round trip between each pair of members that are too far apart."""
    names = {f"{observed.member.status.member_id:x}": observed.name for observed in cluster if observed.member.status}
    links: dict[frozenset[str], float] = {}
    for observed in cluster:
        limit = max(_SLOW_ROUND_TRIP, clients.election_seconds(observed) / ROUND_TRIPS_PER_ELECTION)
        for peer, seconds in observed.round_trips(since_start=since_start).items():
            if peer in names and seconds > limit:
                pair = frozenset((observed.name, names[peer]))
                links[pair] = max(seconds, links.get(pair, 0))
    return links


def _group_links(links: dict[frozenset[str], float]) -> dict[str, dict[str, float]]:
    """Return the round trips to the peers of as few members as possible. One host's network slows all of its links."""
    peers_by_host = {}
    while links:
        ends = Counter(name for pair in links for name in pair)
        host = max(sorted(ends), key=ends.__getitem__)
        peers_by_host[host] = {min(pair - {host}): seconds for pair, seconds in links.items() if host in pair}
        links = {pair: seconds for pair, seconds in links.items() if host not in pair}
    return peers_by_host


def _check_timers(cluster: Sequence[Observed], periods: Mapping[str, Period]) -> list[Finding]:
    """Return the members whose disk and links are within etcd's limits, but too slow for their election timeout."""
    findings = []
    for observed in cluster:
        election = observed.member.election_seconds
        period = periods.get(observed.name)
        if election is None or period is None or not observed.latest.round_trips:
            continue  # A single member holds no elections.
        round_trips = observed.round_trips(since_start=False) or observed.round_trips(since_start=True)
        round_trip = max(round_trips.values(), default=0)
        sync = period.syncs.exceeded_by(SLOW_SHARE) if period.syncs.count >= MINIMUM_SYNCS else 0
        if election < ROUND_TRIPS_PER_ELECTION * round_trip <= ROUND_TRIPS_PER_ELECTION * _SLOW_ROUND_TRIP:
            figure = f"a round trip of {duration(round_trip)}"
        elif election <= 2 * sync < 2 * SLOW_SYNC_SECONDS:
            figure = f"its disk, where 1 % or more of the syncs took over {duration(sync)} {period}"
        else:
            continue
        severity: Severity = "note"
        elections = ""
        changes = observed.increase("leader_changes") or 0
        if observed.seconds >= MINIMUM_SECONDS and changes:
            severity = "failure" if clients.keeps_losing_leader(observed) else "warning"
            elections = f"In the last {age(observed.seconds)}, it saw {plural(int(changes), 'leader change')}."
        summary = _sentences(f"Its election timeout of {duration(election)} is too short for {figure}.", elections)
        # `sync` is the lower bound of a bucket, so the syncs may take twice as long.
        milliseconds = 1000 * math.ceil(max(ROUND_TRIPS_PER_ELECTION * round_trip, 4 * sync))
        remedy = (
            f"Give every member the same `election-timeout`, of at least {milliseconds}, and a tenth of it as "
            f"`heartbeat-interval`. {_RESTART_IN_TURN}"
        )
        findings.append(Finding(severity, Problem("timers-too-short", observed.name, summary, remedy)))
    return findings


# Without a cause


def _check_commits(cluster: Sequence[Observed], explained: set[str]) -> list[Finding]:
    findings = []
    for observed in cluster:
        # The diagnosis explains why a member does not serve.
        if not observed.member.is_serving or observed.waited < MINIMUM_SECONDS:
            continue
        is_slow = (observed.commit_seconds or 0) >= 2 * QUICK_SECONDS
        if not clients.is_late(observed) and (explained or not is_slow):
            continue
        cause = "Its metrics do not explain that." if observed.has_metrics else "Its metrics could not be read."
        summary = (
            f"It serves reads, but was slow to commit in the last {age(observed.waited)}. "
            f"{_describe_commits(observed)} {cause}"
        )
        remedy = "Look at the clients' load, at the leader's host, and at packet loss between the members."
        findings.append(Finding(clients.rate_cause(observed), Problem("commits-slow", observed.name, summary, remedy)))
    return findings


def _note_past(periods: Mapping[str, Period]) -> list[Finding]:
    findings = []
    few = []
    for name, period in periods.items():
        syncs = period.syncs
        bound = syncs.exceeded_by(SLOW_SHARE)
        if syncs.count < MINIMUM_SYNCS:
            few.append(name)
        elif bound >= GOAL_SYNC_SECONDS:
            summary = (
                f"{syncs.count_over(bound) / syncs.count * 100:.0f} % of its WAL syncs took over {duration(bound)} "
                f"{period}. etcd's goal is 99 % under 10 ms."
            )
            findings.append(Finding("note", Problem("disk-below-goal", name, summary)))
    if few:
        summary = f"There are too few WAL syncs yet to compare the disk of {', '.join(few)} with etcd's goal."
        findings.append(Finding("note", Problem("too-few-samples", "", summary)))
    return findings


def _note_unread(cluster: Sequence[Observed]) -> list[Finding]:
    unread = [observed.name for observed in cluster if observed.member.is_serving and not observed.has_metrics]
    if not unread:
        return []
    summary = f"The metrics of {', '.join(unread)} could not be read, so a slow disk or link may go unnoticed."
    return [Finding("note", Problem("metrics-unread", "", summary))]
