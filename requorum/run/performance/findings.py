"""The findings about speed and size, as they are kept in a diagnosis."""

from dataclasses import dataclass, field, replace

from requorum.audit.journal.records import MemberMeasured, PerformanceFinding, PerformanceMeasured, Severity
from requorum.common.problems import Problem
from requorum.run.performance.defragmentation import Defragmentation

DISK_SLOW = "disk-slow"
LINK_SLOW = "link-slow"


@dataclass(frozen=True, slots=True)
class Finding:
    severity: Severity
    problem: Problem


@dataclass(frozen=True, slots=True)
class Findings:
    """The findings about one subject."""

    all: tuple[Finding, ...] = ()
    unknown: str = ""
    """Why the subject could not be judged; empty if it could."""

    def having(self, *severities: Severity) -> list[Problem]:
        return [finding.problem for finding in self.all if finding.severity in severities]

    @property
    def failures(self) -> list[Problem]:
        return self.having("failure")


def with_code(warning: Problem) -> Problem:
    """Return a warning whose summary shows its code, so that the operator can look it up."""
    return replace(warning, summary=f"[{warning.code}] {warning.summary}")


@dataclass(frozen=True)
class Relief:
    """How a serving cluster gets room below its quota."""

    defragmentation: Defragmentation = field(default_factory=Defragmentation)
    compacts: bool = False
    """The history has to be dropped first."""
    is_enough: bool = True
    """The database is below the warning afterwards."""


@dataclass(frozen=True)
class Performance:
    """The part of a diagnosis that says how fast and how full the running members are."""

    members: tuple[MemberMeasured, ...] = ()
    speed: Findings = Findings(unknown="no serving member could be measured")
    size: Findings = Findings(unknown="no serving member could be measured")
    too_slow: frozenset[str] = frozenset()
    """The members that serve reads, but do not count as healthy."""
    relief: Relief | None = None
    """What the run does to make room: what `--defragment` asks for, or what it offers for a nearly full database."""

    @property
    def slow_hosts(self) -> set[str]:
        """The hosts whose etcd is slow, at least now and then. One that is only far away is not among them."""
        warned = [problem for problem in self.speed.having("warning") if problem.code != LINK_SLOW]
        return {problem.host for problem in (*self.speed.failures, *warned)}

    @property
    def on_slow_disks(self) -> set[str]:
        return {problem.host for problem in self.speed.having("failure", "warning") if problem.code == DISK_SLOW}

    def as_record(self) -> PerformanceMeasured:
        recorded = []
        for finding in (*self.speed.all, *self.size.all):
            problem = finding.problem
            recorded.append(
                PerformanceFinding(finding.severity, problem.code, problem.host, problem.summary, problem.remedy)
            )
        return PerformanceMeasured(self.members, tuple(recorded))
