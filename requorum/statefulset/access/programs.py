"""The programs that Requorum's scripts need in etcd's image, unless a tools image supplies them."""

from collections.abc import Sequence

from requorum.common.problems import Problem
from requorum.remote import RemoteError

TO_SAVE_SNAPSHOT = ("cat", "dd", "mkdir", "rm", "sha256sum", "sleep", "stat")
TO_WORK_ON_VOLUMES = (
    *TO_SAVE_SNAPSHOT,
    *("cut", "date", "dirname", "du", "env", "find", "grep", "head", "mktemp", "mv", "rmdir", "sed", "sync", "tail"),
    *("tee", "timeout", "touch", "tr", "wc"),
)
LIST_MISSING = 'for program; do command -v "$program" > /dev/null || echo "$program"; done'
"""Prints those of its arguments that are not in PATH. It needs only the shell."""
TOOLS_ADVICE = (
    "Set `statefulset.tools_image` in the inventory to an image with a static BusyBox, such as busybox:musl, and rerun. "
    "The nodes must be able to pull it."
)


class ProgramsMissingError(RemoteError):
    """One of Requorum's pods lacks programs that its scripts need."""

    @property
    def problem(self) -> Problem:
        return Problem("programs-missing", "", self.found, self.advice)


def describe_missing(programs: Sequence[str]) -> str:
    if "sh" in programs:
        return "etcd's image has no shell."
    return f"etcd's image lacks these programs: {', '.join(sorted(programs))}."
