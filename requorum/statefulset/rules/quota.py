"""Compare a database with its quota. An unknown quota is not etcd's default."""

from __future__ import annotations

from requorum.diagnosis.preflight.capacity import has_room
from requorum.statefulset.facts.settings import Settings


def find_quota(settings: Settings) -> int | None:
    """Return a member's quota; None if it is unknown."""
    return settings.quota if settings.is_known("quota-backend-bytes") else None


def is_full(size: int, settings: Settings, *, had_alarm: bool = False) -> bool:
    """Return whether a database leaves too little room for writes. With an unknown quota, only NOSPACE shows that."""
    quota = find_quota(settings)
    if quota is None:
        return had_alarm
    return not has_room(size, quota)
