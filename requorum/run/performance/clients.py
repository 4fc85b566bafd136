"""Decide whether a member's clients suffer.

Invariant: a measurement of a disk, a link, the CPU or the memory only names a cause. It is a failure only if the clients
suffer, because the member does not serve, commits late or keeps losing its leader. Otherwise it is a warning at most.
"""

from requorum.audit.journal.records import Severity
from requorum.run.performance.facts import COMMIT_SECONDS, DEFAULT_ELECTION_SECONDS, Observed

LATE_SECONDS = 1.0
ROUND_TRIPS_PER_ELECTION = 10
"""etcd asks for an election timeout of at least this many round trips."""


def rate_cause(observed: Observed) -> Severity:
    """Return how bad it is that something slows this member down."""
    return "failure" if do_clients_suffer(observed) else "warning"


def do_clients_suffer(observed: Observed) -> bool:
    return not observed.member.is_serving or is_late(observed) or keeps_losing_leader(observed)


def is_late(observed: Observed) -> bool:
    """Return whether a member cannot commit in time. One late request decides nothing."""
    limit = late_seconds(observed)
    if len(observed.commits) > 1 and (observed.commit_seconds or 0) >= limit:
        return True
    # Between two stalls, many requests can pass quickly, although clients spend much of their time waiting.
    late = [seconds for seconds in observed.commits if seconds >= limit]
    return len(late) > 1 and sum(late) >= observed.waited / 3


def keeps_losing_leader(observed: Observed) -> bool:
    """Return whether the leader has changed repeatedly. One change may be a restart, or a transfer."""
    return (observed.increase("leader_changes") or 0) > 1


def late_seconds(observed: Observed) -> float:
    """Return the time from which a commit through this member is late."""
    round_trip = observed.usual_round_trip
    if round_trip * ROUND_TRIPS_PER_ELECTION > election_seconds(observed):
        return LATE_SECONDS
    # The timers are set for this distance, and a commit through a follower takes two round trips.
    return min(LATE_SECONDS + 2 * round_trip, COMMIT_SECONDS)


def election_seconds(observed: Observed) -> float:
    return observed.member.election_seconds or DEFAULT_ELECTION_SECONDS
