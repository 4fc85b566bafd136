"""Look past a refusal, so that the operator learns of every decision at once and needs only one more command.

The diagnosis is repeated on the same survey as if the flags that it asks for had been given. That only adds problems and
advice to a refusal. It never lets a run act.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass, replace

from requorum.common import invocation
from requorum.common.decisions import UNDECIDED, Decisions
from requorum.common.problems import Problem
from requorum.hosts.diagnosis.wording import command, lines
from requorum.hosts.recovery.run import Run


@dataclass(frozen=True)
class Outlook:
    """What a refused run needs in order to continue."""

    decisions: Decisions
    later: tuple[Problem, ...]
    """The problems that appear only once some of those decisions are made."""
    remaining: tuple[Problem, ...]
    """The problems that no flag resolves."""

    def advice(self, mode: str) -> str:
        """Return the command that continues; empty if there is nothing to decide."""
        if not self.decisions:
            return ""
        which = "this decision" if len(self.decisions.flags) == 1 else "these decisions"
        later = {(problem.code, problem.host) for problem in self.later}
        codes = ", ".join(dict.fromkeys(one.code for one in self.remaining if (one.code, one.host) not in later))
        first = f"resolve {codes} first. Then " if codes else ""
        line = (
            invocation.command("recovery", adding=self.decisions)
            if mode == "checks"
            else invocation.again(self.decisions)
        )
        return lines(f"If you agree with {which}, {first}run:", command(line))


def look_ahead(run: Run, problems: Sequence[Problem], find_problems: Callable[[Run], Sequence[Problem]]) -> Outlook:
    """Return the outlook of a run with these problems. `find_problems` is asked about that run with other requests."""
    given, asked, later = run.inventory.decisions, UNDECIDED, list[Problem]()
    tried, known = {given}, {(problem.code, problem.host) for problem in problems}
    while (assumed := given | (wanted := add_decisions(asked, problems))) not in tried:
        tried.add(assumed)
        other = run.with_request(replace(run.request, decisions=assumed))
        if all(host.lost or host.replace for host in other.inventory.etcd.hosts):  # no command accepts that
            break
        asked, problems = wanted, find_problems(other)
        later += [_as_later(problem, asked) for problem in problems if (problem.code, problem.host) not in known]
        known |= {(problem.code, problem.host) for problem in problems}
    return Outlook(asked, tuple(later), tuple(problems))


def add_decisions(decisions: Decisions, problems: Iterable[Problem]) -> Decisions:
    for problem in problems:
        decisions |= problem.decisions
    return decisions


def _as_later(problem: Problem, assumed: Decisions) -> Problem:
    """Withhold a remedy that is no decision, because following it first could destroy what an earlier problem protects."""
    if problem.decisions:
        remedy = problem.remedy and lines("Only after the decisions above:", problem.remedy)
    else:
        remedy = problem.remedy and f"Once you have decided, the next run shows how to resolve {problem.code}."
    return replace(problem, summary=lines(problem.summary, f"This assumes `{assumed}`."), remedy=remedy)
