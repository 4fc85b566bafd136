"""The inputs and the result of a rescue."""

from collections.abc import Callable
from dataclasses import dataclass, field
from pathlib import Path
from typing import Literal

from requorum.etcd.storage.backend import DbMember


@dataclass(frozen=True)
class Database:
    """A local bbolt file, damaged or intact. It must not change until the rescue has been written."""

    label: str
    path: Path
    is_backup: bool = False
    """It is not a member's own database, so it never decides which history is rescued."""


@dataclass(frozen=True, slots=True)
class UncertainKey:
    key: bytes
    revision: int
    """Its mod_revision in the result; 0 if the result lacks it."""
    reason: str


@dataclass(frozen=True)
class Rescue:
    """What can be rescued. Each key of the result is counted in one of `from_pages`, `from_wal` and `uncertain`."""

    revision: int
    highest_revision: int
    """The highest revision that the files allow clients to have seen."""
    last_index: int
    from_pages: int
    from_wal: int
    uncertain: int
    uncertain_keys: tuple[UncertainKey, ...] = field(repr=False)
    """In the order of the keys. It also has the keys that are known to be missing."""
    missing: tuple[tuple[int, int], ...]
    """The first and last revision of each range from which records may be missing."""
    members: tuple[DbMember, ...]
    leases: int
    users: int
    roles: int
    auth: Literal["on", "off", "unknown"]
    """If it is unknown, the result has authentication turned off, which the operator must decide to accept."""
    used: tuple[str, ...]
    """The labels of the databases of the rescued history, the main one first."""
    wal_label: str
    losses: tuple[str, ...]
    """What is or may be lost, in sentences."""
    notes: tuple[str, ...]
    """What was left out or repaired without loss, in sentences."""
    write: Callable[[Path], None] = field(repr=False, compare=False)
    """Writes the result as a snapshot with a checksum. The WAL must still be open. Raises OSError and DataError."""
    alarms: frozenset[str] = frozenset()
    """The kinds of alarm that were raised. The result has none."""

    @property
    def key_count(self) -> int:
        return self.from_pages + self.from_wal + self.uncertain

    @property
    def is_complete(self) -> bool:
        """Whether the result is verified to have everything up to `last_index`."""
        return not self.losses
