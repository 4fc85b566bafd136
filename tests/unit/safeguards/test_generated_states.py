"""Hosts, a StatefulSet and k3s give the same answer to the same state, apart from the differences that are listed here."""

from collections.abc import Callable
from dataclasses import dataclass, fields

import pytest

from tests.unit.safeguards.agreement import Answer, ask, generate_states, has_writes
from tests.unit.safeguards.deployments import COMPARED
from tests.unit.safeguards.hazards import BEHIND, CURRENT, UNWRITTEN
from tests.unit.safeguards.situation import Situation, State

STATES = generate_states(seed=148, count=200)


@dataclass(frozen=True)
class Difference:
    reason: str
    deployment: str
    fields: tuple[str, ...]
    """The fields of `Answer` in which that deployment may differ."""
    applies: Callable[[Situation], bool]


def is_down(situation: Situation) -> bool:
    return not any(member.state is State.SERVING for member in situation.members)


def list_damage(situation: Situation) -> list[str]:
    return [member.data.damaged for member in situation.members if member.data and member.data.damaged]


def has_intact(situation: Situation, data) -> bool:
    return any(member.data == data for member in situation.members)


def has_damaged_wal_beside_intact_data(situation: Situation) -> bool:
    if not is_down(situation) or not {"wal", "no-wal"} & set(list_damage(situation)):
        return False
    return has_intact(situation, CURRENT) or has_intact(situation, BEHIND)


def names_a_lesser_member(situation: Situation) -> bool:
    if not is_down(situation) or not situation.flags.survivor:
        return False
    named = situation.member(situation.flags.survivor).data
    if named is None:
        return False
    return bool(named.damaged) or (named == BEHIND and has_intact(situation, CURRENT))


def accepts_the_loss_of_newer_data(situation: Situation) -> bool:
    if not is_down(situation) or not situation.flags.accept_loss:
        return False
    if not has_intact(situation, CURRENT):
        return any(member.data and member.data.moment == CURRENT.moment for member in situation.members)
    return bool(situation.flags.survivor) and situation.member(situation.flags.survivor).data == BEHIND


DIFFERENCES = (
    Difference(
        "A plan for k3s changes nothing. The salvage that it prints has `--accept-loss` if damage may hide a write.",
        "k3s",
        ("asks_about_damage",),
        lambda situation: bool(list_damage(situation)),
    ),
    Difference(
        "A forced start leaves a damaged WAL unused, so hosts ask about it. A rebuild uses it, and asks if it is missing.",
        "service",
        ("asks_about_damage",),
        has_damaged_wal_beside_intact_data,
    ),
    Difference(
        "Hosts force the very member that is named, so they ask for a better one. A rebuild uses its whole history.",
        "service",
        ("asks_for_survivor",),
        names_a_lesser_member,
    ),
    Difference(
        "With `--accept-loss`, hosts force a member that lacks writes. A rebuild replays every WAL anyway, and keeps them.",
        "service",
        ("revision", "asks_for_survivor"),
        accepts_the_loss_of_newer_data,
    ),
)


@pytest.mark.parametrize("description", STATES)
def test_the_deployments_agree(description, tmp_path):
    situation = STATES[description]
    answers = {deployment: ask(deployment, situation, tmp_path) for deployment in COMPARED}

    for field in fields(Answer):
        excused = set()
        for difference in DIFFERENCES:
            if field.name in difference.fields and difference.applies(situation):
                excused.add(difference.deployment)
        values = {getattr(answer, field.name) for deployment, answer in answers.items() if deployment not in excused}
        assert len(values) == 1, answers

    # No difference excuses a loss without consent, or an empty cluster in place of the data.
    newest = max(member.data.revision() for member in situation.members if has_writes(member))
    for answer in answers.values():
        assert answer.revision == newest or answer.asks_for_loss or situation.flags.accept_loss, answers
        assert answer.revision > UNWRITTEN.revision(), answers
