"""Try the remedies that edit a setting, as `run.advice` tries flags.

Invariant: no edit is advised that would leave its problem exactly as it is. The trial contacts no host.
"""

from collections.abc import Callable, Iterable
from dataclasses import replace

from requorum.common.problems import Problem
from requorum.hosts.facts.host import HostFacts


def try_edit(problem: Problem, facts: HostFacts, find_problems: Callable[[HostFacts], Iterable[Problem]]) -> Problem:
    """Return a host's problem, without its remedy if `find_problems` still finds it after the advised edit."""
    if not problem.edit or problem.host != facts.name:
        return problem
    edit = dict(problem.edit)
    remaining = find_problems(replace(facts, conf=facts.conf.assuming(edit)))
    if not any((other.code, other.headline) == (problem.code, problem.headline) for other in remaining):
        return problem
    places = " and ".join(map(facts.conf.locate, edit))
    remedy = f"Requorum has found no value that corrects this. Compare {places} with the other members' settings."
    return replace(problem, remedy=remedy, edit=())


def check_with_trial(facts: HostFacts, find_problems: Callable[[HostFacts], Iterable[Problem]]) -> list[Problem]:
    """Return the problems that `find_problems` finds on a host, after a trial of their edits."""
    return [try_edit(problem, facts, find_problems) for problem in find_problems(facts)]
