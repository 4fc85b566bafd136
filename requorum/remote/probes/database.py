"""Read parts of a database file on a host, without transferring the rest."""

from __future__ import annotations

import base64
import shlex
from collections.abc import Generator
from typing import Protocol

from requorum.etcd.storage.backend import Value, serve
from requorum.etcd.storage.bolt_reader import Range
from requorum.etcd.storage.errors import DataError
from requorum.remote import RemoteError, Result

_GUESSED_BYTES = 1 << 20
_ANY_FILE = ""
_DD_FAILED = 1
"""The exit status of dd if the file is missing or its disk reports an error."""
_last_read: dict[tuple[str, str, str], list[Range]] = {}
"""The ranges of the latest read, by host, reader and path.

A recovery reads the same ones again before each risky step. The copies of a database have the same layout too.
"""


class FileHost(Protocol):
    """Runs scripts where a member's files are, as `Remote` does."""

    @property
    def name(self) -> str: ...

    def run(self, script: str, *, seconds: float, clients_data: bool) -> Result: ...


def read_database(
    remote: FileHost, snap: str, reader: Generator[list[Range], list[bytes], Value], name: str = "db"
) -> Value:
    """Run `reader` on the database in a host's `snap` directory, transferring only the blocks it asks for.

    The first round trip repeats the whole latest read, in its order. Its blocks are used for as long as the reader asks for
    the same ranges, so the reader still detects a concurrent write. No content is kept between reads.

    Raises DataError if the database cannot be read, and RemoteError if the host gives no usable answer.
    """
    path = f"{snap}/{name}"
    flags = "iflag=skip_bytes,count_bytes bs=64K status=none"
    kind = getattr(reader, "__name__", "")
    guessed = _last_read.pop((remote.name, kind, path), None) or _last_read.get((remote.name, kind, _ANY_FILE), [])
    asked: list[Range] = []
    ahead: list[bytes] = []

    def fetch(wanted: list[Range]) -> list[bytes]:
        lines = [f"dd if={shlex.quote(path)} skip={at} count={size} {flags} | base64 -w0; echo" for at, size in wanted]
        result = remote.run("set -e -o pipefail\n" + "\n".join(lines), seconds=60, clients_data=True)
        if result.exit == _DD_FAILED:
            raise DataError(f"{path} cannot be read: {result.stderr.strip()}")
        # Any other failure, such as a killed or missing program, is no evidence against the database.
        blocks = _decode_blocks(result.stdout) if result.exit == 0 else []
        if len(blocks) != len(wanted):
            failure = result.stderr.strip() or f"other output, and exit status {result.exit}"
            raise RemoteError(remote.name, expected=f"parts of {path}", found=failure, advice="Rerun.")
        return blocks

    def read(wanted: list[Range]) -> list[bytes]:
        asked.extend(wanted)
        if asked != guessed[: len(asked)]:
            return fetch(wanted)
        if not ahead:
            ahead.extend(fetch(guessed))
        return ahead[len(asked) - len(wanted) : len(asked)]

    value = serve(reader, read)
    if sum(size for _, size in asked) <= _GUESSED_BYTES:
        _last_read[remote.name, kind, path] = asked
        _last_read[remote.name, kind, _ANY_FILE] = asked
    return value


def _decode_blocks(output: str) -> list[bytes]:
    """Return the block on each line; none if a line is not in base64."""
    try:
        return [base64.b64decode(line, validate=True) for line in output.splitlines()]
    except ValueError:
        return []
