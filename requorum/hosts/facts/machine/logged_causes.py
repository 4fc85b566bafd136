"""Find the causes that a member's service log names, with the reader of `requorum explain`.

Invariant: these causes only word a message. A line may be out of date, so no verdict or refusal depends on one.
"""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass

REMEDIES = {
    "disk-failing": "Look for the disk's errors in the kernel's log, and check that it is mounted for writing.",
    "out-of-memory": (
        "Free memory on the host, or add some. Also check vm.overcommit_memory, and the limits on memory in {definition}."
    ),
    "cannot-execute": "Correct the program, user or directory in {definition}.",
    "already-running": (
        "Check whether another process uses etcd's ports or files. On shared storage, check other machines too. "
        "etcd also reports a lock if its database is only slow to open."
    ),
    "settings-wrong": "Correct the setting that the message names.",
}
"""What to do about each situation of `explain`, whose own advice is for someone who has not run a plan yet.

Consequences, such as a missing leader, are left out. So is what the survey measures, such as free space and certificates,
because the present state overrides an old line.
"""


@dataclass(frozen=True, slots=True)
class LoggedCause:
    situation: str
    """A key of REMEDIES."""
    title: str
    line: str
    """The last line that shows it, redacted."""


def find_logged_causes(lines: Iterable[str]) -> tuple[LoggedCause, ...]:
    """Return the causes that the lines of one process show, unless a later line has ended them."""
    log = "\n".join(lines)
    if not log:
        return ()
    from requorum.offline.logs.scan import scan

    causes = []
    for finding in scan([log.encode(errors="replace")]):
        if finding.situation.name in REMEDIES and not finding.has_ended:
            causes.append(LoggedCause(finding.situation.name, finding.situation.title, finding.line))
    return tuple(causes)
