"""Tell the cause of a failure or a refusal from the problems that follow from it.

Invariant: a problem that asks for a decision is always part of the cause, because the printed command makes that
decision. Only codes, hosts and the verdict are compared, never the wording.
"""

from collections.abc import Sequence
from dataclasses import dataclass, replace

from requorum.common.problems import Problem
from requorum.common.wording import Routine, lines
from requorum.run.diagnosis import Diagnosis
from requorum.run.verdict import Verdict

URGENT = frozenset({
    "alarm-corrupt", "alarm-nospace", "data-dir-deleted", "launcher-deletes-data", "other-cluster-bootstrapped", "split-history",
})  # fmt: skip
"""These block every write, or can lose data at etcd's next start. They are never left for later."""

RESTATES_VERDICT = frozenset({"verdict-unexpected", "etcd-managed-elsewhere"})
"""A check reports these beside whatever has caused the verdict."""

SYMPTOMS = frozenset({"not-started-at-boot", "recovery-leftover"})
"""On a host whose member does not serve, these end with the recovery."""

NOT_SERVING = "member-not-serving"
"""Without quorum, every member has this problem. It is the cause only if no other is known."""

WITHOUT_CAUSE = frozenset({NOT_SERVING, "client-url-not-serving", "member-exits", "member-stopped"})
"""These say that a member does not serve, and may not say why."""

EXPLAINED_BY_REFUSAL = frozenset({"check-host-unreachable"})
"""These add nothing if the diagnosis has a problem of its own for the host."""

CHOICES_OF_HISTORY = frozenset({"cloned-member", "foreign-cluster", "other-cluster-bootstrapped", "split-history"})
"""The diagnosis asks with one of these which history to keep. What a check says of each host's history adds nothing."""

CAUSE_ON_SAME_HOST = {"certificate-name-missing": "peer-url-mismatch"}
"""A problem is a consequence if its host has this other one too. No certificate is meant for a wrong address."""

PRECAUTIONS = frozenset({"emptied-voter-not-stopped", "stale-member-not-stopped"})
"""These say what to avoid while another problem is being resolved."""

OFFERS = frozenset({"certificate-reissue-possible"})
"""These offer another remedy for the problems of their host."""


@dataclass(frozen=True)
class Repairable:
    """The plan of a check: the faults that a recovery would repair."""

    faults: tuple[Problem, ...] = ()


@dataclass(frozen=True)
class Causes:
    """The problems of a run, by what the operator has to do about them. Any other problem is a consequence."""

    first: tuple[Problem, ...] = ()
    """What to act on now. It is empty only if a step has failed without a problem."""
    precautions: tuple[Problem, ...] = ()
    others: tuple[Problem, ...] = ()
    """Independent causes, which can wait for the next run."""


def find_causes(blocking: Sequence[Problem], observed: Sequence[Problem]) -> Causes:
    """Return the causes of a run that was refused or has failed.

    Args:
        blocking: why the diagnosis refuses, in the order in which to follow the remedies.
        observed: the problems of the failed steps, in the order of the steps.
    """
    problems = list(dict.fromkeys((*blocking, *observed)))
    present = {(problem.code, problem.host) for problem in problems}
    problems = [problem for problem in problems if (CAUSE_ON_SAME_HOST.get(problem.code), problem.host) not in present]
    precautions = [problem for problem in problems if problem.code in PRECAUTIONS and not problem.decisions]
    if all(problem in precautions for problem in blocking):
        precautions = []  # Nothing else is in the way, so they are the cause.
    problems = [problem for problem in problems if problem not in precautions]
    first = _choose_first(problems, blocking)
    others = [problem for problem in problems if problem not in first]
    return Causes(tuple(first), tuple(problem for problem in precautions if not problem.is_foreseen), tuple(others))


def find_causes_of_check(diagnosis: Diagnosis, observed: Sequence[Problem]) -> Causes:
    """Return the causes of a failed check. `observed` are the problems of its steps, in their order.

    A problem is left out as a consequence only if some cause is shown in its place.
    """
    causes = _rank_for_check(diagnosis, observed)
    if causes.first:
        return causes
    if diagnosis.verdict is Verdict.HEALTHY:
        return find_causes([], observed)
    # The rest of the evidence is already on the screen.
    evidence = [line for line in diagnosis.proof if isinstance(line, Routine)]
    summary = lines(f"The verdict is {diagnosis.reported_verdict.value}.", *evidence)
    return replace(causes, first=(Problem("verdict-unexpected", "", summary),))


def _rank_for_check(diagnosis: Diagnosis, observed: Sequence[Problem]) -> Causes:
    blocking = [problem for problem in diagnosis.problems if not _is_consequence(problem, diagnosis)]
    independent = [problem for problem in observed if not _is_consequence(problem, diagnosis)]
    has_quorum = bool(diagnosis.members) and not diagnosis.down
    if not has_quorum and any(problem.code != NOT_SERVING for problem in blocking or independent):
        blocking = [problem for problem in blocking if problem.code != NOT_SERVING]
        independent = [problem for problem in independent if problem.code != NOT_SERVING]
    if not diagnosis.acts or not diagnosis.has_plan(Repairable):
        return find_causes(blocking, independent)
    # The recovery comes next, even if no problem describes what it repairs.
    repaired = diagnosis.plan(Repairable).faults
    faults = {replace(problem, remedy="") for problem in repaired}  # A step may advise a repair by hand.
    others = [problem for problem in dict.fromkeys(independent) if replace(problem, remedy="") not in faults]
    if any(problem.code in URGENT for problem in others):
        return find_causes([], [*others, *repaired])
    return Causes(repaired, others=tuple(others))


def _is_consequence(problem: Problem, diagnosis: Diagnosis) -> bool:
    if problem.code in RESTATES_VERDICT:
        return True
    if problem.code in EXPLAINED_BY_REFUSAL:
        return any(other.host == problem.host for other in diagnosis.problems)
    if problem.code in CHOICES_OF_HISTORY and problem not in diagnosis.problems:
        return any(other.code in CHOICES_OF_HISTORY for other in diagnosis.problems)
    if problem.code in SYMPTOMS and diagnosis.verdict is not Verdict.HEALTHY:
        is_serving = problem.host in diagnosis.members and not diagnosis.down
        return diagnosis.verdict is Verdict.UNFINISHED or not is_serving
    return False


def _choose_first(problems: Sequence[Problem], blocking: Sequence[Problem]) -> list[Problem]:
    """Return what is urgent or comes first, on all its hosts, and all that the next command depends on."""
    codes = {problem.code for problem in problems if problem.code in URGENT}
    for problem in problems if blocking or not codes else ():
        codes.add(problem.code)
        if problem.remedy or problem.decisions:  # Any other problem only leads up to the problem that says what to do.
            break
    if any(problem.decisions for problem in problems):
        # The command with those decisions is refused until the other blocking problems are resolved too.
        codes |= {problem.code for problem in problems if problem in blocking and not problem.is_foreseen}
    first = [problem for problem in problems if problem.code in codes or problem.decisions]
    hosts = {problem.host for problem in first}
    first += [problem for problem in problems if problem.code in OFFERS and problem.host in hosts]
    return sorted(dict.fromkeys(first), key=lambda problem: problem.code not in URGENT)
