"""etcd's alarms, and how much data a quota can hold without raising one."""

import re

NOSPACE, CORRUPT = "NOSPACE", "CORRUPT"
_ROOM = 256 << 20
"""With less room than this, or than a quarter of a small quota, the alarm would soon be raised again."""
_LARGEST_REQUEST = 3 << 19
"""The default of `max-request-bytes`."""
_SMALLEST_SUGGESTION = 64 << 20
_LARGEST_RECOMMENDED = 8 << 30
"""etcd accepts a larger quota, but logs a warning."""
WARNING_SHARE = 0.8
"""A database with this share of its quota is nearly full."""


def find_full_members(errors: tuple[str, ...]) -> set[int]:
    """Return the IDs of the members that have raised NOSPACE, given the errors in any member's status."""
    member_ids = re.findall(rf"memberID: *(\d+) +alarm: *{NOSPACE}", " ".join(errors))
    return set(map(int, member_ids))


def describe_alarms(errors: tuple[str, ...]) -> str:
    """Return a member's state for the members table, given the errors in its status; empty if they have no alarm."""
    raised = [kind for kind in (CORRUPT, NOSPACE) if any(kind in error for error in errors)]
    return f"refuses writes ({', '.join(raised)})" if raised else ""


def has_room(size: int, quota: int) -> bool:
    """Return whether a database of this size leaves enough of its quota for new writes."""
    return size <= quota - min(_ROOM, quota // 4)


def can_keep_history(size: int, quota: int) -> bool:
    """Return whether NOSPACE only has to be disarmed. Under a tiny quota, one large write raises it well below that."""
    return has_room(size + _LARGEST_REQUEST, quota)


def suggest_quota(size: int) -> int:
    """Return the next power of two that leaves room for half as much data again, or etcd's limit if that is enough."""
    quota = max(_SMALLEST_SUGGESTION, 1 << (size * 3 // 2).bit_length())
    if size < WARNING_SHARE * _LARGEST_RECOMMENDED:
        return min(quota, _LARGEST_RECOMMENDED)
    return quota


def warn_of_quota(quota: int) -> str:
    """Return the warning that goes with the advice to set this quota; empty if it needs none."""
    if quota <= _LARGEST_RECOMMENDED:
        return ""
    return "That quota is above the 8 GiB that etcd recommends. Check that each member has as much memory."
