"""Find the snapshots and copied databases in a host's backup directory."""

from __future__ import annotations

import shlex
from dataclasses import dataclass

from requorum.etcd.snapshot import UPLOAD_PREFIX

MAGIC, MAGIC_OFFSET = bytes.fromhex("edda0ced"), 16
"""What every bbolt file has in its first page."""
CHECKSUM_BYTES, BLOCK = 32, 512
"""A database is a whole number of blocks. `snapshot save` appends a checksum."""
_SECONDS = 10
_NEWEST = 200
"""How many files of a plausible size are opened."""
_TEMPORARY = ("*.part", "etcd-scratch-*", "requorum-backup.*", f"{UPLOAD_PREFIX}*")
"""What is incomplete, or only the working copy of another file. The time of such a file is not that of its data."""


@dataclass(frozen=True, slots=True)
class SnapshotFile:
    """A file that begins like an etcd database. Nothing else in it has been read."""

    path: str
    size: int
    age: float
    """The seconds since it was modified, by the host's clock."""


def command(directory: str) -> str:
    """Return the command whose output `parse` reads. Snapshots are recognized by content, since their names vary."""
    temporary = " -o ".join(f"-name {shlex.quote(name)}" for name in _TEMPORARY)
    return f"""#: search for snapshots
now=$(date +%s)
timeout {_SECONDS} find -H {shlex.quote(directory)} -mindepth 1 -maxdepth 5 \\( {temporary} -o -name $'*\\n*' \\) -prune -o \
  -type f -size +15k -printf '%T@ %s %p\\n' 2>/dev/null |
  awk '$2 % {BLOCK} == 0 || $2 % {BLOCK} == {CHECKSUM_BYTES}' | sort -rn | head -n {_NEWEST} |
  while read -r time size path; do
    magic=$(od -An -tx1 -j{MAGIC_OFFSET} -N{len(MAGIC)} -- "$path" 2>/dev/null)
    [ "${{magic// /}}" != {MAGIC.hex()} ] || echo "$((now - ${{time%.*}})) $size $path"
  done"""


def parse(output: str) -> list[SnapshotFile]:
    """Parse the output of `command`. Raises ValueError if it is malformed."""
    rows = (line.split(" ", 2) for line in output.split("\n") if line)
    return [SnapshotFile(path, int(size), float(age)) for age, size, path in rows]
