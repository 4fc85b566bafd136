"""Look past a refusal, so that the operator learns of every decision at once and needs only one more command.

The diagnosis is repeated on the same survey as if the flags that it asks for had been given. That only adds problems and
advice to a refusal. It never lets a run act.
"""

from collections.abc import Callable, Sequence
from dataclasses import replace

from requorum.common.decisions import UNDECIDED, Decisions
from requorum.common.problems import Problem
from requorum.common.wording import lines
from requorum.hosts.recovery.run import Run
from requorum.run.outlook import Outlook, add_decisions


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


def _as_later(problem: Problem, assumed: Decisions) -> Problem:
    """Withhold a remedy that is no decision, because following it first could destroy what an earlier problem protects."""
    if problem.decisions:
        remedy = problem.remedy and lines("After that:", problem.remedy)
        return replace(problem, remedy=remedy, is_foreseen=True)
    remedy = problem.remedy and f"Once you have decided, the next run shows how to resolve {problem.code}."
    return replace(
        problem, summary=lines(problem.summary, f"This assumes `{assumed}`."), remedy=remedy, is_foreseen=True
    )
