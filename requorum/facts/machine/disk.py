"""Measure the room on a host, and detect a full disk: one without free blocks or without free inodes."""

from __future__ import annotations

import shlex
from collections.abc import Iterable

MIN_FREE_BYTES = 1 << 20
"""A disk with less free space counts as full, because etcd would fill it at once."""
FULL_DISK_ERRORS = ("No space left on device", "no space left on device", "Disk quota exceeded", "disk quota exceeded")

MEASURE = r"""
measure() {  # The device and the mount point may contain spaces, so the columns are counted from the percentage.
  local at=$1 report sizes=' ([0-9]+) +[0-9]+ +(-?[0-9]+) +([0-9]+%|-) '
  missing=0
  while [ ! -d "$at" ]; do at=$(dirname "$at") missing=$((missing + 1)); done
  report=$(df -Pk "$at") && [[ $report =~ $sizes ]] || return 1
  total=$((BASH_REMATCH[1] * 1024)) free=$((BASH_REMATCH[2] * 1024))
  memory=$(($(awk '$1 == "MemAvailable:" {kib = $2} END {print kib == "" ? -1 : kib}' /proc/meminfo) * 1024))
}
"""
"""Shell: `measure DIRECTORY` sets the bytes `total` and `free` of its disk, and the available `memory` (negative if unknown).

It sets `missing` to the number of last directories of the path that do not exist, and measures their parent instead.
"""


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
    # A file system that allocates inodes on demand reports a total of 0.
    return free < MIN_FREE_BYTES or (inodes > 0 and free_inodes == 0)
