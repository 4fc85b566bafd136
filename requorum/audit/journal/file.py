"""The journal of a run: an append-only file of JSON lines, chained by their hashes.

Every report is derived from it. It is synced to disk before and after each change. Several processes (the workers of
pytest-xdist) append to one journal, each under an exclusive file lock.
"""

import fcntl
import hashlib
import json
import os
import re
import threading
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import asdict, dataclass, replace
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

from requorum.audit.decoding import FieldError, decode
from requorum.audit.journal import legacy
from requorum.audit.journal.records import (
    KINDS,
    ChangeEnded,
    ChangeIntended,
    CommandRan,
    Confirmed,
    Ended,
    Record,
    Remembered,
    StepEnded,
)
from requorum.common.environment_secrets import hide_environment
from requorum.common.parsing.urls import without_credentials
from requorum.common.times import journal_time

SYNCED = (Confirmed, ChangeIntended, ChangeEnded, Remembered, Ended)
"""Records that are synced to disk, with all earlier ones, before `add` returns. Others are written back later."""
START = "0" * 64
"""The previous hash of the first record."""
_CHAIN = ',"previous":"'
"""Marks the end of the record within its line. It cannot occur in a JSON string, where quotes are escaped."""
SEAL = "seal.json"
"""Once this file is next to a journal, nothing can be added."""
LINE_LIMIT = 32 << 20
"""The most bytes that are read as one line. Output is capped, so real records are far shorter."""
MAX_BYTES = 20_000_000
"""A run does not read a larger file of another run. The journal of a whole recovery has about 2 MB."""
SITE_PREFIX = "site:"
"""The start of the id of every site step."""
_COMMAND_LINE = re.compile(rb'{"number":\d+,"at":"[^"]*","pid":\d+,"kind":"%s",' % CommandRan.kind.encode())
"""The start of a command's line. Those lines are most of a journal, and only the reports need them."""
_COMMAND_FIELDS = frozenset({"command", "stdout", "stderr", "shown", "detail"})
_INVALID = (ValueError, KeyError, TypeError, AttributeError, RecursionError)
"""What parsing a line can raise."""
_TIME = re.compile(r"\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(\.\d+)?Z")
_FOREIGN = "the line is not a record of a Requorum journal"

JOURNAL_REMEDY = "Free space in the reports directory, then run the same command again."
"""The remedy when the journal cannot be written."""


class JournalError(Exception):
    """The journal cannot be written or read. No change may be applied without a record."""


class VerificationError(JournalError):
    """A line of the journal is not a valid record, or breaks the hash chain."""

    def __init__(self, path: Path, line: int, reason: str) -> None:
        super().__init__(f"{path}, line {line}: {reason}")
        self.line = line
        self.reason = reason


@dataclass(frozen=True)
class Entry:
    """One line of a journal: its position in the chain, the UTC time, the writing process and the record."""

    number: int
    at: str
    pid: int
    record: Record
    hash: str


def utc_now() -> str:
    """Return the current UTC time in ISO 8601, with microseconds and a final Z."""
    return journal_time(datetime.now(UTC))


def _chain_line(body: bytes, previous: str) -> tuple[bytes, str]:
    """Return the line for a record's JSON `body`, chained to the hash `previous`, and the new line's hash."""
    digest = hashlib.sha256(f"{previous}\n".encode() + body).hexdigest()
    return body[:-1] + f'{_CHAIN}{previous}","hash":"{digest}"}}\n'.encode(), digest


def _encodable(value: object) -> object:
    """Return the value with everything escaped that UTF-8 cannot encode, such as raw bytes in a file name.

    Credentials in URLs are redacted here, because any message may list an endpoint.
    """
    if isinstance(value, str):
        return without_credentials(value).encode("utf-8", "backslashreplace").decode()
    if isinstance(value, dict):
        return {key: _encodable(item) for key, item in value.items()}
    return [_encodable(item) for item in value] if isinstance(value, (list, tuple)) else value


def _without_site_secrets(fields: dict[str, Any]) -> dict[str, Any]:
    """Return a record's fields. A site step may have put a secret from the environment into a command or its output."""
    if not str(fields.get("step")).startswith(SITE_PREFIX):
        return fields
    for name in fields.keys() & _COMMAND_FIELDS:
        fields[name] = hide_environment(fields[name])
    return fields


