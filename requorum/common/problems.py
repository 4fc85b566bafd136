"""Findings as values, and the gate for their advice.

Invariant: advice gives up a member or its data only if its problem has evidence for that. Operators paste the commands
that Requorum prints. That no cause was found is not evidence.
"""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field, replace
from enum import Enum, auto

from requorum.common.decisions import UNDECIDED, Decisions

REBUILD = Decisions(accept_loss=True)
"""What the gate takes a restore or a salvage for: it gives up the data that the members have now."""

ETCD_GUIDE = (
    "etcd's own guides (https://etcd.io/docs/latest/op-guide/). If the cluster has quorum, replace only the failed "
    "members. If quorum is lost for good, restore a snapshot, which loses every later write"
)
"""Completes a sentence that begins with "Follow"."""
BUG_REPORT = (
    "Send the output of `requorum --version`, the command with its output, and the run's report.html and journal.jsonl. "
    "Look through them first. Never send a backup or a run's fetched copies, which have data and private keys."
)

_BULLET = "- "
_WITHHELD = "Nothing shows that giving up a member or its data would help, so no command is recommended for that."


class Evidence(Enum):
    """An observation that can justify giving up a member or its data."""

    DAMAGED_DATA = auto()
    """Data cannot be read, or etcd cannot continue with it."""
    MISSING_DATA = auto()
    """Data that a member had is not in its data directory."""
    CONFLICTING_DATA = auto()
    """Hosts have data that cannot be part of one cluster, so some of it has to go."""
    UNREACHABLE_HOST = auto()
    OPERATOR_REQUEST = auto()
    """The operator has already asked for a restore, a replacement or a survivor. The advice completes that request."""


def may_advise(decisions: Decisions, evidence: Evidence | None) -> bool:
    """Return whether Requorum may print a command with these flags. Every `Problem` passes its advice through this gate."""
    if decisions.lost and evidence not in (Evidence.UNREACHABLE_HOST, Evidence.DAMAGED_DATA, Evidence.MISSING_DATA):
        return False
    if decisions.replace and evidence not in (Evidence.DAMAGED_DATA, Evidence.MISSING_DATA, Evidence.CONFLICTING_DATA):
        return False
    if decisions.survivor or decisions.accept_loss:
        return evidence is not None
    return True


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
    evidence: Evidence | None = None
    """What justifies discarding a member or its data. Without it, such `decisions` are withheld, together with their remedy."""
    is_foreseen: bool = False
    """It arises only once the decisions that other problems ask for are made."""
    edit: tuple[tuple[str, str | None], ...] = field(default=(), compare=False)
    """The settings that the remedy changes on this host, so that it can be tried. None removes a setting."""

    def __post_init__(self) -> None:
        if not may_advise(self.decisions, self.evidence):
            object.__setattr__(self, "decisions", UNDECIDED)
            object.__setattr__(self, "remedy", _WITHHELD)

    def offering(self, decisions: Decisions, *advice: str) -> Problem:
        """Return the problem with lines that mention these flags as an alternative, if the evidence allows them."""
        if not may_advise(decisions, self.evidence):
            return self
        return replace(self, remedy="\n".join(filter(None, (self.remedy, *advice))))

    @property
    def headline(self) -> str:
        """The summary, after the host's name if there is one."""
        return f"{self.host}: {self.summary}" if self.host else self.summary

    def __str__(self) -> str:
        return f"{self.headline}\n{self.remedy}" if self.remedy else self.headline


class RefusalError(Exception):
    """Ends a diagnosis. With `may_pass`, a later survey may find the obstacle gone."""

    def __init__(self, problems: Sequence[Problem], *, may_pass: bool = False) -> None:
        super().__init__(problems)
        self.problems = problems
        self.may_pass = may_pass


def refuse_if(problems: Iterable[Problem], *, may_pass: bool = False) -> None:
    if listed := list(problems):
        raise RefusalError(listed, may_pass=may_pass)


def describe_by_host(problems: Iterable[Problem]) -> dict[str, str]:
    """Return the problems of each host as text, with each summary and each remedy once. Several problems form a list."""
    problems_by_host: dict[str, list[Problem]] = {}
    for problem in problems:
        problems_by_host.setdefault(problem.host, []).append(problem)
    return {host: _describe_all(own) for host, own in problems_by_host.items()}


def _describe_all(problems: Sequence[Problem]) -> str:
    is_list = len({problem.summary for problem in problems}) > 1
    summaries_by_remedy: dict[str, list[str]] = {}
    for problem in problems:
        summary = f"{_BULLET}{problem.summary}" if is_list else problem.summary
        summaries_by_remedy.setdefault(problem.remedy, []).append(summary)
    texts = []
    for remedy, summaries in summaries_by_remedy.items():
        texts += [*summaries, remedy]
    return "\n".join(text for text in dict.fromkeys(texts) if text)


def introduce(heading: str, description: str) -> str:
    """Return a description from `describe_by_host` after a heading. A list begins on a new line."""
    separator = "\n" if description.startswith(_BULLET) else " "
    return f"{heading}{separator}{description}"
