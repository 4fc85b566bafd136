"""Find the databases, compressed files and archives in a directory on a host. Any of them may be a snapshot."""

from __future__ import annotations

import shlex
from dataclasses import dataclass

from requorum.etcd.snapshot import UPLOAD_PREFIX

DATABASE = "bbolt"
_FORMATS = (
    (DATABASE, 16, bytes.fromhex("edda0ced")),
    ("zip", 0, b"PK\x03\x04"),
    ("gzip", 0, b"\x1f\x8b"),
    ("xz", 0, b"\xfd7zXZ\0"),
    ("bzip2", 0, b"BZh"),
    ("zstd", 0, bytes.fromhex("28b52ffd")),
    ("zstd", 0, bytes.fromhex("502a4d18")),  # pzstd begins with a skippable frame
    ("tar", 257, b"ustar"),
)
"""Each format, with the offset and the value of its magic number."""
MAGIC_BYTES = max(at + len(magic) for _, at, magic in _FORMATS)
CHECKSUM_BYTES, BLOCK = 32, 512
"""A database is a whole number of blocks. `snapshot save` appends a checksum."""
NEWEST = 200
"""How many of the most recently modified files are opened."""
IGNORED = (
    "*.part", "etcd-scratch-*", "requorum-backup.*", f"{UPLOAD_PREFIX}*",
    "*.crt", "*.key", "*.pem", "*.wal", "*.conf", "*.yaml", "*.json", "*-config.tar.gz",
)  # fmt: skip
"""What is incomplete or only a working copy, and the many other files of a backup."""
_SECONDS = 10


@dataclass(frozen=True, slots=True)
class SnapshotFile:
    """A file that begins like a database or an archive. Nothing else in it has been read."""

    path: str
    size: int
    age: float
    """The seconds since it was modified, by the clock of its machine."""
    is_packed: bool


def format_of(head: bytes) -> str:
    """Return the format of a file that begins with these bytes; empty if it cannot contain a snapshot."""
    return next((name for name, at, magic in _FORMATS if head.startswith(magic, at)), "")


def command(directory: str, depth: int) -> str:
    """Return the command whose output `parse` reads. Snapshots are recognized by content, since their names vary."""
    ignored = " -o ".join(f"-name {shlex.quote(name)}" for name in IGNORED)
    tests = "\n    el".join(
        f'if [ "${{head:{2 * at}:{2 * len(magic)}}}" = {magic.hex()} ]; then format={name}'
        for name, at, magic in _FORMATS
    )
    return f"""#: search for snapshots
now=$(date +%s)
timeout {_SECONDS} find -H {shlex.quote(directory)} -mindepth 1 -maxdepth {depth} \\( {ignored} -o -name $'*\\n*' \\) -prune -o \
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
