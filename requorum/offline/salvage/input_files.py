"""Describe the files that are given to a salvage, and tell from their names which of them are etcd's.

Each file has a place, which is its path as if every archive were a directory. A place only groups and labels files.
"""

import re
from contextlib import ExitStack
from dataclasses import dataclass
from mmap import ACCESS_READ
from pathlib import Path

from requorum.common.parsing.utf8 import printable
from requorum.common.problems import Problem
from requorum.etcd.storage.wal.decode import Content, Padded
from requorum.etcd.storage.wal.log import NAME as WAL_NAME
from requorum.etcd.storage.wal.remains import REPAIRED
from requorum.offline.backups.snapshot_file import SnapshotError

EXPECTED = "Give a data directory, a database, a snapshot, a backup, or an archive of these."
_SNAP_NAME = re.compile(r"[0-9a-f]{16}(-[0-9a-f]{16}\.snap|\.snap\.db)")
"""A Raft snapshot, or a database that the leader has sent and etcd has not moved into place yet."""
MEMBER_PARTS = ("member", "snap", "wal")

_PACKED_SUFFIX = re.compile(r"(?<=[^.])(\.(gz|xz|bz2|zst|age))+$")
_DATA_NAME = re.compile(r"(^|\.)(db|wal)$|snapshot[^.]*$")
"""Names such as `db`, `etcd.db`, `0.wal` and `etcd-snapshot-1`."""


def refusal(code: str, summary: str, remedy: str = EXPECTED) -> SnapshotError:
    """Return the error for an input that cannot be used. File names in the summary are made printable."""
    return SnapshotError(Problem(code, "", printable(summary), remedy))


@dataclass(frozen=True)
class File:
    """A file that was given, or was found in something that was given."""

    place: Path
    path: Path
    """Where its content can be read."""
    given: Path
    """The path that the operator gave, which has led to it."""
    origin: Path
    """The user's file that it is, or that it was unpacked from."""
    is_backup: bool = False
    """It is the snapshot that the manifest of a backup lists."""

    @property
    def name(self) -> str:
        """The name that the file had before it was compressed or encrypted."""
        return _PACKED_SUFFIX.sub("", self.place.name)

    @property
    def is_segment(self) -> bool:
        """Whether it is named like a WAL segment, or like the copy that shows that etcd has repaired one."""
        return bool(WAL_NAME.fullmatch(self.name.removesuffix(REPAIRED)))

    @property
    def is_in_snap(self) -> bool:
        """Whether it is named like a member's database or one of its Raft snapshots."""
        if self.name != "db" and not _SNAP_NAME.fullmatch(self.name):
            return False
        # Only the name of a Raft snapshot is enough outside the `snap` directory.
        return self.place.parent.name == "snap" or self.name.endswith(".snap")

    @property
    def is_of_member(self) -> bool:
        """Whether it counts as etcd's by its name alone, however damaged its content is."""
        return self.is_segment or self.is_in_snap

    @property
    def is_database(self) -> bool:
        """Whether a file that the search has returned is a database to read, rather than another part of a member."""
        return self.name == "db" or not self.is_of_member

    @property
    def has_data_name(self) -> bool:
        """Whether its name suggests etcd's data, so that it must not be left out silently."""
        return self.is_of_member or bool(_DATA_NAME.search(self.name))


def map_segment(path: Path, cleanup: ExitStack) -> Content:
    """Return the content of a WAL segment, which is valid until `cleanup` is closed. Raises OSError."""
    if not path.stat().st_size:
        return b""
    with path.open("rb") as file:
        content = cleanup.enter_context(Padded(file.fileno(), 0, access=ACCESS_READ))
    content.zeros_from = len(content)
    return content
