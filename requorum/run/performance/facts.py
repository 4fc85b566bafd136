"""What a deployment supplies about a running member, and what was observed of it."""

import math
import re
import statistics
from abc import ABC, abstractmethod
from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import ClassVar

from requorum.common import invocation
from requorum.common.decisions import Decisions
from requorum.common.problems import Problem
from requorum.common.shell import call, shell_script
from requorum.common.wording import command, lines
from requorum.etcd.api.metrics import Durations, Metrics, RoundTrips
from requorum.etcd.api.responses import Status
from requorum.etcd.api.timeouts import has_timed_out
from requorum.run.performance.turns import Turn

COMMIT_SECONDS = 5
"""How long a request gets to commit. That is etcdctl's default."""
METRICS_SECONDS = 3
QUICK_SECONDS = 0.25
"""A request that commits within this time gives no reason to look further."""
DEFAULT_ELECTION_SECONDS = 1.0


@dataclass(frozen=True)
class Member(ABC):
    """A member whose process is running. Its methods change no data, and raise no error."""

    name: str
    status: Status | None
    is_serving: bool
    election_seconds: float | None
    """Its election timeout; None if that is unknown."""
    quota: int | None
    """The quota according to its settings, in case its metrics lack it."""
    is_managed: ClassVar[bool] = True
    """Requorum makes the changes itself, instead of printing their commands."""

    @abstractmethod
    def read_metrics(self) -> Metrics | None:
        """Return its metrics; None if they cannot be read."""

    @abstractmethod
    def time_commits(self) -> list[float]:
        """List the alarms through this member, which takes a commit, and return how many seconds that took.

        If it was quick, do it once more, because a stalling disk lets some requests through. Leave out the client's
        start, the name lookup, the connection and the handshake, and any request that has not reached the member.
        """

    @abstractmethod
    def measure_live_bytes(self) -> int | None:
        """Return the size of its database after a compaction and a defragmentation; None if this run cannot tell."""

    @abstractmethod
    def compact_command(self, revision: int) -> str:
        """Return the lines that tell the operator how to compact the history through this member."""

    @abstractmethod
    def check_room(self, needed: int) -> list[Problem]:
        """Return a problem if its disk is known to lack the room for a defragmented database of this size."""

    @abstractmethod
    def read_shortest_lease(self) -> float | None:
        """Return the time to live of the cluster's shortest lease: infinite if it has none, and None if that is unknown."""

    @property
    def probe_seconds(self) -> float:
        """How long it may answer no request before a liveness probe has it killed."""
        return math.inf

    def advise_on_defragmenting(self, turns: Sequence[Turn], decisions: Decisions) -> str:
        """Return the lines that tell the operator how to give the members of its cluster these turns."""
        run = invocation.plain("recovery", decisions, defragment=True)
        return lines("To defragment one member at a time, run:", command(run))

    @abstractmethod
    def advise_on_quota(self, quota: int) -> str:
        """Return how to give every member this quota."""


def parse_election_timeout(milliseconds: str) -> float | None:
    """Return the seconds in a value of `election-timeout`. An empty value is not set."""
    if not milliseconds:
        return DEFAULT_ELECTION_SECONDS
    return int(milliseconds) / 1000 if milliseconds.isdecimal() else None


def count_commit(seconds: float, error: str) -> list[float]:
    """Return what a request counts as in `Member.time_commits`. `error` is empty if it has succeeded."""
    if not error:
        return [min(max(0.0, seconds), COMMIT_SECONDS)]
    if has_timed_out(error):
        return [COMMIT_SECONDS]
    return []


def parse_commits(output: str) -> list[float]:
    """Parse the output of remote/probes/commits.sh."""
    commits = []
    for line in output.splitlines():
        timed = re.fullmatch(r"commit=(-?\d+) ?(.*)", line)
        if timed:
            commits += count_commit(int(timed[1]) / 1000, timed[2].strip())
    return commits


def commits_command(wrapper: str = "") -> str:
    """Return the lines that time commits, as an argument of the shell function `wrapper` if there is one.

    The script must define `list_alarms` and `ask_for_empty_key`, as remote/probes/commits.sh describes them.
    """
    request = call("time_commits", "list_alarms", "ask_for_empty_key", COMMIT_SECONDS, round(QUICK_SECONDS * 1000))
    return shell_script("remote/probes/commits.sh") + f"{wrapper} {request}".lstrip()


@dataclass(frozen=True, slots=True)
class Reading:
    at: float
    """In seconds since the epoch, by the control node's clock."""
    metrics: Metrics


@dataclass
class Observed:
    """What one member has shown while it was observed."""

    member: Member
    readings: list[Reading] = field(default_factory=list)
    """They are all of one process."""
    commits: list[float] = field(default_factory=list)
    waited: float = 0
    """For how many seconds it was observed, even if its metrics could not be read."""

    def add(self, reading: Reading) -> None:
        if self.has_metrics and not reading.metrics.is_from_etcd:  # etcd was too slow to answer this time.
            reading = Reading(reading.at, self.latest.with_host_figures(reading.metrics))
        if self.readings and self.latest.started_at != reading.metrics.started_at:
            self.readings.clear()  # etcd has restarted, and counts from zero again.
        self.readings.append(reading)

    @property
    def name(self) -> str:
        return self.member.name

    @property
    def first(self) -> Metrics:
        return self.readings[0].metrics if self.readings else Metrics()

    @property
    def latest(self) -> Metrics:
        return self.readings[-1].metrics if self.readings else Metrics()

    @property
    def has_metrics(self) -> bool:
        return self.latest.is_from_etcd

    @property
    def seconds(self) -> float:
        """The time between the first reading and the last."""
        return self.readings[-1].at - self.readings[0].at if self.readings else 0

    @property
    def uptime(self) -> float | None:
        started_at = self.latest.started_at
        if started_at is None or started_at >= self.readings[-1].at:  # The clocks may differ.
            return None
        return self.readings[-1].at - started_at

    @property
    def commit_seconds(self) -> float | None:
        """The median. It is COMMIT_SECONDS if most requests were not committed."""
        return statistics.median_low(self.commits) if self.commits else None

    @property
    def wal_syncs(self) -> Durations:
        return self.latest.wal_syncs - self.first.wal_syncs

    @property
    def backend_commits(self) -> Durations:
        return self.latest.backend_commits - self.first.backend_commits

    def increase(self, counter: str) -> float | None:
        """Return by how much a field of `Metrics` has grown; None if it is not reported."""
        before: float | None = getattr(self.first, counter)
        after: float | None = getattr(self.latest, counter)
        return None if before is None or after is None else after - before

    @property
    def usual_round_trip(self) -> float:
        """The mean round trip to its farthest peer since etcd started; 0 if none is recorded."""
        return max(self.round_trips(since_start=True).values(), default=0)

    def round_trips(self, *, since_start: bool) -> dict[str, float]:
        """Return the mean round trip to each peer for which etcd has recorded one, by the peer's ID.

        Half of etcd's probes open a new connection, so this can be twice the round trip of the network.
        """
        means = {}
        for peer, total in self.latest.round_trips.items():
            before = RoundTrips() if since_start else self.first.round_trips.get(peer, RoundTrips())
            if total.count > before.count:
                means[peer] = (total.seconds - before.seconds) / (total.count - before.count)
        return means
