"""Read from etcd's service log whether it crashes on its data, which errors it reports, and when it lost its leader.

The survey reads only part of a database, so damaged files can look intact. A crash counts only if it ended the last
start, its message blames the data, and the files have not been changed since.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from contextlib import suppress
from datetime import datetime

from requorum.common.parsing import etcd_messages as messages
from requorum.common.parsing.etcd_log import readable_log
from requorum.common.parsing.etcd_messages import any_of
from requorum.common.parsing.urls import HIDDEN
from requorum.etcd.storage.data_dir import Crash
from requorum.hosts.facts.machine.process import IS_RUNNING, Process
from requorum.hosts.launchers.facts.runtime import LOG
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

CRASH_COMMAND = f"""#: the last fatal error in etcd's service log
{LOG}{IS_RUNNING}
! etcd_lives 120 || exit 0
changed=$(stat -Lc %Z "$etcd_data_dir"/member{{,/snap,/snap/db}} "$etcd_wal_dir"/{{,*.wal}} 2>/dev/null | sort -n | tail -n 1)
! etcd_lives || changed=  # the next start in a crash loop has touched the files
echo "${{changed:-0}}"
timed_log 3000 2>/dev/null | grep -aE -A 16 '{CRASH_LINES}' | tail -n 60 | cut -c 1-800
true
"""

ERRORS_COMMAND = f"""#: the last errors in etcd's service log
{LOG}echo "$(date +%s.%N) $(cut -d ' ' -f 1 /proc/uptime)"
timed_log 400 2>/dev/null |
  grep -aiE '"level":"(warn|error|fatal|panic)"| [WEC] \\| |error|fail|cannot|could not|mismatch|file descriptor' |
  grep -avE '"level":"(info|debug)"|took too long|request stats|rejected connection.*EOF' |
  grep -avE 'simple token is not|grpc server on single port|insecure client requests|unrecognized environment' |
  tail -n 100 | cut -c 1-1500
"""
"""Prints the time and the uptime, and then the errors.

