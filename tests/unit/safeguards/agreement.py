"""Follow each deployment's advice in a state, and reduce what comes of it to one comparable answer."""

import tempfile
from dataclasses import dataclass, replace
from pathlib import Path

import pytest

from requorum.common.decisions import UNDECIDED
from requorum.common.problems import Problem
from requorum.common.request import Request
from requorum.run.advice import split_advice
from requorum.run.causes import PRECAUTIONS
from tests.unit.safeguards.deployments import FAKES
from tests.unit.safeguards.offers import MOST_RUNS
from tests.unit.safeguards.outcome import Plan, Result
from tests.unit.safeguards.situation import Situation, State

_ABOUT_DAMAGE = ("replay-would-lose-data", "data-damaged")
_AGAINST_LOST = ("member-declared-lost", "quorum-depends-on-replaced-member")


@dataclass(frozen=True)
class Answer:
    """Which data is kept, at once or by the commands that the refusals print, and which consent that takes."""

    revision: int
    asks_for_survivor: bool = False
    asks_for_loss: bool = False
    """It asks for `--accept-loss` to discard writes that were read."""
    asks_about_damage: bool = False
    """It asks for a flag because damage may hide a write."""
    asks_for_lost: bool = False
    """It asks to declare an unreachable host lost."""
    keeps_lost: bool = False
    """It cannot do without a member that `--lost` names, and prints the command without that flag."""
    waits: bool = False
    """It leaves a serving cluster as it is, and names what the operator has to look after."""


def ask(deployment: str, situation: Situation, directory: Path) -> Answer:
    """Return a deployment's answer. Fail if a refusal names no way forward, or if the plan at the end is unsafe."""
    answer = Answer(revision=0)
    with pytest.MonkeyPatch.context() as monkeypatch:
        cluster = FAKES[deployment](situation, Path(tempfile.mkdtemp(dir=directory)), monkeypatch)
        for _ in range(MOST_RUNS):
            given = cluster.situation
            result = cluster.recover()
            if result.plan:
                verify_plan(given, result.plan)
                return replace(answer, revision=result.plan.revision)
            if _is_waiting(given, result):
                revisions = [member.data.revision() for member in given.members if member.state is State.SERVING]
                return replace(answer, revision=max(revisions), waits=True)
            cluster.situation, answer = _follow(given, result, answer)
            assert cluster.situation != given, f"{deployment} names no way forward: {result.errors}"
    pytest.fail(f"{deployment} has no plan after {MOST_RUNS} runs: {result.errors}")


def verify_plan(situation: Situation, plan: Plan) -> None:
    """Fail if a plan takes an unreachable member for absent or empty, or a learner for a voter."""
    for name in situation.unreachable:
        assert name in situation.flags.lost, f"{name} is passed over without --lost: {plan}"
        assert name not in (*plan.keeps, *plan.replaces), f"{name} is unreachable: {plan}"
    if not plan.keeps:
        return  # The cluster is rebuilt from a snapshot, which may come from a learner's files.
    voters = set(situation.member(min(plan.keeps)).data.list_voters())
    if plan.rebuilds:
        assert plan.keeps <= voters, f"a learner is forced: {plan}"
        return
    quorum = plan.keeps & voters
    if situation.flags.survivor:  # The operator lets a serving cluster shrink, so the leaving voters still count.
        quorum |= {name for name in voters if situation.member(name).state is State.SERVING}
    assert len(quorum) > len(voters) / 2, f"no majority of the voters keeps its data: {plan}"


def _is_waiting(situation: Situation, result: Result) -> bool:
    """Return whether the cluster serves, and the refusal only names members that really are unreachable or learners."""
    serving = [member for member in situation.members if member.state is State.SERVING]
    if not serving or not result.problems:
        return False
    voters = serving[0].data.list_voters()
    for problem in result.problems:
        is_unreachable = problem.code == "node-unreachable" and problem.host in situation.unreachable
        is_learner = problem.code == "member-not-serving" and problem.host not in voters
        if not (is_unreachable or is_learner) or not problem.remedy:
            return False
    return True


def _follow(situation: Situation, result: Result, answer: Answer) -> tuple[Situation, Answer]:
    """Return the situation with the command that a refusal prints, and the answer with what that command adds."""
    given = situation.flags
    flags = UNDECIDED
    to_revision = situation.to_revision
    for problem in result.problems:
        if problem.code in _ABOUT_DAMAGE:
            answer = replace(answer, asks_about_damage=True)
        elif problem.code in _AGAINST_LOST and not problem.decisions:
            still_lost = _read_last_command(problem).decisions.lost
            return replace(situation, flags=replace(given, lost=still_lost)), replace(answer, keeps_lost=True)
        elif problem.decisions:
            flags |= UNDECIDED if problem.code in PRECAUTIONS else problem.decisions
        elif problem.code not in PRECAUTIONS:
            request = _read_last_command(problem)
            flags |= request.decisions
            to_revision = to_revision or request.to_revision
    if flags.survivor not in ("", given.survivor):
        answer = replace(answer, asks_for_survivor=True)
    if flags.accept_loss and not given.accept_loss:
        answer = replace(answer, asks_for_loss=True)
    for name in set(flags.lost) - set(given.lost):
        if name in situation.unreachable:
            answer = replace(answer, asks_for_lost=True)
        else:  # The files do not have the name of a member that was added later, so it is asked for by its ID.
            assert name in _list_unreachable_ids(situation), f"{name} is offered as lost, but is not unreachable"
    return replace(situation, flags=given | result.advised | flags, to_revision=to_revision), answer


def _list_unreachable_ids(situation: Situation) -> set[str]:
    """Return the IDs that the unreachable members have in any history."""
    member_ids = set()
    for member in situation.members:
        for name in situation.unreachable if member.data else ():
            member_ids.add(f"{member.data.header(name)['member_id']:x}")
    return member_ids


def _read_last_command(problem: Problem) -> Request:
    """Return the last choice of a refusal that recommends none."""
    requests = [paragraph.request for paragraph in split_advice(problem.remedy, Request()) if paragraph.request]
    return requests[-1] if requests else Request()
