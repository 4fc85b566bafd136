"""Read what a running member reports at `/metrics`. Every counter begins at the start of its process."""

import math
from collections import defaultdict
from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from typing import Annotated, Any, get_origin, get_type_hints

lazy from prometheus_client.parser import text_string_to_metric_families

_WAL_SYNCS = "etcd_disk_wal_fsync_duration_seconds"
_BACKEND_COMMITS = "etcd_disk_backend_commit_duration_seconds"
_ROUND_TRIPS = "etcd_network_peer_round_trip_time_seconds"
BOUNDS: tuple[float, ...] = (*(2**power / 1000 for power in range(14)), math.inf)
"""The upper bounds of etcd's buckets for disk operations, in seconds."""


@dataclass(frozen=True, slots=True)
class Durations:
    """A histogram of disk operations."""

    counts: tuple[int, ...] = (0,) * len(BOUNDS)
    """The number of operations in each bucket of BOUNDS."""
    seconds: float = 0
    """Their total duration."""

    @classmethod
    def of(cls, durations: list[float]) -> Durations:
        counts = [0] * len(BOUNDS)
        for duration in durations:
            counts[_find_bucket(duration)] += 1
        return cls(tuple(counts), sum(durations))

    def __sub__(self, earlier: Durations) -> Durations:
        counts = tuple(max(0, now - then) for now, then in zip(self.counts, earlier.counts, strict=True))
        return Durations(counts, max(0.0, self.seconds - earlier.seconds))

    @property
    def count(self) -> int:
        return sum(self.counts)

    def count_over(self, bound: float) -> int:
        """Return how many operations took longer than one of BOUNDS."""
        return sum(self.counts[_find_bucket(bound) + 1 :])

    def seconds_over(self, bound: float) -> float:
        """Return the least time that those operations took together."""
        first_slow = _find_bucket(bound) + 1
        fast_at_most = sum(self.counts[index] * BOUNDS[index] for index in range(first_slow))
        slow_at_least = sum(self.counts[index] * BOUNDS[index - 1] for index in range(first_slow, len(BOUNDS)))
        return max(slow_at_least, self.seconds - fast_at_most)

    def exceeded_by(self, share: float) -> float:
        """Return the highest of BOUNDS that at least this share of the operations exceeded; 0 if there is none."""
        for bound in reversed(BOUNDS[:-1]):
            if self.count_over(bound) >= max(1, share * self.count):
                return bound
        return 0


@dataclass(frozen=True, slots=True)
class RoundTrips:
    count: int = 0
    seconds: float = 0


@dataclass(frozen=True, slots=True)
class Metrics:
    """One reading. Each gauge has the name of its metric, and is None if the member or its host does not report it."""

    wal_syncs: Durations = Durations()
    backend_commits: Durations = Durations()
    round_trips: Mapping[str, RoundTrips] = field(default_factory=dict)
    """By the peer's ID in hexadecimal. etcd records a smoothed value every 30 seconds."""
    started_at: Annotated[float | None, "process_start_time_seconds"] = None
    has_leader: Annotated[float | None, "etcd_server_has_leader"] = None
    leader_changes: Annotated[float | None, "etcd_server_leader_changes_seen_total"] = None
    bytes_in_use: Annotated[float | None, "etcd_mvcc_db_total_size_in_use_in_bytes"] = None
    compact_revision: Annotated[float | None, "etcd_debugging_mvcc_compact_revision"] = None
    quota: Annotated[float | None, "etcd_server_quota_backend_bytes"] = None
    resident_bytes: Annotated[float | None, "process_resident_memory_bytes"] = None
    cpu_seconds: Annotated[float | None, "process_cpu_seconds_total"] = None
    cpu_wait_seconds: Annotated[float | None, "host_cpu_wait_seconds"] = None
    """How long its threads were ready to run, but got no CPU."""
    major_faults: Annotated[float | None, "host_major_faults"] = None
    waiting_threads: Annotated[float | None, "host_threads_waiting_for_disk"] = None
    runnable_threads: Annotated[float | None, "host_threads_runnable"] = None
    cpu_limit: Annotated[float | None, "host_cpu_limit"] = None
    """In cores."""
    memory_limit: Annotated[float | None, "host_memory_limit_bytes"] = None
    is_from_log: bool = False
    """The metrics could not be read, and `wal_syncs` has only the slow syncs that etcd has logged."""

    @property
    def is_from_etcd(self) -> bool:
        return self.started_at is not None

    def with_host_figures(self, newer: Metrics) -> Metrics:
        return replace(self, **{name: getattr(newer, name) for name in _HOST_GAUGES})


_HINTS = get_type_hints(Metrics, include_extras=True)
_GAUGES = {name: hint.__metadata__[0] for name, hint in _HINTS.items() if get_origin(hint) is Annotated}
_HOST_GAUGES = {name: metric for name, metric in _GAUGES.items() if metric.startswith("host_")}
"""remote/probes/process_load.sh adds these."""
WANTED = (_WAL_SYNCS, _BACKEND_COMMITS, f"{_ROUND_TRIPS}_sum", f"{_ROUND_TRIPS}_count", *_GAUGES.values())
"""The beginnings of the lines that are read."""
WANTED_PATTERN = f"^({'|'.join(WANTED)})"


def parse_metrics(text: str) -> Metrics | None:
    """Return the metrics in a response, which may include its HTTP header.

    If it is incomplete or not etcd's, return only the host's figures, or None if there are none.
    """
    wanted = "".join(f"{line}\n" for line in text.splitlines() if line.startswith(WANTED))
    values: dict[str, float] = {}
    labelled: dict[str, dict[str, float]] = defaultdict(dict)
    try:
        for family in text_string_to_metric_families(wanted):
            for sample in family.samples:
                label = sample.labels.get("le") or sample.labels.get("To")
                if not math.isfinite(sample.value):
                    continue
                if label:
                    labelled[sample.name][label] = sample.value
                else:
                    values[sample.name] = sample.value
        # etcd sorts its metrics by name. Without this late one, the response was cut off.
        if _GAUGES["started_at"] not in values:
            figures: dict[str, Any] = {
                name: values[metric] for name, metric in _HOST_GAUGES.items() if metric in values
            }
            return Metrics(**figures) if figures else None
        wal_syncs = _read_durations(_WAL_SYNCS, values, labelled)
        backend_commits = _read_durations(_BACKEND_COMMITS, values, labelled)
    except ValueError, KeyError, IndexError:
        return None
    round_trips = {}
    for peer, count in labelled[f"{_ROUND_TRIPS}_count"].items():
        round_trips[peer] = RoundTrips(int(count), labelled[f"{_ROUND_TRIPS}_sum"].get(peer, 0))
    gauges = {name: values.get(metric) for name, metric in _GAUGES.items()}
    return Metrics(wal_syncs, backend_commits, round_trips, is_from_log=False, **gauges)


def _read_durations(name: str, values: Mapping[str, float], labelled: Mapping[str, Mapping[str, float]]) -> Durations:
    """Raises KeyError if the histogram is missing. Each of its buckets includes those before it."""
    counts = [0] * len(BOUNDS)
    counted = 0
    buckets = labelled[f"{name}_bucket"]
    for bound in sorted(buckets, key=float):
        counts[_find_bucket(float(bound))] += int(buckets[bound]) - counted
        counted = int(buckets[bound])
    return Durations(tuple(counts), values[f"{name}_sum"])


def _find_bucket(seconds: float) -> int:
    return next(index for index, bound in enumerate(BOUNDS) if seconds <= bound)
