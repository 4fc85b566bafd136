"""Generate states of a cluster, and reduce what each deployment makes of them to one comparable answer."""

import random
import tempfile
from dataclasses import dataclass, replace
from pathlib import Path

import pytest

from requorum.common.decisions import UNDECIDED, Decisions
from requorum.common.problems import Problem
from requorum.common.request import Request
from requorum.run.advice import split_advice
from requorum.run.causes import PRECAUTIONS
from tests.unit.safeguards.deployments import FAKES
from tests.unit.safeguards.hazards import (
    BEHIND,
    CURRENT,
    OTHER_HISTORY,
    UNWRITTEN,
    failing,
    leaderless,
    serving,
    stopped,
)
from tests.unit.safeguards.situation import NAMES, Data, Member, Situation

_PAIRS = ((CURRENT, BEHIND), (CURRENT, BEHIND), (CURRENT, UNWRITTEN), (CURRENT, OTHER_HISTORY))
_DAMAGE = ("wal", "db", "no-wal")


def generate_states(seed: int, count: int) -> dict[str, Situation]:
    """Return different states by their descriptions. In each, some member has data."""
    generator = random.Random(seed)
    states: dict[str, Situation] = {}
    while len(states) < count:
        members = _generate_members(generator)
        if any(map(has_writes, members)):
            situation = Situation(members, _generate_flags(generator))
            states[describe(situation)] = situation
    return states


def _generate_members(generator: random.Random) -> tuple[Member, ...]:
    moments = generator.choice(_PAIRS)
    members = []
    if generator.random() < 0.4:
        members = [serving(generator.choice(moments))] * 2
    is_all_stopped = not members and generator.random() < 0.4
    while len(members) < len(NAMES):
        data = _generate_data(generator, moments)
        if is_all_stopped:
            members.append(stopped(data))
        elif data is None or data.damaged:
            members.append(failing(data))
        elif any(member.is_running for member in members):
            members.append(stopped(data))  # Two running members without a leader have a cause outside their data.
        else:
            members.append(leaderless(data))
    generator.shuffle(members)
    return tuple(members)


def _generate_data(generator: random.Random, moments: tuple[Data, Data]) -> Data | None:
    data = generator.choice(moments)
    chance = generator.random()
    if chance < 0.2:
        return None
    if chance < 0.5 and data in (CURRENT, BEHIND):
        return replace(data, damaged=generator.choice(_DAMAGE))
    return data


def _generate_flags(generator: random.Random) -> Decisions:
    survivor = generator.choice(("", "", *NAMES))
    return Decisions(survivor=survivor, accept_loss=generator.random() < 0.3)


def describe(situation: Situation) -> str:
    members = []
    for member in situation.members:
        data = f"{member.data.moment} {member.data.damaged}".strip() if member.data else "empty"
        members.append(f"{member.state.name.lower()} {data}")
    return f"{', '.join(members)} {situation.flags}".strip()


def has_writes(member: Member) -> bool:
    return member.data is not None and member.data != UNWRITTEN


@dataclass(frozen=True)
class Answer:
    """Which data is kept, at once or by the command that the refusal prints, and which consent that still takes."""

    revision: int
    asks_for_survivor: bool = False
    asks_for_loss: bool = False
    """It asks for `--accept-loss` to discard writes that were read."""
    asks_about_damage: bool = False
    """It asks for a flag because damage may hide a write."""


def ask(deployment: str, situation: Situation, directory: Path) -> Answer:
    with pytest.MonkeyPatch.context() as monkeypatch:
        result = FAKES[deployment](situation, Path(tempfile.mkdtemp(dir=directory)), monkeypatch).recover()
    if result.plan:
        return Answer(result.plan.revision)

    flags = UNDECIDED
    about_damage = False
    for problem in result.problems:
        if problem.code in ("replay-would-lose-data", "data-damaged"):
            about_damage = True
        elif problem.code not in PRECAUTIONS:
            flags |= problem.decisions or _read_last_command(problem)
    given = situation.flags
    assert given | flags | result.advised != given, f"{deployment} names no way forward: {result.errors}"
    if not flags:
        accepted = replace(situation, flags=given | result.advised)
        return replace(ask(deployment, accepted, directory), asks_about_damage=True)
    survivor = flags.survivor or given.survivor
    return Answer(
        revision=situation.member(survivor).data.revision(),
        asks_for_survivor=survivor != given.survivor,
        asks_for_loss=flags.accept_loss and not given.accept_loss,
        asks_about_damage=about_damage,
    )


def _read_last_command(problem: Problem) -> Decisions:
    """Return the flags of the last choice of a refusal that recommends none."""
    requests = [paragraph.request for paragraph in split_advice(problem.remedy, Request()) if paragraph.request]
    return requests[-1].decisions if requests else UNDECIDED
