"""Read the times of a member's newest WAL segment, which show whether it is a copy."""

import re
from dataclasses import dataclass

from requorum.common.shell import shell_script

WAL_TIMES = shell_script("remote/probes/wal_times.sh")
"""Defines the shell function `print_wal_times DIRECTORY`, which prints a line `wal_times=VALUE`."""

_NUMBER = r"[0-9]+(?:\.[0-9]+)?"


@dataclass(frozen=True, slots=True)
class WalTimes:
    """Unix times by the host's clock."""

    created: float | None
    """None if `stat` or the file system does not tell, as on RHEL 7."""
    modified: float
    changed: float
    """The ctime. Unlike `modified`, no copy can preserve it."""


def parse_wal_times(value: str) -> WalTimes | None:
    """Parse the value that `print_wal_times` prints. Return None if there is no segment."""
    match = re.fullmatch(rf"(?:({_NUMBER})|.*) ({_NUMBER}) ({_NUMBER})", value.strip())
    if not match:
        return None
    return WalTimes(float(match[1] or 0) or None, float(match[2]), float(match[3]))