Slow requests are left out, because their lines contain keys. So are the connections that a probe has closed, and the
warnings of every ordinary start.
"""
_ERRORS_QUOTED = 4
_TICKS_PER_SECOND = 100
_SENDER = re.compile(r"\S+ \S+ \S+\[(\d+)\]: ")
_BARE_CREDENTIALS = re.compile(r"[^\s\"/:]+:(?!//\[redacted\]@)\S+@")
"""Go quotes the address of a proxy that it cannot parse, which may lack a scheme or have a slash in its password."""

LINES = 50_000
"""How many of the newest lines are searched for the leader. A member without one logs several lines per second."""
_LEADER_EVENT = "raft.node: [0-9a-f]+ (lost|elected|changed) leader"
LEADER_COMMAND = f"{LOG}last_logged {LINES} '{_LEADER_EVENT}'\ntrue\n"

_LINE = re.compile(r"(\d{4}-[^\s.]+)(?:\.\d+)?(\S*) (?:\S+ \S+\[\d+\]: )?(.*)")
_DAMAGE = re.compile(
    any_of(*messages.DAMAGED_DATABASE, *messages.DAMAGED_WAL, *messages.DATABASE_BEHIND_SNAPSHOT)
    # These mean damage only in a fatal error.
    + r"|page \d+: |\bwal: |(cannot|failed to) unmarshal|database file .* (missing|does not match)",
    re.IGNORECASE,
)
_CONTRADICTED = re.compile(any_of(*messages.LOST_ENTRIES, *messages.DIVERGED))
_OTHER_CAUSE = re.compile(
    any_of(*messages.NO_ACCESS, *messages.READ_ONLY, *messages.NO_FILES, *messages.NO_MEMORY, *messages.LOCKED)
    + "|no space left|quota exceeded|downgrade"
)
_IN_RAFT = re.compile(r"/raft(/v3)?\.\(")
"""Matches a stack frame of the Raft library, which panics if a peer's message contradicts the member's log."""
_BAD_ACCESS = re.compile(r"panic: runtime error|fatal error: fault")
_FRAME = re.compile(r"(?!runtime[./]|panic\()[\w./-]+\.[\w(*).]+\(.*\)$")
_SLACK_SECONDS = 1
"""The log and the files have their times in whole seconds."""


def parse_crash(output: str) -> Crash | None:
    """Return the crash in the output of CRASH_COMMAND; None if there is none, or if the data is not its cause."""
    changed, _, log = output.partition("\n")
    lines = list(_timed_lines(log))
    fatal = [index for index, (_, text) in enumerate(lines) if re.search(FATAL, f"time {text}")]
    if not fatal or not changed.isdecimal():
        return None
    at, after = lines[fatal[-1]][0], [text for _, text in lines[fatal[-1] + 1 :]]
    if int(changed) > at + _SLACK_SECONDS or any(re.search(_STARTED, text) for text in after):
        return None
    # etcd logs a record with the details, and then panics with only its message.
    said = [readable_log(lines[index][1]) for index in fatal if lines[index][0] >= at - _SLACK_SECONDS]
    if any(map(_OTHER_CAUSE.search, said)):
        return None
    for text in said:
        is_damaged = bool(_DAMAGE.search(text) or (_BAD_ACCESS.match(text) and _is_in_bbolt(after)))
        if is_damaged or _CONTRADICTED.search(text) or any(map(_IN_RAFT.search, after)):
            return Crash(_shortened(text), is_damaged)
    return None


def parse_copy_crash(log: str) -> Crash | None:
    """Return the crash in the last lines of a sandbox etcd; None if it gave no reason, or one that concerns the host."""
    fatal = [line for line in log.splitlines() if re.search(FATAL, f"time {line}")]
    return Crash(_shortened(readable_log(fatal[0]))) if fatal and not _OTHER_CAUSE.search(log) else None


def parse_errors(output: str, process: Process | None = None) -> tuple[str, ...]:
    """Return the last few messages in the output of ERRORS_COMMAND that differ in more than their numbers.

    With `process`, only its own lines count.
    """
    clocks, _, log = output.partition("\n")
    if process is not None:
        log = _select_own_lines(log, process, clocks)
    distinct: dict[str, str] = {}
    for _, text in reversed(list(_timed_lines(log))):
        message = quote_line(text)
        distinct.setdefault(re.sub(r"[0-9a-f]*\d[0-9a-f]*", "", message), message)
    return tuple(filter(None, distinct.values()))[:_ERRORS_QUOTED][::-1]


def quote_line(text: str) -> str:
    """Return the message of a log line without secrets and control characters, and short enough to show."""
    message = _BARE_CREDENTIALS.sub(f"{HIDDEN}@", readable_log(recorded_errors(text)))
    return "".join(filter(str.isprintable, message))[:240]


def _select_own_lines(log: str, process: Process, clocks: str) -> str:
    """Return the lines that a process has logged. Under a container engine or a wrapper, only their time shows that."""
    try:
        now, uptime = map(float, clocks.split())
    except ValueError:
        return ""
    started = now - uptime + process.started / _TICKS_PER_SECOND
    with_own_id = []
    since_start = []
    for line in log.splitlines():
        at, _ = next(_timed_lines(line), (0.0, ""))
        sender = _SENDER.match(line)
        pid = int(sender[1]) if sender else None
        if pid == process.pid and at >= started - _SLACK_SECONDS:
            with_own_id.append(line)
        elif pid != 1 and at > started:
            since_start.append(line)
    return "\n".join(with_own_id or since_start)


def parse_leader_loss(output: str) -> float | None:
    """Return the Unix time at which the leader was lost; None if the log does not show it or ends with a leader."""
    at, text = next(_timed_lines(output.strip()), (None, ""))
    return at if re.findall(_LEADER_EVENT, text)[-1:] == ["lost"] else None


def _timed_lines(log: str) -> Iterator[tuple[float, str]]:
    for found in filter(None, map(_LINE.match, log.splitlines())):
        with suppress(ValueError):
            yield datetime.strptime(found[1] + found[2], "%Y-%m-%dT%H:%M:%S%z").timestamp(), found[3]


def _shortened(text: str) -> str:
    return "".join(filter(str.isprintable, text))[:200]


def _is_in_bbolt(trace: Sequence[str]) -> bool:
    """Return whether the innermost frame outside Go's runtime is in the library that reads the database."""
    return "bolt" in next(filter(_FRAME.match, trace), "")
