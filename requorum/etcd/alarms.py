"""etcd's alarms, and how much data a quota can hold without raising one."""

from __future__ import annotations

NOSPACE, CORRUPT = "NOSPACE", "CORRUPT"
_ROOM = 256 << 20
"""With less room than this, or than a quarter of a small quota, the alarm would soon be raised again."""
_LARGEST_REQUEST = 3 << 19
"""The default of `max-request-bytes`."""
_SMALLEST_SUGGESTION = 64 << 20


def has_room(size: int, quota: int) -> bool:
    """Return whether a database of this size leaves enough of its quota for new writes."""
    return size <= quota - min(_ROOM, quota // 4)


def can_keep_history(size: int, quota: int) -> bool:
    """Return whether NOSPACE only has to be disarmed. Under a tiny quota, one large write raises it well below that."""
    return has_room(size + _LARGEST_REQUEST, quota)


def suggest_quota(size: int) -> int:
    """Return the next power of two that leaves room for half as much data again."""
    return max(_SMALLEST_SUGGESTION, 1 << (size * 3 // 2).bit_length())
