"""Measure the room on a host, and detect a full disk: one without free blocks or without free inodes."""

from collections.abc import Iterable
from dataclasses import dataclass

from requorum.common.shell import sh, shell_script

MIN_FREE_BYTES = 1 << 20
"""A disk with less free space counts as full, because etcd would fill it at once."""
MIN_FREE_INODES = 32
"""Enough for a member's files, and for the directories that receive its old data."""
FULL_DISK_ERRORS = ("No space left on device", "no space left on device", "Disk quota exceeded", "disk quota exceeded")

MEASURE = shell_script("remote/probes/disk.sh")
"""Shell: `measure DIRECTORY` sets the bytes `total` and `free` of its disk, and the available `memory` (negative if unknown).

It sets `inodes` to two numbers: the total and the free ones.
It sets `missing` to the number of last directories of the path that do not exist, and measures their parent instead.
"""


@dataclass(frozen=True, slots=True)
class Room:
    """What is left on a file system. Sizes are in bytes."""

    free: int
    free_inodes: int | None = None
    """None if they are unknown, or if the file system allocates them on demand."""
    used: int | None = None
    """None if it is unknown."""
    reserved: int = 0
    """The part of `free` that a snapshot will take first."""

    @classmethod
    def from_counts(cls, free: int, inodes: int, free_inodes: int, used: int | None = None) -> Room:
        """Return the room that `statfs` reports. A file system that allocates inodes on demand has a total of 0."""
        return cls(free, free_inodes if inodes > 0 else None, used)

    def missing_bytes(self, needed: int) -> int:
        return max(0, needed + self.reserved - self.free)

    @property
    def is_out_of_inodes(self) -> bool:
        return self.free_inodes is not None and self.free_inodes < MIN_FREE_INODES

    def has_space_for(self, needed: int) -> bool:
        """Return whether new files of this total size can be written."""
        return not self.missing_bytes(needed) and not self.is_out_of_inodes

    @property
    def is_full(self) -> bool:
        return not self.has_space_for(MIN_FREE_BYTES)


def command(paths: Iterable[str]) -> str:
    """Return the command whose output `parse` reads. For a path that does not exist, it checks the nearest parent."""
    return sh(t"""for place in {paths:words}; do
  at=$place
  until [ -e "$at" ]; do at=$(dirname "$at"); done
  echo "$(stat -f -c '%a %S %c %d' "$at") $place"
done""")


def parse(output: str) -> list[str]:
    """Return the paths whose disk is full. Raises ValueError for malformed output."""
    full = []
    for line in output.splitlines():
        blocks, block_size, inodes, free_inodes, path = line.split(maxsplit=4)
        if Room.from_counts(int(blocks) * int(block_size), int(inodes), int(free_inodes)).is_full:
            full.append(path)
    return full
