"""Read the last start after which a member served, and when its files have changed."""

import re
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field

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
    lines = list(timed_lines(_select_last_process(output)))
    started_at = 0.0
    if lines:
        beginnings = [at for at, text in lines if _BEGINNING.search(text)]
        ready_at, _ = lines[-1]
        started_at = beginnings[-1] if beginnings else ready_at
    return LastStart(
        at=started_at,
        logged=start_log.parse_messages(text for _, text in lines),
        changed_at=changed_at,
        data_created_at=_find_latest("created", output),
        wal_written_at=_find_latest("written", output),
    )


def _select_last_process(output: str) -> str:
    """Leave out the lines of earlier processes. One that has failed early has logged only a part of a start."""
    lines = output.splitlines()
    last_sender = sender_of(lines[-1]) if lines else None
    return "\n".join(line for line in lines if sender_of(line) == last_sender)


def _find_latest(label: str, output: str) -> float:
    return max(map(int, re.findall(rf"(?m)^{label} (\d+)$", output)), default=0)
