"""The phrases of etcd's messages that both the diagnosis and `requorum explain` look for.

A phrase is literal text, in which `%d` stands for a number. The diagnosis acts on these, so each must be specific.
Phrases that only `explain` needs are in `offline.logs.situations`.
"""

import re

DAMAGED_DATABASE = (
    "invalid page type",
    "invalid freelist page",
    "invalid database",
    "freepages: ",
    "page expected to be",
    "page %d already freed",
    "checksum error",
    "high water mark",
    "unexpected smaller revision",
)
DAMAGED_WAL = ("crc mismatch", "walpb: ", "state.commit %d is out of range")
DATABASE_BEHIND_SNAPSHOT = (
    "failed to find database snapshot",
    "recovering backend from snapshot",
    "recover v3 backend from snapshot",
)
LOST_ENTRIES = ("tocommit(%d) is out of range",)
DIVERGED = ("found data inconsistency with peers", "checkInitialHashKV failed")
REMOVED = ("has been permanently removed",)
BOOTSTRAPPED = ("has already been bootstrapped",)
NO_LEADER = ("no leader", "is starting a new election", "failed to publish local member", "publish error")
K3S_TEMPORARY = "Starting temporary etcd"  # k3s forces a copy of the data at each start, and that copy elects itself.
HAS_LEADER = ("elected leader", "changed leader")
READY = "ready to serve client requests"
NO_ACCESS = ("permission denied", "not permitted")
READ_ONLY = ("read-only file system",)
NO_MEMORY = ("allocate memory", "out of memory")
NO_FILES = ("too many open files",)
LOCKED = ("already locked",)
_WRONG_RELEASE = ("downgrade", '" is not supported')
"""From 3.6 on, etcd refuses the data of a newer release with `version "3.7.0" is not supported`."""
NOT_DAMAGE = (
    *NO_ACCESS,
    *READ_ONLY,
    *NO_FILES,
    *NO_MEMORY,
    *LOCKED,
    *_WRONG_RELEASE,
    "no space left",
    "quota exceeded",
)
"""An error with one of these is not blamed on the data, even if it is too vague for `explain` to name a cause."""
BAD_FLAGS = ("failed to verify flags", "error verifying flags", "flag provided but not defined")


def any_of(*phrases: str) -> str:
    """Return a regular expression, for Python or `grep -E`, that matches any of the phrases."""
    escaped = [re.sub(r"[][\\.^$*+?(){}|]", r"\\\g<0>", phrase) for phrase in phrases]
    return "|".join(escaped).replace("%d", "[0-9]+")
