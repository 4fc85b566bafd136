"""Read etcd's starts from systemd's journal.

If its parent is PID 1, etcd 3.4 sends its log directly to the journal, wherever its output is redirected. The messages
have no time, level or package. The journal has those in fields, and also the process's command line.
"""

import json
import shlex
from collections.abc import Callable
from contextlib import suppress
from itertools import pairwise
from typing import NamedTuple

from requorum.etcd.config.start_log import LoggedStart, parse_messages


class JournalStart(NamedTuple):
    start: LoggedStart
    seconds: int
    """Unix time."""


def find_last_start(output: str, is_own_unit: Callable[[str], bool]) -> JournalStart | None:
    """Return the last start in the output of `journalctl -o json`; None if there is none, or if it may be another etcd's."""
    processes: dict[tuple[str, str], list[dict[str, str]]] = {}
    for line in output.split("\n"):
        with suppress(ValueError, KeyError, AttributeError):
            entry = {name: value for name, value in json.loads(line).items() if isinstance(value, str)}
            processes.setdefault((entry["_BOOT_ID"], entry["_PID"]), []).append(entry)
    starts = []
    for entries in processes.values():
        # The journal lacks these fields for messages that it has read after the process ended.
        fields = {name: value for entry in entries for name, value in entry.items()}
        if is_own_unit(fields.get("_SYSTEMD_UNIT", "")):
            start = parse_messages(entry.get("MESSAGE", "") for entry in entries)
            start.arguments = _split(fields.get("_CMDLINE", ""))
            starts.append(JournalStart(start, int(fields["__REALTIME_TIMESTAMP"]) // 1_000_000))
    directories = {logged.start.effective.get("data-dir") for logged in starts} - {None}
    return starts[-1] if len(directories) == 1 else None


def _split(line: str) -> list[str]:
    """Return the words of a command line; none if it is unclear. Older versions of systemd do not quote a space."""
    try:
        words = shlex.split(line)
    except ValueError:
        return []
    for previous, word in pairwise(words):
        if not word.startswith("-") and ("=" in previous or not previous.startswith("-")):
            return []
    return words
