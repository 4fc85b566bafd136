"""Findings as values."""

from __future__ import annotations

from dataclasses import dataclass

from requorum.decisions import UNDECIDED, Decisions


@dataclass(frozen=True, slots=True)
class Problem:
    """Something that is wrong, and what to do about it.

    Example:
        Problem("backup-no-space", "etcd-0", "/backup has 1 GB free and needs 4 GB.", "Free space in /backup.")
    """

    code: str
    """A stable identifier in lower case with hyphens. Each one has an entry in docs/reference/problems.md."""
    host: str
    """The host's name in the inventory; empty if the problem concerns the whole cluster."""
    summary: str
    """What is wrong, in full sentences. It does not begin with the host's name."""
    remedy: str = ""
    """What to do. Each command is on a line of its own, ready to paste."""
    decisions: Decisions = UNDECIDED
    """The flags with which the run can continue. A refusal adds those of all its problems to one command."""

    @property
    def headline(self) -> str:
        """The summary, after the host's name if there is one."""
        return f"{self.host}: {self.summary}" if self.host else self.summary

    def __str__(self) -> str:
        return f"{self.headline}\n{self.remedy}" if self.remedy else self.headline
