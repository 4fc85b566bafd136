"""Observe the running members for as long as it takes to judge them.

Invariant: members that commit quickly cost one round of requests. Others are observed for WINDOW_SECONDS or until they
are quick again, so that a single stall decides nothing. An idle cluster hardly syncs, so the requests also provide samples.
"""

import time
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor, wait

from requorum.common.threads import map_concurrently
from requorum.run.performance import clients, speed
from requorum.run.performance.facts import QUICK_SECONDS, Member, Observed, Reading

WINDOW_SECONDS = 12
LONGEST_SECONDS = 35
"""etcd records a round trip only every 30 seconds."""
_ROUND_SECONDS = 1
_READING_DELAY = 0.5
"""A reading that is taken this long after a request shows what etcd waits for."""


def observe(members: Sequence[Member]) -> list[Observed]:
    """Return what the members have shown."""
    cluster = [Observed(member) for member in members]
    began = time.monotonic()
    _take_round(cluster, delay=0)
    if not any(map(_is_suspect, cluster)):
        return cluster
    while True:
        next_round = time.monotonic() + _ROUND_SECONDS
        _take_round(cluster, _READING_DELAY)
        map_concurrently(_read, cluster)
        waited = time.monotonic() - began
        for observed in cluster:
            observed.waited = waited
        if _is_settled(cluster, waited):
            return cluster
        time.sleep(max(0.0, next_round - time.monotonic()))


def _take_round(cluster: Sequence[Observed], delay: float) -> None:
    # Without a leader, a request would only time out. It could also stay in the WAL, which a plan depends on.
    with_leader = [observed for observed in cluster if observed.member.is_serving or observed.latest.has_leader]
    with ThreadPoolExecutor(max_workers=len(cluster)) as pool:
        requests = [pool.submit(observed.member.time_commits) for observed in with_leader]
        wait(requests, timeout=delay)
        map_concurrently(_read, cluster)
    for observed, request in zip(with_leader, requests, strict=True):
        observed.commits += request.result()


def _read(observed: Observed) -> None:
    metrics = observed.member.read_metrics()
    if metrics is not None:
        observed.add(Reading(time.time(), metrics))


def _is_suspect(observed: Observed) -> bool:
    """Return whether the first round gives a reason to go on."""
    if observed.member.is_serving:
        return _is_commit_slow(observed)
    # No request has tested this member, so its past has to decide.
    metrics = observed.latest
    if metrics.runnable_threads and not metrics.is_from_etcd:
        return True  # It may get too little CPU even to report its metrics.
    return bool(metrics.waiting_threads or metrics.wal_syncs.count_over(speed.SLOW_SYNC_SECONDS))


def _is_commit_slow(observed: Observed) -> bool:
    round_trip = observed.usual_round_trip
    if 2 * round_trip > clients.election_seconds(observed):
        limit = min(QUICK_SECONDS, round_trip / 2)  # If the link is still this slow, it may cause elections.
    else:
        # The members may be far apart on purpose.
        limit = min(QUICK_SECONDS + 2 * round_trip, clients.late_seconds(observed))
    return max(observed.commits[-2:], default=0) > limit


def _is_settled(cluster: Sequence[Observed], seconds: float) -> bool:
    """Return whether further rounds would not change the findings."""
    if seconds >= LONGEST_SECONDS:
        return True
    has_slow_commit = any(map(_is_commit_slow, cluster))
    if seconds < WINDOW_SECONDS:
        has_slow_sync = any(observed.wal_syncs.count_over(speed.SLOW_SYNC_SECONDS) for observed in cluster)
        is_untested = any(not observed.commits and _is_suspect(observed) for observed in cluster)
        return not (has_slow_commit or has_slow_sync or is_untested)
    unexplained = [observed for observed in cluster if not speed.find_local_causes(observed)]
    if len(unexplained) < len(cluster):
        # A member that does not serve may have the same cause, and need longer to show it.
        return not any(_is_suspect(observed) and not observed.member.is_serving for observed in unexplained)
    if not has_slow_commit:
        return True
    # A sync that has not ended yet, or the next round trip, may still show the cause.
    with_peers = [observed for observed in cluster if observed.latest.round_trips]
    return bool(with_peers) and all(observed.round_trips(since_start=False) for observed in with_peers)
