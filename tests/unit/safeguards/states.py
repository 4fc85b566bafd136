"""Generate states of a cluster with three or five members, of which the last may be a learner."""

import random
from dataclasses import replace

from requorum.common.decisions import Decisions
from tests.unit.safeguards.hazards import (
    FIVE,
    FIVE_WITH_LEARNER,
    THREE,
    THREE_WITH_LEARNER,
    Shape,
    failing,
    leaderless,
    serving,
    stopped,
)
from tests.unit.safeguards.situation import Data, Member, Situation, State

_SHAPES = (THREE, THREE, THREE_WITH_LEARNER, FIVE, FIVE_WITH_LEARNER)
_DAMAGE = ("wal", "db", "no-wal")


def generate_states(seed: int, count: int) -> dict[str, Situation]:
    """Return different states by their descriptions. In each, some reachable member has data."""
    generator = random.Random(seed)
    states: dict[str, Situation] = {}
    while len(states) < count:
        situation = Situation(_generate_members(generator, generator.choice(_SHAPES)))
        if any(has_writes(member) and member.state is not State.UNREACHABLE for member in situation.members):
            situation = replace(situation, flags=_generate_flags(generator, situation))
            states[describe(situation)] = situation
    return states


def _generate_members(generator: random.Random, shape: Shape) -> tuple[Member, ...]:
    moments = (shape.current, generator.choice((shape.behind, shape.behind, shape.unwritten, shape.other_history)))
    members: dict[str, Member] = {}
    if generator.random() < 0.4:
        members = _generate_quorum(generator, shape, generator.choice(moments))
    is_all_stopped = not members and generator.random() < 0.4
    others = [name for name in shape.names if name not in members]
    generator.shuffle(others)
    unreachable = others[: generator.choice((0, 0, 0, 1, 1, 2))]
    for name in others[len(unreachable) :]:
        data = _generate_data(generator, shape, moments)
        if is_all_stopped:
            members[name] = stopped(data)
        elif data is None or data.damaged:
            members[name] = failing(data)
        elif any(member.is_running for member in members.values()):
            members[name] = stopped(data)  # Two running members without a leader have a cause outside their data.
        else:
            members[name] = leaderless(data)

    # An unreachable member has the newest writes, unless the other members show that no quorum can have had those.
    voters = shape.current.list_voters()
    lacking = [name for name in voters if name in members and _has_moment(members[name], moments[1])]
    is_acknowledged = len(voters) - len(lacking) > len(voters) / 2
    for name in unreachable:
        members[name] = Member(State.UNREACHABLE, moments[0] if is_acknowledged else moments[1])
    return tuple(members[name] for name in shape.names)


def _generate_quorum(generator: random.Random, shape: Shape, data: Data) -> dict[str, Member]:
    """Return the smallest majority of voters that serves this data. A learner may follow it."""
    voters = data.list_voters()
    names = generator.sample(voters, len(voters) // 2 + 1)
    if generator.random() < 0.3:
        names += [name for name in shape.names if name not in voters]
    return dict.fromkeys(names, serving(data))


def _generate_data(generator: random.Random, shape: Shape, moments: tuple[Data, Data]) -> Data | None:
    data = generator.choice(moments)
    chance = generator.random()
    if chance < 0.2:
        return None
    if chance < 0.5 and data in (shape.current, shape.behind):
        return replace(data, damaged=generator.choice(_DAMAGE))
    return data


def _generate_flags(generator: random.Random, situation: Situation) -> Decisions:
    lost = []
    if generator.random() < 0.6:
        lost += situation.unreachable
    if generator.random() < 0.15:
        lost.append(generator.choice(situation.names))
    # The survivor can be neither lost nor unreachable.
    candidates = [name for name in situation.names if name not in (*lost, *situation.unreachable)]
    survivor = generator.choice(candidates) if candidates and generator.random() < 0.5 else ""
    return Decisions(lost=tuple(sorted(set(lost))), survivor=survivor, accept_loss=generator.random() < 0.3)


def _has_moment(member: Member, data: Data) -> bool:
    return member.data is not None and member.data.moment == data.moment


def describe(situation: Situation) -> str:
    members = []
    for member in situation.members:
        data = f"{member.data.moment} {member.data.damaged}".strip() if member.data else "empty"
        members.append(f"{member.state.name.lower()} {data}")
    return f"{', '.join(members)} {situation.flags}".strip()


def has_writes(member: Member) -> bool:
    return member.data is not None and member.data.revision() > 1
