"""Data that may be intact but cannot be seen, for example because its disk is not mounted.

Invariant: while such a host is not declared lost, no refusal asks for a decision that depends on its data.
"""

from collections.abc import Sequence

from requorum.common.decisions import Decisions
from requorum.common.problems import Evidence, Problem
from requorum.common.wording import lines
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.facts.member_process import process_with_detached_files
from requorum.inventory import Inventory


def with_hidden_data(problems: Sequence[Problem], reached: Sequence[HostFacts], inventory: Inventory) -> list[Problem]:
    """Return the problems of a refusal with hidden data as the first cause, and without what follows from it."""
    causes = []
    for facts in reached:
        if not inventory.consent.is_lost(facts.name):
            causes += _check_visible(facts)
    if not causes:
        return list(problems)
    hidden = {cause.host for cause in causes}
    return causes + [problem for problem in problems if not _depends_on_hidden_data(problem, hidden)]


def _depends_on_hidden_data(problem: Problem, hidden: set[str]) -> bool:
    if problem.code == "no-usable-data":
        return True  # It advises a restore, although the data may be intact.
    # The only decision that can be made without seeing the data is to declare some other host lost.
    other_hosts = tuple(name for name in problem.decisions.lost if name not in hidden)
    return problem.decisions != Decisions(lost=other_hosts)


def _check_visible(facts: HostFacts) -> list[Problem]:
    cause = facts.machine.hiding
    if cause is None:
        return []
    if process_with_detached_files(facts):
        return []  # `deleted_data` reports this. The advice below would stop the process that still has the data.
    # A healthy member can see its data, unless it serves from the empty directory below a missing mount.
    if facts.api.is_healthy and not facts.machine.unmounted:
        return []
    is_on_empty_directory = facts.machine.unmounted and (facts.processes or facts.unit.is_running)
    remedy = lines(
        "Stop etcd there first, because it would keep using the directory below." if is_on_empty_directory else "",
        cause.remedy,
    )
    problem = Problem("data-inaccessible", facts.name, cause.summary, remedy, evidence=Evidence.MISSING_DATA)
    if_gone = "Only if the disk is lost for good, name the host with `--lost`. Writes that only it has are then lost."
    return [problem.offering(Decisions(lost=(facts.name,)), if_gone)]
