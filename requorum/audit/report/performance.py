"""Prepare the measured speed and size of the members for the page, and for summary.json."""

import dataclasses
from dataclasses import dataclass

from requorum.audit.journal.records import MemberMeasured, PerformanceMeasured
from requorum.common.text import plural
from requorum.common.times import duration

_TONES = ("good",) * 5 + ("warn",) * 5 + ("bad",) * 5
"""For each bucket. etcd's goal ends within the fifth, and its alert begins with the eleventh."""
_LOWEST_BAR = 6
"""In percent. The few slowest syncs matter most, so they must stay visible."""
TICKS = ((1, "1 ms"), (5, "16 ms"), (10, "512 ms"), (14, "8 s"))
"""The labels of the axis, each after this many buckets."""


@dataclass(frozen=True, slots=True)
class Bar:
    height: int
    """In percent of the member's highest bar."""
    tone: str
    title: str


def _upper_bound(bucket: int) -> float:
    return float(2**bucket) / 1000


def draw_bars(member: MemberMeasured) -> list[Bar]:
    """Return a bar for each bucket of a member's WAL syncs; none if it has made no sync."""
    if not any(member.syncs):
        return []
    bars = []
    for bucket, (count, tone) in enumerate(zip(member.syncs, _TONES, strict=False)):
        height = max(_LOWEST_BAR, round(100 * count / max(member.syncs))) if count else 0
        limit = f"up to {duration(_upper_bound(bucket))}"
        if bucket == len(_TONES) - 1:
            limit = f"over {duration(_upper_bound(bucket - 1))}"
        bars.append(Bar(height, tone, f"{plural(count, 'sync')} of {limit}"))
    return bars


def sync_seconds(member: MemberMeasured) -> float | None:
    """Return the end of the bucket that has the 99th percentile. For the last, which has no end, it is its start."""
    total = sum(member.syncs)
    counted = 0
    for bucket, count in enumerate(member.syncs):
        counted += count
        if total and counted >= 0.99 * total:
            return _upper_bound(min(bucket, len(_TONES) - 2))
    return None


def describe_performance(measured: PerformanceMeasured) -> dict[str, object]:
    members = []
    for member in measured.members:
        members.append(
            {
                "host": member.host,
                "commit_seconds": member.commit_seconds,
                "sync_count": sum(member.syncs) if member.syncs else None,
                "sync_p99_seconds": sync_seconds(member),
                "sync_period_seconds": member.period_seconds,
                "round_trip_seconds": member.round_trip_seconds,
                "database_bytes": member.database_bytes,
                "bytes_in_use": member.bytes_in_use,
                "quota_bytes": member.quota_bytes,
            }
        )
    return {"members": members, "findings": [dataclasses.asdict(finding) for finding in measured.findings]}
