"""Read the last start after which a member served, and when its files have changed."""

import re
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, field, replace

from requorum.common.parsing.etcd_messages import READY
from requorum.common.shell import call, shell_script
from requorum.etcd.config import start_log
from requorum.etcd.config.start_log import LoggedStart
from requorum.hosts.facts.state.service_log import LINES, sender_of
from requorum.hosts.launchers.facts.runtime import LOG
from requorum.offline.logs.errors import timed_lines

TITLE = "#: read the last start after which etcd served"
_BEGINNING = re.compile(r'"Running: "|etcd Version: ')


@dataclass(frozen=True)
class LastStart:
    """The times are Unix times, by the host's clock."""

    at: float = 0
    """When that start was made; 0 if the service log no longer has one."""
    logged: LoggedStart = field(default_factory=LoggedStart, repr=False)
    changed_at: Mapping[str, float] = field(default_factory=dict)
    """When each file of etcd's definition, settings, certificates and program last changed."""
    data_created_at: float = 0
    wal_written_at: float = 0
    with_other_wal: LastStart | None = None
    """The last such start before `wal-dir` got the value that it had at this one."""


def command(paths: Iterable[str]) -> str:
    """Return the command for a member with these files. Its output has secrets, and must not be recorded."""
    return (
        f"{TITLE}\n{LOG}"
        + shell_script("hosts/facts/state/last_start.sh")
        + call("print_last_start", str(LINES), READY, start_log.SERVICE_LOG_LINES, *paths)
    )


def parse(output: str) -> LastStart:
    """Return what the output of `command` shows. Whatever it lacks is unknown."""
    changed_at: dict[str, float] = {}
    for seconds, path in re.findall(r"(?m)^file (\d+) (.+)", output):
        changed_at[path] = max(int(seconds), changed_at.get(path, 0))
    files = LastStart(
        changed_at=changed_at,
        data_created_at=_find_latest("created", output),
        wal_written_at=_find_latest("written", output),
    )
    starts = [_parse_start(lines, files) for lines in _split_good_starts(output)]
    if not starts:
        return files
    *earlier, last = starts
    with_other_wal = [
        start for start in earlier if start.logged.exact.get("wal-dir") != last.logged.exact.get("wal-dir")
    ]
    return replace(last, with_other_wal=with_other_wal[-1] if with_other_wal else None)


def _split_good_starts(output: str) -> Iterator[list[str]]:
    """Yield the lines of each start after which etcd served, with the oldest first."""
    lines: list[str] = []
    is_first = True  # The log may have lost the beginning of the oldest start.
    for line in output.splitlines():
        if READY not in line:
            lines.append(line)
        elif is_first or any(map(_BEGINNING.search, lines)):  # etcd logs that once for each of its listeners.
            is_first = False
            # A process that has failed early has logged a part of a start.
            yield [own for own in (*lines, line) if sender_of(own) == sender_of(line)]
            lines = []


def _parse_start(log: list[str], files: LastStart) -> LastStart:
    lines = list(timed_lines("\n".join(log)))
    if not lines:
        return files
    beginnings = [at for at, text in lines if _BEGINNING.search(text)]
    ready_at, _ = lines[-1]
    logged = start_log.parse_messages(text for _, text in lines)
    return replace(files, at=beginnings[-1] if beginnings else ready_at, logged=logged)


def _find_latest(label: str, output: str) -> float:
    return max(map(int, re.findall(rf"(?m)^{label} (\d+)$", output)), default=0)
