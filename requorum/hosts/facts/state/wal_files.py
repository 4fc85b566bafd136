"""Send the newest WAL segments of a host, except for their trailing zeros and what the control node already has.

etcd preallocates 64 MB for each segment, and most of that is often zeros.
"""

import re
from collections.abc import Iterable
from itertools import chain
from typing import NamedTuple

from requorum.common.shell import assign, call, sh, shell_script
from requorum.etcd.storage.bootstrap import EVERY
from requorum.remote.transfer import SEND

NAME = re.compile(r"[0-9a-f-]+[.]wal")

FIRST, LONGEST = 64 << 10, 4 << 20
"""The first and the longest step of the search for the trailing zeros, in bytes."""

SETTLED_SECONDS = 2
"""How old a file's ctime must be to identify its content. A write in the same tick of the clock would not change it."""
NO_STAMP = "-"

SHA256 = """
sha256_of() {  # LENGTH FILE: print the SHA-256 of the first bytes. openssl is several times faster than sha256sum.
  local sum
  sum=$(head -c "$1" "$2" | openssl dgst -sha256 -r 2>/dev/null) || sum=$(head -c "$1" "$2" | sha256sum) || return 1
  echo "${sum:0:64}"
}
"""


class Known(NamedTuple):
    """What the control node has of a segment. wal_files.sh gets the fields in this order."""

    name: str
    stamp: str
    """The file's device, inode, size and times when it was read, or `NO_STAMP`."""
    used: int
    """Only zeros followed this offset."""
    length: int
    """The number of leading bytes that etcd would not write again."""
    sha256: str
    """The checksum of those."""


class Header(NamedTuple):
    """The line before a segment's bytes. Those from `same` up to `used` follow it."""

    name: str
    size: int
    same: int
    """The number of leading bytes that are as the control node has them."""
    used: int
    stamp: str


def command(wal_dir: str, newest: int, known: Iterable[Known] = (), abridge_up_to: int = 0) -> str:
    """Return the command that sends the newest segments through `send`, each after a line that `parse_line` reads.

    If the host has Perl, writes up to the index `abridge_up_to` are left out, as abridged_wal.py describes.
    """
    known_fields = chain.from_iterable(known)
    abridging = ""
    if abridge_up_to:
        program = shell_script("hosts/facts/state/abridge_wal.pl")
        abridging = assign(abridge_program=program, abridge_up_to=abridge_up_to, sample_interval=EVERY)
    return (
        "set -o pipefail\n"
        + SEND
        + SHA256
        + shell_script("hosts/facts/state/wal_files.sh")
        + assign(settled_seconds=SETTLED_SECONDS, no_stamp=NO_STAMP, first_step=FIRST, longest_step=LONGEST)
        + abridging
        + f"{call('cd', wal_dir)} || exit 1\n"
        + f"{call('print_wal_segments', newest, *map(str, known_fields))} | send"
    )


def list_command(wal_dir: str, others: Iterable[str]) -> str:
    """Return a command that prints the modification time and path of each segment in a WAL, and below other directories."""
    wanted = r"\( -name '*.wal' -o -name '*.wal.broken' \) -xtype f -printf '%T@ %p\n'"
    ignored = r"\( -name '*.part' -o -name '*.tmp' -o -name 'etcd-scratch-*' -o -name $'*\n*' \) -prune"
    return sh(t"""#: list the WAL segments
[ ! -d {wal_dir} ] || find -H {wal_dir} -maxdepth 1 {wanted:raw} || exit 1
timeout 10 find -H {others:words} -mindepth 1 -maxdepth 6 {ignored:raw} -o {wanted:raw} 2>/dev/null || true""")


LINE = 300
"""The maximum length of a header line."""

_HEADER = re.compile(rf"({NAME.pattern}) (\d+) (\d+) (\d+) ([0-9:_.+-]+)\n")


def parse_line(line: bytes) -> Header:
    """Decode a header line. Raises ValueError if it is malformed."""
    match = _HEADER.fullmatch(line.decode(errors="replace"))
    if not match:
        raise ValueError(f"expected the name, size and range of bytes of a segment, found {line[:80]!r}")
    header = Header(match[1], int(match[2]), int(match[3]), int(match[4]), match[5])
    if not header.same <= header.used <= header.size:
        raise ValueError(f"expected at most the {header.size} bytes of {header.name}, found {header.used}")
    return header
