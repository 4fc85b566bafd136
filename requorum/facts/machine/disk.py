"""Detect a full disk: one without free blocks or without free inodes."""

from __future__ import annotations

import shlex
from collections.abc import Iterable

MIN_FREE_BYTES = 1 << 20
"""A disk with less free space counts as full, because etcd would fill it at once."""
FULL_DISK_ERRORS = ("No space left on device", "no space left on device", "Disk quota exceeded", "disk quota exceeded")
"""The error messages with which commands and etcd report a full disk."""


def command(paths: Iterable[str]) -> str:
    """Return the command whose output `parse` reads. For a path that does not exist, it checks the nearest parent."""
    return f"""for place in {shlex.join(paths)}; do
  at=$place
  until [ -e "$at" ]; do at=$(dirname "$at"); done
  echo "$(stat -f -c '%a %S %c %d' "$at") $place"
done"""


def parse(output: str) -> list[str]:
    """Return the paths whose disk is full. Raises ValueError for malformed output."""
    rows = (line.split(maxsplit=4) for line in output.splitlines())
    return [path for blocks, size, total, free, path in rows if is_full(int(blocks) * int(size), int(total), int(free))]


def is_full(free: int, inodes: int, free_inodes: int) -> bool:
    """Return whether a disk is full, given its free bytes and its total and free inodes."""
    # A file system that allocates inodes on demand reports a total of 0.
    return free < MIN_FREE_BYTES or (inodes > 0 and free_inodes == 0)
