"""Read parts of a database file on a host, without transferring the rest."""

import base64
import re
from collections.abc import Generator
from contextlib import suppress
from dataclasses import dataclass
from typing import Protocol

from requorum.common.shell import call, sh, shell_script
from requorum.etcd.storage.backend import Db, DbMember, Value, find_buckets, read_db, read_member, serve
from requorum.etcd.storage.bolt_pages import newest_meta
from requorum.etcd.storage.bolt_reader import Range, scan
from requorum.etcd.storage.errors import ConcurrentWriteError, DataError
from requorum.remote import RemoteError, Result
from requorum.remote.errors import has_disk_error

_ATTEMPTS = 5
_BUSY_SECONDS = 10
_GUESSED_BYTES = 1 << 20
_ANY_FILE = ""
_FILE_ERROR = re.compile(r"No such file|(Is|Not) a directory|Permission denied|Too many levels")
"""What the kernel says of a path that is no readable file."""
_SIZE = re.compile(r"^size=(\d+)$", re.MULTILINE)
_last_read: dict[tuple[str, str, str], list[Range]] = {}
"""The ranges of the latest read, by host, reader and path.

A recovery reads the same ones again before each risky step. The copies of a database have the same layout too.
"""


class FileHost(Protocol):
    """Runs scripts where a member's files are, as `Remote` does."""

    @property
    def name(self) -> str: ...

    def run(self, script: str, *, seconds: float, clients_data: bool) -> Result: ...


def read_busy_database(remote: FileHost, snap: str, name: str = "db") -> Db:
    """Summarize a database that etcd may be writing to. Raises ConcurrentWriteError if that spoils every attempt."""
    for _ in range(_ATTEMPTS - 1):
        with suppress(ConcurrentWriteError):
            return read_database(remote, snap, read_db(), name)
    return read_database(remote, snap, read_db(), name)


def read_stored_members(remote: FileHost, snap: str) -> tuple[DbMember, ...]:
    """Read the member list of a database, even if etcd commits more often than once in a round trip.

    Only the list of buckets moves with every commit, so the host copies that at once. The members' own pages stay in
    place until a member changes. Raises as `read_database` does.
    """
    path = f"{snap}/db"
    copy = call("print_bucket_list", path, _BUSY_SECONDS)
    script = (
        f"#: read the database's list of buckets\nset -o pipefail\n{shell_script('remote/probes/bucket_list.sh')}{copy}"
    )
    result = remote.run(script, seconds=60, clients_data=True)
    if result.stdout.strip() == "busy":
        raise ConcurrentWriteError(f"etcd wrote to its database during every read for {_BUSY_SECONDS} s")
    offsets = re.findall(r"(?m)^(\d+) ", result.stdout)
    blocks = _decode_blocks(re.sub(r"(?m)^\d+ ", "", result.stdout))
    if result.exit != 0 or not blocks or len(blocks) != len(offsets):
        failure = result.stderr.strip() or f"other output, and exit status {result.exit}"
        raise RemoteError(remote.name, expected=f"parts of {path}", found=failure, advice="Rerun.")

    image = _RemoteImage(remote, path, dict(zip(map(int, offsets), blocks, strict=True)))
    meta = newest_meta(blocks[0])
    members = find_buckets(image, meta).get(b"members")
    if members is None:
        return ()
    return tuple(read_member(key, value) for _, key, value in scan(image, meta, members))


@dataclass(frozen=True)
class _RemoteImage:
    """A file on a host, of which some blocks are at hand."""

    remote: FileHost
    path: str
    blocks: dict[int, bytes]
    """By their offsets."""

    def __getitem__(self, part: slice, /) -> bytes:
        size = part.stop - part.start
        block = self.blocks.get(part.start, b"")
        if len(block) < size:
            [block] = _fetch(self.remote, self.path, [(part.start, size)])
        return block[:size]


def read_database(
    remote: FileHost, snap: str, reader: Generator[list[Range], list[bytes], Value], name: str = "db"
) -> Value:
    """Run `reader` on the database in a host's `snap` directory, transferring only the blocks it asks for.

    The first round trip repeats the whole latest read, in its order. Its blocks are used for as long as the reader asks for
    the same ranges, so the reader still detects a concurrent write. No content is kept between reads.

    Raises DataError if the database cannot be read, and RemoteError if the host gives no usable answer.
    """
    path = f"{snap}/{name}"
    kind = getattr(reader, "__name__", "")
    guessed = _last_read.pop((remote.name, kind, path), None) or _last_read.get((remote.name, kind, _ANY_FILE), [])
    asked: list[Range] = []
    ahead: list[bytes] = []

    def read(wanted: list[Range]) -> list[bytes]:
        asked.extend(wanted)
        if asked != guessed[: len(asked)]:
            return _fetch(remote, path, wanted)
        if not ahead:
            ahead.extend(_fetch(remote, path, guessed))
        return ahead[len(asked) - len(wanted) : len(asked)]

    value = serve(reader, read)
    if sum(size for _, size in asked) <= _GUESSED_BYTES:
        _last_read[remote.name, kind, path] = asked
        _last_read[remote.name, kind, _ANY_FILE] = asked
    return value


def _fetch(remote: FileHost, path: str, wanted: list[Range]) -> list[bytes]:
    """Return these ranges of a file. A block is short only where the file ends."""
    # Without `fullblock`, the dd of uutils drops the rest of a block that a pipe does not take at once.
    flags = "iflag=skip_bytes,count_bytes,fullblock bs=64K status=none"
    lines = [sh(t"dd if={path} skip={at} count={size} {flags:raw} | base64 -w0; echo") for at, size in wanted]
    script = "\n".join(["set -e -o pipefail", *lines, sh(t"stat -L -c size=%s {path} >&2 || true")])
    result = remote.run(script, seconds=60, clients_data=True)
    errors = _SIZE.sub("", result.stderr).strip()
    if result.exit == 1 and (_FILE_ERROR.search(errors) or has_disk_error(errors)):
        raise DataError(f"{path} cannot be read: {errors}")

    # Any other failure, such as a killed program or an unknown option, is no evidence against the database.
    blocks = _decode_blocks(result.stdout) if result.exit == 0 else []
    if len(blocks) != len(wanted):
        failure = errors or f"other output, and exit status {result.exit}"
        raise RemoteError(remote.name, expected=f"parts of {path}", found=failure, advice="Rerun.")
    file_size = _SIZE.search(result.stderr)
    for (at, size), block in zip(wanted, blocks, strict=True):
        if file_size and len(block) < min(size, int(file_size[1]) - at):
            expected = f"{size} bytes at offset {at} of {path}, which has {file_size[1]}"
            raise RemoteError(remote.name, expected=expected, found=f"{len(block)} from `dd`", advice="Rerun.")
    return blocks


def _decode_blocks(output: str) -> list[bytes]:
    """Return the block on each line; none if a line is not in base64."""
    try:
        return [base64.b64decode(line, validate=True) for line in output.splitlines()]
    except ValueError:
        return []
