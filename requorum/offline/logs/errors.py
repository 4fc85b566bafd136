"""Read from etcd's service log whether it crashes on its data, and which errors it reports.

Invariant: a crash can get a member replaced, so it needs a specific phrase of `etcd_messages` or a stack frame. The wider
catalogue of `explain` can clear the data of blame, but never blames it.
"""

import re
from collections.abc import Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass
from datetime import datetime

from requorum.common.parsing import etcd_messages as messages
from requorum.common.parsing.etcd_log import readable_log
from requorum.common.parsing.etcd_messages import any_of
from requorum.etcd.storage.data_dir import Crash, DataDir
from requorum.offline.logs.causes import LoggedCause, find_logged_causes, name_situations
lazy from requorum.offline.logs.scan import quote_error

FATAL = (
    r'"level":"(fatal|panic)"| C \| |^[^ ]+ ([^ ]+ [^ ]+: )?(panic|fatal error): '
    f"|{any_of(*messages.BAD_FLAGS)}|invalid (boolean )?value .* for "
    f"|{any_of(*messages.REMOVED)}|Failed at step |docker: Error"
    # Up to 3.4, etcd writes to the journal without a level.
    "|^[^ ]+ ([^ ]+ [^ ]+: )?((open|read) wal error|wal(pb)?: (crc mismatch|file not found|max entry size)"
    "|database file .* (missing|does not match))"
)
"""Matches a log line, with its time, in which etcd or its launcher says why it exits."""
_STARTED = f"{messages.READY}|is starting a new election"
"""Matches a line that etcd logs only after it has loaded its data."""

CRASH_LINES = f"{FATAL}|{_STARTED}"
"""Matches the lines that `parse_crash` needs, along with those that follow them."""
LAUNCHER_FATAL = "level=fatal msg="
"""Matches the line with which k3s or RKE2 exits. It is no evidence against the data."""
_ERRORS_QUOTED = 4

_LINE = re.compile(r"(\d{4}-[^\s.]+)(?:\.\d+)?(\S*) (?:\S+ \S+\[\d+\]: )?(.*)")
_DAMAGE = re.compile(
    any_of(*messages.DAMAGED_DATABASE, *messages.DAMAGED_WAL, *messages.DATABASE_BEHIND_SNAPSHOT)
    # These mean damage only in a fatal error.
    + r"|page \d+: |\bwal: |(cannot|failed to) unmarshal|database file .* (missing|does not match)",
    re.IGNORECASE,
)
_CONTRADICTED = re.compile(any_of(*messages.LOST_ENTRIES, *messages.DIVERGED))
_MISSING_INDEX = re.compile(r"tocommit\((\d{1,20})\)")
_HOST_SITUATIONS = frozenset({"disk-full", "disk-failing", "already-running", "cannot-execute"})
_OTHER_CAUSE = re.compile(any_of(*messages.NOT_DAMAGE))
_IN_RAFT = re.compile(r"/raft(/v3)?\.\(")
"""Matches a stack frame of the Raft library, which panics if a peer's message contradicts the member's log."""
_BAD_ACCESS = re.compile(r"panic: runtime error|fatal error: fault")
_FRAME = re.compile(r"(?!runtime[./]|panic\()[\w./-]+\.[\w(*).]+\(.*\)$")
SLACK_SECONDS = 1
"""The log and the files have their times in whole seconds."""


@dataclass(frozen=True)
class _LastExit:
    errors: Sequence[str] = ()
    later_lines: Sequence[str] = ()


def _find_last_exit(output: str, fatal_pattern: str) -> _LastExit:
    """Return the last fatal errors; none if the data has changed since, or if etcd has loaded it."""
    changed, _, log = output.partition("\n")
    lines = list(timed_lines(log))
    fatal = [index for index, (_, text) in enumerate(lines) if re.search(fatal_pattern, f"time {text}")]
    if not fatal or not changed.isdecimal():
        return _LastExit()
    at, _ = lines[fatal[-1]]
    after = [text for _, text in lines[fatal[-1] + 1 :]]
    if int(changed) > at + SLACK_SECONDS or any(re.search(_STARTED, text) for text in after):
        return _LastExit()
    # etcd logs a record with the details, and then panics with only its message.
    errors = [lines[index][1] for index in fatal if lines[index][0] >= at - SLACK_SECONDS]
    return _LastExit(errors, after)


def _has_other_cause(errors: Sequence[str]) -> bool:
    return any(map(_OTHER_CAUSE.search, errors)) or bool(_HOST_SITUATIONS & name_situations(errors))


def parse_exit_causes(output: str) -> tuple[LoggedCause, ...]:
    """Return the causes of the last exit, from the input of `parse_crash`. Other lines of k3s may be about any pod."""
    return find_logged_causes(_find_last_exit(output, f"{FATAL}|{LAUNCHER_FATAL}").errors)


def parse_crash(output: str) -> Crash | None:
    """Return the crash in the output of CRASH_COMMAND; None if there is none, or if the data is not its cause."""
    last_exit = _find_last_exit(output, FATAL)
    said = [readable_log(error) for error in last_exit.errors]
    if _has_other_cause(said):
        return None
    after = last_exit.later_lines
    for text in said:
        is_damaged = bool(_DAMAGE.search(text) or (_BAD_ACCESS.match(text) and _is_in_bbolt(after)))
        if is_damaged or _CONTRADICTED.search(text) or any(map(_IN_RAFT.search, after)):
            return Crash(_shortened(text), is_damaged)
    return None


def is_crash_resolved(crash: Crash, data: DataDir) -> bool:
    """Return whether the WAL now has the entry for whose lack etcd crashed, as it does once a member catches up."""
    missing = _MISSING_INDEX.search(crash.message)
    if missing is None or data.last is None:
        return False
    _, last_index = data.last
    return last_index >= int(missing[1])


def parse_copy_crash(log: str) -> Crash | None:
    """Return the crash in the last lines of a sandbox etcd; None if it gave no reason, or one that concerns the host."""
    fatal = [line for line in log.splitlines() if re.search(FATAL, f"time {line}")]
    if not fatal or _OTHER_CAUSE.search(log) or _has_other_cause(fatal):
        return None
    return Crash(_shortened(readable_log(fatal[0])))


def list_last_messages(log: str) -> tuple[str, ...]:
    """Return the last few messages of a log that differ in more than their numbers. Each line begins with its time."""
    distinct: dict[str, str] = {}
    for _, text in reversed(list(timed_lines(log))):
        message = quote_error(text)
        distinct.setdefault(re.sub(r"[0-9a-f]*\d[0-9a-f]*", "", message), message)
    return tuple(filter(None, distinct.values()))[:_ERRORS_QUOTED][::-1]


def timed_lines(log: str) -> Iterator[tuple[float, str]]:
    for match in filter(None, map(_LINE.match, log.splitlines())):
        with suppress(ValueError):
            yield datetime.strptime(match[1] + match[2], "%Y-%m-%dT%H:%M:%S%z").timestamp(), match[3]


def _shortened(text: str) -> str:
    return "".join(filter(str.isprintable, text))[:200]


def _is_in_bbolt(trace: Sequence[str]) -> bool:
    """Return whether the innermost frame outside Go's runtime is in the library that reads the database."""
    return "bolt" in next(filter(_FRAME.match, trace), "")