class Journal:
    def __init__(self, path: Path, *, syncs_steps: bool = True) -> None:
        """`syncs_steps` also syncs the end of each step. A later run needs that only if this one changes hosts."""
        self.path = path
        self._synced = (*SYNCED, StepEnded) if syncs_steps else SYNCED
        self._end = (0, 0, START)  # file size, record number and hash after this object's last write
        self._only_thread: int | None = None

    def refuse_other_threads(self) -> None:
        """From now on, `add` raises JournalError in every other thread. An abandoned step can then start no change."""
        self._only_thread = threading.get_ident()
        with suppress(OSError), self.path.open("rb") as file:
            fcntl.flock(file, fcntl.LOCK_EX)  # waits for a record that is being written

    def add(self, record: Record) -> None:
        """Append one record. A record of a `SYNCED` kind is on disk when this returns.

        Raises JournalError if it cannot be written, for example on a full disk. The caller must then change nothing.
        """
        try:
            with self.path.open("a+b") as file:
                fcntl.flock(file, fcntl.LOCK_EX)
                if os.path.exists(self.path.with_name(SEAL)):
                    raise JournalError(f"The journal {self.path} is sealed: its run has ended.")
                if self._only_thread not in (None, threading.get_ident()):
                    raise JournalError(f"The journal {self.path} is closed to this step: the run was interrupted.")
                number, previous = self._last(file.fileno())
                fields = {
                    "number": number + 1,
                    "at": utc_now(),
                    "pid": os.getpid(),
                    "kind": record.kind,
                    **_without_site_secrets(asdict(record)),
                }
                body = json.dumps(_encodable(fields), ensure_ascii=False, separators=(",", ":"))
                line, digest = _chain_line(body.encode(), previous)
                file.write(line)
                file.flush()
                end = (os.fstat(file.fileno()).st_size, number + 1, digest)
                if isinstance(record, self._synced):
                    os.fsync(file.fileno())
            self._end = end  # set last, so that after a failed write the end of the file is read again
        except OSError as error:
            raise JournalError(f"The journal {self.path} cannot be written: {error.strerror or error}.") from error

    def _last(self, fd: int) -> tuple[int, str]:
        """Return the number and hash of the last complete line.

        Truncate a partial line left by an interrupted write.
        """
        size = os.fstat(fd).st_size
        if size == self._end[0]:  # no other process has appended since
            return self._end[1:]
        end, chunk, tail = size, 65536, b""
        while end > 0:
            start = max(0, end - chunk)
            tail = os.pread(fd, end - start, start) + tail
            end = start
            complete = tail[: tail.rfind(b"\n") + 1]
            before = complete[:-1].rfind(b"\n")
            if complete and (before >= 0 or start == 0):
                os.ftruncate(fd, size - (len(tail) - len(complete)))
                try:
                    last = _parse_entry(json.loads(complete[before + 1 :]))
                except _INVALID as error:
                    message = f"Cannot append to {self.path}: its last line is not a valid record ({error})."
                    raise JournalError(message) from error
                return last.number, last.hash
        os.ftruncate(fd, 0)
        return 0, START

    def entries(self, *, strict: bool = False, with_commands: bool = True) -> Iterator[Entry]:
        """Yield the entries, and verify their chain.

        A partial last line is ignored. Raises VerificationError at the first line that fails verification.

        Args:
            strict: also check the type of each field, and that a partial line can be the start of the next record.
            with_commands: if false, a command's line is verified as a link of the chain, but is not parsed or yielded.
        """
        previous = START
        with self.path.open("rb") as file:
            for index, line in enumerate(iter(lambda: file.readline(LINE_LIMIT), b""), start=1):
                if not line.endswith(b"\n"):
                    if len(line) == LINE_LIMIT:
                        raise VerificationError(self.path, index, f"the line is longer than {LINE_LIMIT >> 20} MiB")
                    start = b'{"number":%d,' % index
                    if strict and not start.startswith(line.rstrip(b"\0")[: len(start)]):  # a power cut leaves zeros
                        raise VerificationError(self.path, index, _FOREIGN)
                    return
                previous = self._verify_link(line, index, previous)
                if with_commands or not _COMMAND_LINE.match(line):
                    yield self._parse_line(line, index, strict)

    def _verify_link(self, line: bytes, index: int, previous: str) -> str:
        """Return the hash of a line, which must be chained to the hash `previous`."""
        body, is_chained, _ = line.rpartition(_CHAIN.encode())
        if not is_chained:
            raise VerificationError(self.path, index, _FOREIGN)
        expected, digest = _chain_line(body + b"}", previous)
        if line != expected:
            raise VerificationError(self.path, index, "the hash chain is broken")
        return digest

    def _parse_line(self, line: bytes, index: int, strict: bool) -> Entry:
        try:
            entry = _parse_entry(json.loads(line), strict=strict)
            if entry.number != index:
                raise ValueError("the hash chain is broken")
            return entry
        except _INVALID as error:
            reason = "the record is nested too deeply" if isinstance(error, RecursionError) else str(error)[:200]
            raise VerificationError(self.path, index, reason) from error


class Tail:
    """Follow a journal as it grows, without verifying the chain. Commands are left out unless they are asked for."""

    def __init__(self, path: Path, *, with_commands: bool = False) -> None:
        self._path, self._offset = path, 0
        self._with_commands = with_commands

    def new(self) -> list[Entry]:
        """Return the complete entries added since the last call. Raises JournalError for an invalid line."""
        if not self._path.exists():
            return []
        with self._path.open("rb") as file:
            file.seek(self._offset)
            data = file.read()
        complete = data[: data.rfind(b"\n") + 1]
        self._offset += len(complete)
        lines = [line for line in complete.splitlines() if self._with_commands or not _COMMAND_LINE.match(line)]
        try:
            return [_parse_entry(json.loads(line)) for line in lines]
        except _INVALID as error:
            raise JournalError(f"{self._path}: {error}") from error


def _parse_entry(fields: dict[str, object], *, strict: bool = False) -> Entry:
    fields.pop("previous")
    number, at, pid, digest = (fields.pop(key) for key in ("number", "at", "pid", "hash"))
    if strict and not (_TIME.fullmatch(str(at)) and datetime.fromisoformat(str(at)[:19])):
        raise ValueError("the record's time is not a UTC time")
    name = str(fields.pop("kind", None))
    if name not in KINDS:
        raise ValueError(f"unknown record kind {name!r}")
    if unknown := fields.keys() - KINDS[name].__dataclass_fields__.keys():
        raise ValueError(f"invalid record of kind {name!r}: it has the unknown field {min(unknown)!r}")
    try:
        record: Record = decode(KINDS[name], fields, strict=strict)
    except FieldError as error:
        raise ValueError(f"the record's field {error.where.partition('[')[0]!r} has an invalid value") from None
    if derived := legacy.derive_fields(record, stored=fields):
        record = replace(record, **derived)
    return Entry(int(str(number)), str(at), int(str(pid)), record, str(digest))
