"""Compare the `loss` of a summary.json with the writes that the kept data lacks."""

import math
import time
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from datetime import datetime
from typing import Any

StatedLoss = dict[str, Any]

MISSING = "missing_keys"
CHANGED = "changed_keys"
DELETED = "deleted_keys"
TOLERANCE_SECONDS = 3
"""How far outside the stated period a lost write may have been acknowledged."""


@dataclass(frozen=True, slots=True)
class AbsentWrite:
    """A write whose effect the kept data lacks. It is lost if it was acknowledged."""

    key: str
    counted_as: str | None
    """MISSING, CHANGED or DELETED. None for a write that no count includes, such as one through the v2 API."""
    acknowledged_at: float | None
    """A monotonic time. None if the write has failed, in which case discarded data may still have it."""


def judge_loss(
    stated: StatedLoss | None,
    absent: Sequence[AbsentWrite],
    lost_accounts: Sequence[str] = (),
    *,
    knows_all_writes: bool = False,
) -> list[str]:
    """Return what is untrue in a stated loss.

    Args:
        stated: the field `loss` of summary.json.
        absent: the writes that the kept data lacks, with at most one for each key.
        lost_accounts: the users, roles and leases whose changes are lost, such as `user shop`.
        knows_all_writes: no other client has written, so a count can also be too high.
    """
    lost = [write for write in absent if write.acknowledged_at is not None]
    if stated is None or stated["extent"] == "none":
        if lost or lost_accounts:
            return [f"the account states no loss, but this is lost: {', '.join([f'{len(lost)} keys', *lost_accounts])}"]
        return []
    faults = list(_judge_period(stated, lost))
    counts = stated["counts"]
    if counts and not counts["is_lower_bound"]:
        faults += _find_low_counts(counts, lost, lost_accounts)
    if counts and knows_all_writes:
        faults += _find_high_counts(counts, absent)
    return faults


def is_admitted(stated: StatedLoss | None, acknowledged_at: float) -> bool:
    """Return whether a run has said that a write of that time can be missing, with or without a period."""
    if stated is None or stated["extent"] == "none":
        return False
    if stated.get("period"):  # Earlier releases lack this field.
        return _is_within(stated["period"], acknowledged_at)
    return bool(stated["extent"] == "unknown")


def describe_loss(stated: StatedLoss | None, absent: Sequence[AbsentWrite]) -> str:
    """Return what is lost and what is stated, for a test's output."""
    lost = [write for write in absent if write.acknowledged_at is not None]
    if not lost:
        return f"no write is lost, and the account states {stated}."
    kinds = ", ".join(f"{_count(lost, name)} {name}" for name in (MISSING, CHANGED, DELETED))
    return f"{len(lost)} writes are lost ({kinds}), {_describe_times(lost)}, and the account states {stated}."


def to_monotonic(moment: str) -> float:
    """Convert a time of the journal. The lab's hosts share this machine's clock."""
    return datetime.fromisoformat(moment.replace("Z", "+00:00")).timestamp() - time.time() + time.monotonic()


def _judge_period(stated: StatedLoss, lost: Sequence[AbsentWrite]) -> Iterator[str]:
    period = stated.get("period")
    if not period:
        return
    outside = []
    for write in lost:
        if write.acknowledged_at is not None and not _is_within(period, write.acknowledged_at):
            outside.append(write)
    if outside:
        yield f"{len(outside)} lost writes are outside the stated period: {_describe_times(outside)}, but it is {period}"


def _is_within(period: dict[str, Any], moment: float) -> bool:
    since = to_monotonic(period["since"])
    until = to_monotonic(period["until"]) if period["until"] else math.inf
    return since - TOLERANCE_SECONDS <= moment <= until + TOLERANCE_SECONDS


def _find_low_counts(counts: dict[str, int], lost: Sequence[AbsentWrite], accounts: Sequence[str]) -> Iterator[str]:
    real_counts = {name: _count(lost, name) for name in (MISSING, CHANGED, DELETED)}
    real_counts["users"] = sum(name.startswith("user ") for name in accounts)
    real_counts["roles"] = sum(name.startswith("role ") for name in accounts)
    for name, real in real_counts.items():
        if counts[name] < real:
            yield f"the account gives {counts[name]} for {name}, but {real} are lost"


def _find_high_counts(counts: dict[str, int], absent: Sequence[AbsentWrite]) -> Iterator[str]:
    for name in (MISSING, CHANGED, DELETED):
        possible = _count(absent, name)
        if counts[name] > possible:
            yield f"the account gives {counts[name]} for {name}, but at most {possible} are lost"


def _count(writes: Sequence[AbsentWrite], name: str) -> int:
    return sum(write.counted_as == name for write in writes)


def _describe_times(writes: Sequence[AbsentWrite]) -> str:
    offset = time.time() - time.monotonic()
    moments = [write.acknowledged_at + offset for write in writes if write.acknowledged_at is not None]
    first = time.strftime("%H:%M:%S", time.gmtime(min(moments)))
    last = time.strftime("%H:%M:%S", time.gmtime(max(moments)))
    return f"acknowledged from {first} to {last} UTC"
