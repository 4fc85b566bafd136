"""A clock that only pretends to wait, and a member whose metrics follow it."""

import math
from dataclasses import dataclass, field

from requorum.common.problems import Problem
from requorum.etcd.api.metrics import BOUNDS, Durations, parse_metrics
from requorum.etcd.api.responses import Status
from requorum.run.performance.facts import COMMIT_SECONDS, Member

STARTED_AT = 1_700_000_000
MONTH = 30 * 86400


class FakeClock:
    def __init__(self, monkeypatch) -> None:
        self.seconds = 0.0
        monkeypatch.setattr("requorum.run.performance.observation.time", self)

    def monotonic(self) -> float:
        return self.seconds

    def time(self) -> float:
        return STARTED_AT + MONTH + self.seconds

    def sleep(self, seconds: float) -> None:
        self.seconds += seconds


def print_metrics(syncs: Durations, round_trips=None, started_at: float = STARTED_AT, **gauges: float) -> str:
    """Return what etcd serves at /metrics, as far as Requorum reads it. A round trip is a count and a sum."""
    lines = []
    for name, durations in {"backend_commit": Durations(), "wal_fsync": syncs}.items():
        metric = f"etcd_disk_{name}_duration_seconds"
        lines.append(f"# TYPE {metric} histogram")
        for index, bound in enumerate(BOUNDS):
            label = "+Inf" if math.isinf(bound) else bound
            lines.append(f'{metric}_bucket{{le="{label}"}} {sum(durations.counts[: index + 1])}')
        lines += [f"{metric}_sum {durations.seconds}", f"{metric}_count {durations.count}"]
    for peer, (count, seconds) in (round_trips or {}).items():
        lines.append(f'etcd_network_peer_round_trip_time_seconds_sum{{To="{peer}"}} {seconds}')
        lines.append(f'etcd_network_peer_round_trip_time_seconds_count{{To="{peer}"}} {count}')
    lines += [f"{name} {value}" for name, value in gauges.items()]
    return "\n".join([*lines, f"process_start_time_seconds {started_at:e}", ""])


def syncs_until(seconds: float, each: float, past=()) -> Durations:
    """Return the syncs of a disk that has been busy for some seconds. A fast one syncs ten times a second."""
    return Durations.of([*past, *[each] * int(seconds / max(each, 0.1))])


@dataclass(frozen=True)
class FakeMember(Member):
    clock: FakeClock
    sync: float = 0.002
    """How long each sync takes now."""
    past_syncs: tuple[float, ...] = (0.002,) * 200
    commit: float | None = None
    """By default, a commit takes as long as a sync."""
    first_commit: float | None = None
    stall: float | None = None
    """Every third round of requests takes this long."""
    round_trips: dict[str, float] = field(default_factory=dict)
    past_round_trip: float = 0.001
    rates: dict[str, float] = field(default_factory=dict)
    """By how much some counters grow in each second."""
    gauges: dict[str, float] = field(default_factory=dict)
    restarts_at: float = math.inf
    has_metrics: bool = True
    live_bytes: int | None = None
    free_bytes: float = math.inf
    lease: float | None = math.inf
    probe: float = math.inf
    requests: list[float] = field(default_factory=list)

    def read_metrics(self):
        if not self.has_metrics:
            return None
        seconds = self.clock.seconds
        if seconds >= self.restarts_at:
            return parse_metrics(print_metrics(Durations.of([0.002]), started_at=STARTED_AT + MONTH))
        recorded = int(seconds / 30)
        round_trips = {}
        for peer, present in self.round_trips.items():
            round_trips[peer] = (100 + recorded, 100 * self.past_round_trip + recorded * present)
        gauges = self.gauges | {name: rate * seconds for name, rate in self.rates.items()}
        return parse_metrics(print_metrics(syncs_until(seconds, self.sync, self.past_syncs), round_trips, **gauges))

    def time_commits(self):
        seconds = min(self.sync if self.commit is None else self.commit, COMMIT_SECONDS)
        if self.first_commit and not self.requests:
            seconds = self.first_commit
        if self.stall and len(self.requests) % 3 == 0:
            seconds = self.stall
        self.requests.append(seconds)
        return [seconds] if seconds > 0.25 else [seconds, seconds]

    def measure_live_bytes(self):
        return self.live_bytes

    def read_shortest_lease(self):
        return self.lease

    @property
    def probe_seconds(self):
        return self.probe

    def compact_command(self, revision):
        return f"  compact {revision}"

    def check_room(self, needed):
        return [Problem("data-no-space", self.name, "The disk is full.")] if needed > self.free_bytes else []

    def advise_on_quota(self, quota):
        return f"  quota {quota}"


def member(clock, number, *, size=1 << 20, errors=(), version="3.5.16", **details) -> FakeMember:
    """Return member 1, 2 or 3. The first is the leader."""
    status = Status(7, number, version, 1, 42, 2, 99, size, is_learner=False, errors=errors)
    peers = {str(peer): 0.001 for peer in (1, 2, 3) if peer != number}
    defaults = {"is_serving": True, "election_seconds": 1.0, "quota": 1_000_000_000, "round_trips": peers}
    return FakeMember(name=f"m{number}", status=status, clock=clock, **defaults | details)
