"""Tell whose clock is wrong. The control node's is the reference.

Invariant: a certificate is blamed for its dates only if the clocks of its host and of the control node both say so.
"""

from collections.abc import Callable, Iterable
from dataclasses import dataclass
from datetime import datetime, timedelta

from requorum.common.problems import Problem
from requorum.etcd.tls.certificates import NOT_YET_VALID

TOLERANCE_SECONDS = 60
"""Clocks that differ by no more than this agree on whether a certificate is valid."""

_EARLIEST_YEAR = 2026
_ABOUT_DATES = {"certificate-expired", "certificate-expiring", "kubernetes-certificate-expired", NOT_YET_VALID}

Judge = Callable[[datetime], list[Problem]]
"""Returns the problems that some certificates have at a time."""

MAX_CLOCK_SKEW_SECONDS = 5.0
"""The largest clock difference between a joining host and the survivor. Certificates and leases need it; Raft does not."""


@dataclass(frozen=True)
class ClockOffset:
    """How many seconds a clock is ahead of the control node's.

    A clock is read at an unknown moment between the question and the answer, so its offset is a range.
    A slow login widens that range, and must not be taken for a wrong clock.
    """

    least: float
    most: float

    @classmethod
    def measure(cls, shown: float, asked_at: float, answered_at: float, *, resolution: float = 0.0) -> ClockOffset:
        """Return the offset of a clock that has shown a Unix time, rounded down to `resolution` seconds."""
        return cls(least=shown - answered_at, most=shown + resolution - asked_at)

    @property
    def certain(self) -> float:
        """The value in the range that is closest to 0."""
        return min(max(0.0, self.least), self.most)

    def relative_to(self, other: ClockOffset) -> ClockOffset:
        """Return how far this clock is ahead of another."""
        return ClockOffset(least=self.least - other.most, most=self.most - other.least)


@dataclass(frozen=True)
class Clock:
    """The clock of a host, or of a pod's node, when it was read."""

    host: str
    time: datetime
    offset: float
    """How many seconds it is certain to be ahead of the control node's."""

    @property
    def control_time(self) -> datetime:
        return self.time - timedelta(seconds=self.offset)

    def check(self) -> list[Problem]:
        """Return a problem if this clock disagrees with the control node's."""
        return check_offset(self.host, self.offset)

    def judge(self, find_problems: Judge) -> list[Problem]:
        """Return the problems at the host's time. If its clock may be why a date is wrong, name the clock instead."""
        problems = find_problems(self.time)
        skew = self.check()
        if not skew:
            return problems
        if not _has_wrong_date(problems):
            return problems  # The clock is wrong, but it explains none of these.
        # Good certificates look expired to a wrong clock. Replacing them would give ones that no correct clock accepts.
        confirmed = {problem.code for problem in find_problems(self.control_time)}
        doubtful = _ABOUT_DATES - confirmed
        return skew + [problem for problem in problems if problem.code not in doubtful]

    def judge_both_ways(self, find_problems: Judge) -> list[Problem]:
        """As `judge`, but also name a clock that hides a wrong date. That does not keep etcd from working today."""
        problems = self.judge(find_problems)
        if self.check() and _has_wrong_date(find_problems(self.control_time)):
            return list(dict.fromkeys([*self.check(), *problems]))
        return problems


def find_agreed_time(control_time: datetime, offsets: Iterable[float]) -> datetime:
    """Return the median of all clocks. `offsets` has the seconds by which each host is ahead of the control node.

    Between two, the earlier one wins, because a revision that is too high stays so for good.
    """
    times = [control_time]
    for offset in offsets:
        is_same = abs(offset) <= TOLERANCE_SECONDS
        times.append(control_time if is_same else control_time + timedelta(seconds=offset))
    # A clock that was reset, or has never been set, shows a time from before this release.
    plausible = sorted(time for time in times if time.year >= _EARLIEST_YEAR) or [control_time]
    return plausible[(len(plausible) - 1) // 2]


def _has_wrong_date(problems: list[Problem]) -> bool:
    return any(problem.code in _ABOUT_DATES for problem in problems)


def check_offset(host: str, offset: float) -> list[Problem]:
    """Return a problem if a clock that is `offset` seconds ahead of the control node's disagrees with it."""
    if abs(offset) <= TOLERANCE_SECONDS:
        return []
    summary = f"Its clock is {abs(offset):.0f} s {'ahead of' if offset > 0 else 'behind'} the control node's."
    remedy = f"Correct the clock of {host}, unless the control node's is the wrong one. Then rerun."
    return [Problem("clock-skew", host, summary, remedy)]
