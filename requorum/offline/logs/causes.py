"""Find the causes that a member's log names in any deployment, with the reader of `requorum explain`.

Invariant: a `LoggedCause` only words a message. A line may be out of date, so no verdict or refusal depends on one.
"""

from collections.abc import Collection, Iterable, Sequence
from dataclasses import dataclass

from requorum.common.wording import command, lines
lazy from requorum.offline.logs.scan import Finding, scan

REMEDIES = {
    "disk-failing": "Look for the disk's errors in the kernel's log, and check that it is mounted for writing.",
    "out-of-memory": (
        "Free memory on the host, or add some. Also check vm.overcommit_memory, and the limits on memory in {definition}."
    ),
    "cannot-execute": "Correct the program, user or directory in {definition}.",
    "already-running": (
        "Check whether any process uses etcd's ports or files. On shared storage, check other machines too. "
        "etcd also reports a lock if its database is only slow to open."
    ),
    "settings-wrong": "Correct the setting that the message names.",
    "no-access": "Give etcd's user access to the path that the message names. If it has access, check SELinux.",
    "open-files": "Find the clients that hold many connections, or raise the limit on open files.",
    "version-mismatch": "Go back to the release that the cluster last ran, and leave the data as it is.",
    "bootstrap-data-differs": (
        "Use the token and the certificates from the time of this data. Copy any file that the message names before "
        "you touch it."
    ),
    "token-wrong": "Compare its token with the file server/token in the data directory of a working server.",
}
"""What to do about each situation of `explain`, whose own advice is for someone who has not run a plan yet.

Consequences, such as a missing leader, are left out. So is what a survey measures, such as free space, because the
present state overrides an old line.
"""
MEASURED_ON_HOSTS = ("no-access", "open-files", "version-mismatch")
"""Only the survey of hosts measures these."""


@dataclass(frozen=True, slots=True)
class LoggedCause:
    situation: str
    """A key of REMEDIES."""
    title: str
    line: str
    """The last line that shows it, redacted."""

    def describe(self, quoted: Sequence[str] = ()) -> str:
        """Return the cause with its line, unless that is `quoted` already."""
        summary = f"Its log shows a possible cause: {self.title}."
        if any(self.line in line for line in quoted):
            return summary
        return lines(summary, command(self.line))

    def advise(self, definition: str) -> str:
        """Return the remedy. `definition` says where etcd's program and limits are set."""
        return REMEDIES[self.situation].format(definition=definition)


def find_logged_causes(messages: Iterable[str], without: Collection[str] = ()) -> tuple[LoggedCause, ...]:
    """Return the causes that a member's lines show, unless a later line has ended them or they are in `without`."""
    causes = []
    for finding in _scan_lines(messages):
        name = finding.situation.name
        if name in REMEDIES and name not in without and not finding.has_ended:
            causes.append(LoggedCause(name, finding.situation.title, finding.line))
    return tuple(causes)


def name_situations(messages: Iterable[str]) -> set[str]:
    """Return the names of the situations in some lines, whether or not they have ended."""
    return {finding.situation.name for finding in _scan_lines(messages)}


def _scan_lines(messages: Iterable[str]) -> list[Finding]:
    log = "\n".join(messages)
    if not log:
        return []
    return scan([log.encode(errors="replace")])
