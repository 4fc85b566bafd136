"""Find the databases, compressed files and archives in a directory on a host. Any of them may be a snapshot."""

from __future__ import annotations

import posixpath
import re
import shlex
from dataclasses import dataclass

from requorum.backups.file_types import DATABASE, FORMATS, MAGIC_BYTES
from requorum.etcd.snapshot import UPLOAD_PREFIX

NEWEST = 200
"""How many of the most recently modified files are opened."""
IGNORED = (
    "*.part", "etcd-scratch-*", "requorum-backup.*", f"{UPLOAD_PREFIX}*",
    "*.crt", "*.key", "*.pem", "*.wal", "*.conf", "*.yaml", "*.json", "*-config.tar.gz",
)  # fmt: skip
"""What is incomplete or only a working copy, and the many other files of a backup."""
_SECONDS = 10
_PACKED = re.compile(r"(\.(gz|xz|bz2|zstd?|zip|tar|tgz))+$")
_SNAPSHOT_NAME = re.compile(r"((^|\.)db|\.snap|snapshot[^.]*)([-._]\d[-\d:._TZ]*)?$")


@dataclass(frozen=True, slots=True)
class SnapshotFile:
    """A file that begins like a database or an archive. Nothing else in it has been read."""

    path: str
    size: int
    age: float
    """The seconds since it was modified, by the clock of its machine."""
    is_packed: bool


def is_named_like_snapshot(path: str, known: str) -> bool:
    """Return whether a file has a usual name for a snapshot, or differs from a known snapshot's only in its numbers."""
    name, other = (_PACKED.sub("", posixpath.basename(one)) for one in (path, known))
    return bool(_SNAPSHOT_NAME.search(name)) or re.sub(r"\d+", "0", name) == re.sub(r"\d+", "0", other)


def _find(directory: str, depth: int) -> str:
    ignored = " -o ".join(f"-name {shlex.quote(name)}" for name in IGNORED)
    return (
        f"timeout {_SECONDS} find -H {shlex.quote(directory)} -mindepth 1 -maxdepth {depth} "
        f"\\( {ignored} -o -name $'*\\n*' \\) -prune -o"
    )


def list_command(directory: str, depth: int) -> str:
    """Return a command that prints each file's path, after `r` if it is readable and `-` if not."""
    return _find(directory, depth) + r" -type f \( -readable -printf 'r%p\n' -o -printf '-%p\n' \)"


def command(directory: str, depth: int) -> str:
    """Return the command whose output `parse` reads. Snapshots are recognized by content, since their names vary."""
    tests = "\n    el".join(
        f'if [ "${{head:{2 * at}:{2 * len(magic)}}}" = {magic.hex()} ]; then format={name}'
        for name, at, magic in FORMATS
    )
    return f"""#: search for snapshots
now=$(date +%s)
{_find(directory, depth)} \
  -type f -printf '%T@ %s %p\\n' 2>/dev/null | sort -rn | head -n {NEWEST} |
  while read -r time size path; do
    head=$(od -An -v -tx1 -w{MAGIC_BYTES} -N{MAGIC_BYTES} -- "$path" 2>/dev/null); head=${{head// /}}
    {tests}
    else continue; fi
    echo "$((now - ${{time%.*}})) $size $format $path"
  done"""


def parse(output: str) -> list[SnapshotFile]:
    """Parse the output of `command`. Raises ValueError if it is malformed."""
    rows = (line.split(" ", 3) for line in output.split("\n") if line)
    return [SnapshotFile(path, int(size), float(age), found != DATABASE) for age, size, found, path in rows]
