"""Fetch the newest WAL segments from a host, without their trailing zeros.

etcd preallocates 64 MB for each segment, and most of that is often zeros.
"""

from __future__ import annotations

import re
import shlex

NAME = re.compile(r"[0-9a-f-]+[.]wal")

FIRST = 64 * 1024
"""The number of bytes of a segment that are always sent. It is doubled until only zeros remain."""


def command(wal_dir: str, newest: int) -> str:
    """Return the command that sends the newest segments, gzipped, each after a header line that `parse_line` reads."""
    return f"""set -o pipefail
cd {shlex.quote(wal_dir)} || exit 1
for segment in $(ls | grep '^[0-9a-f-]*[.]wal$' | sort | tail -n {newest}); do
  size=$(stat -c %s "$segment") || exit 1
  kept={FIRST}
  while [ "$kept" -lt "$size" ]; do
    # 0: only zeros remain; 1: other bytes remain; 2: a read error, which must not count as zeros.
    cmp -s -n $((size - kept)) -i "$kept:0" "$segment" /dev/zero && break
    [ $? -eq 1 ] || exit 1
    kept=$((kept * 2))
  done
  [ "$kept" -lt "$size" ] || kept=$size
  echo "$segment $size $kept" && head -c "$kept" "$segment" || exit 1
done | gzip -1"""


LINE = 200
"""The maximum length of a header line."""


def parse_line(line: bytes) -> tuple[str, int, int]:
    """Return the segment's name, its size and the number of bytes that follow. Raises ValueError for a malformed header."""
    fields = line.decode(errors="replace").split()
    if len(fields) != 3 or not NAME.fullmatch(fields[0]) or not fields[1].isdecimal() or not fields[2].isdecimal():
        raise ValueError(f"expected name, size and number of bytes of a segment, found {line!r}")
    name, size, kept = fields[0], int(fields[1]), int(fields[2])
    if kept > size:
        raise ValueError(f"expected at most the {size} bytes of {name}, found {kept}")
    return name, size, kept
