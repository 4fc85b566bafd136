"""Read from etcd's service log whether it crashes on its data, and which errors it reports."""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from contextlib import suppress
from datetime import datetime

from requorum.common.parsing import etcd_messages as messages
from requorum.common.parsing.etcd_log import readable_log
from requorum.common.parsing.etcd_messages import any_of
from requorum.common.parsing.urls import HIDDEN
from requorum.etcd.storage.data_dir import Crash, DataDir
from requorum.remote.recording import recorded_errors

FATAL = (
    r'"level":"(fatal|panic)"| C \| |^[^ ]+ ([^ ]+ [^ ]+: )?(panic|fatal error): '
    f"|{any_of(*messages.BAD_FLAGS)}|invalid (boolean )?value .* for "
    f"|{any_of(*messages.REMOVED)}|Failed at step |docker: Error"
    # Up to 3.4, etcd writes to the journal without a level.
    "|^[^ ]+ ([^ ]+ [^ ]+: )?((open|read) wal error|wal(pb)?: (crc mismatch|file not found|max entry size)"
    "|database file .* (missing|does not match))"
)
"""Matches a log line, with its time, in which etcd or its launcher says why it exits."""
_STARTED = "ready to serve client requests|is starting a new election"
"""Matches a line that etcd logs only after it has loaded its data."""

CRASH_LINES = f"{FATAL}|{_STARTED}"
"""Matches the lines that `parse_crash` needs, along with those that follow them."""
_ERRORS_QUOTED = 4
_BARE_CREDENTIALS = re.compile(r"[^\s\"/:]+:(?!//\[redacted\]@)\S+@")
"""Go quotes the address of a proxy that it cannot parse, which may lack a scheme or have a slash in its password."""

_LINE = re.compile(r"(\d{4}-[^\s.]+)(?:\.\d+)?(\S*) (?:\S+ \S+\[\d+\]: )?(.*)")
_DAMAGE = re.compile(
    any_of(*messages.DAMAGED_DATABASE, *messages.DAMAGED_WAL, *messages.DATABASE_BEHIND_SNAPSHOT)
    # These mean damage only in a fatal error.
    + r"|page \d+: |\bwal: |(cannot|failed to) unmarshal|database file .* (missing|does not match)",
    re.IGNORECASE,
)
_CONTRADICTED = re.compile(any_of(*messages.LOST_ENTRIES, *messages.DIVERGED))
_MISSING_INDEX = re.compile(r"tocommit\((\d{1,20})\)")
_OTHER_CAUSE = re.compile(
    any_of(*messages.NO_ACCESS, *messages.READ_ONLY, *messages.NO_FILES, *messages.NO_MEMORY, *messages.LOCKED)
    + "|no space left|quota exceeded|downgrade"
)
_IN_RAFT = re.compile(r"/raft(/v3)?\.\(")
"""Matches a stack frame of the Raft library, which panics if a peer's message contradicts the member's log."""
_BAD_ACCESS = re.compile(r"panic: runtime error|fatal error: fault")
_FRAME = re.compile(r"(?!runtime[./]|panic\()[\w./-]+\.[\w(*).]+\(.*\)$")
SLACK_SECONDS = 1
"""The log and the files have their times in whole seconds."""


def parse_crash(output: str) -> Crash | None:
    """Return the crash in the output of CRASH_COMMAND; None if there is none, or if the data is not its cause."""
    changed, _, log = output.partition("\n")
    lines = list(timed_lines(log))
    fatal = [index for index, (_, text) in enumerate(lines) if re.search(FATAL, f"time {text}")]
    if not fatal or not changed.isdecimal():
        return None
    at, after = lines[fatal[-1]][0], [text for _, text in lines[fatal[-1] + 1 :]]
    if int(changed) > at + SLACK_SECONDS or any(re.search(_STARTED, text) for text in after):
        return None
    # etcd logs a record with the details, and then panics with only its message.
    said = [readable_log(lines[index][1]) for index in fatal if lines[index][0] >= at - SLACK_SECONDS]
    if any(map(_OTHER_CAUSE.search, said)):
        return None
    for text in said:
        is_damaged = bool(_DAMAGE.search(text) or (_BAD_ACCESS.match(text) and _is_in_bbolt(after)))
        if is_damaged or _CONTRADICTED.search(text) or any(map(_IN_RAFT.search, after)):
            return Crash(_shortened(text), is_damaged)
    return None


def is_overcome(crash: Crash, data: DataDir) -> bool:
    """Return whether the WAL now has the entry for whose lack etcd crashed, as it does once a member catches up."""
    missing = _MISSING_INDEX.search(crash.message)
    if missing is None or data.last is None:
        return False
    _, last_index = data.last
    return last_index >= int(missing[1])


def parse_copy_crash(log: str) -> Crash | None:
    """Return the crash in the last lines of a sandbox etcd; None if it gave no reason, or one that concerns the host."""
    fatal = [line for line in log.splitlines() if re.search(FATAL, f"time {line}")]
    return Crash(_shortened(readable_log(fatal[0]))) if fatal and not _OTHER_CAUSE.search(log) else None


def list_last_messages(log: str) -> tuple[str, ...]:
    """Return the last few messages of a log that differ in more than their numbers. Each line begins with its time."""
    distinct: dict[str, str] = {}
    for _, text in reversed(list(timed_lines(log))):
        message = quote_line(text)
        distinct.setdefault(re.sub(r"[0-9a-f]*\d[0-9a-f]*", "", message), message)
    return tuple(filter(None, distinct.values()))[:_ERRORS_QUOTED][::-1]


def quote_line(text: str) -> str:
    """Return the message of a log line without secrets and control characters, and short enough to show."""
    message = _BARE_CREDENTIALS.sub(f"{HIDDEN}@", readable_log(recorded_errors(text)))
    return "".join(filter(str.isprintable, message))[:240]


def timed_lines(log: str) -> Iterator[tuple[float, str]]:
    for found in filter(None, map(_LINE.match, log.splitlines())):
        with suppress(ValueError):
            yield datetime.strptime(found[1] + found[2], "%Y-%m-%dT%H:%M:%S%z").timestamp(), found[3]


def _shortened(text: str) -> str:
    return "".join(filter(str.isprintable, text))[:200]


def _is_in_bbolt(trace: Sequence[str]) -> bool:
    """Return whether the innermost frame outside Go's runtime is in the library that reads the database."""
    return "bolt" in next(filter(_FRAME.match, trace), "")
