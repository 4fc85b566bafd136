"""Hosts, a StatefulSet and k3s give the same answer to the same state, apart from the differences that are listed here."""

from collections.abc import Callable
from dataclasses import dataclass, fields
from itertools import combinations

import pytest

from requorum.common.decisions import Decisions
from tests.unit.safeguards.agreement import Answer, ask, verify_plan
from tests.unit.safeguards.deployments import COMPARED
from tests.unit.safeguards.hazards import (
    CURRENT,
    EMPTIED,
    OTHER_HISTORY,
    THREE_WITH_LEARNER,
    UNREACHABLE,
    UNWRITTEN,
    failing,
    leaderless,
    stopped,
    without_wal,
)
from tests.unit.safeguards.outcome import Plan
from tests.unit.safeguards.situation import Data, Situation, State
from tests.unit.safeguards.states import describe, generate_states, has_writes

GENERATED = generate_states(seed=161, count=120)
EXAMPLES = (
    Situation((EMPTIED, failing(without_wal(CURRENT)), leaderless(OTHER_HISTORY)), Decisions(accept_loss=True)),
)
"""The states that have found a fault, and whose answers differ too much for test_same_answer.py."""
STATES = GENERATED | {describe(situation): situation for situation in EXAMPLES}


@dataclass(frozen=True)
class Difference:
    reason: str
    deployment: str
    fields: tuple[str, ...]
    """The fields of `Answer` in which that deployment may differ."""
    applies: Callable[[Situation], bool]


def is_down(situation: Situation) -> bool:
    return not any(member.state is State.SERVING for member in situation.members)


def list_readable(situation: Situation) -> dict[str, Data]:
    """Return the data that has writes, on the members that can be reached."""
    readable = {}
    for name in situation.names:
        if has_writes(situation.member(name)) and name not in situation.unreachable:
            readable[name] = situation.member(name).data
    return readable


def list_intact(situation: Situation) -> dict[str, Data]:
    return {name: data for name, data in list_readable(situation).items() if not data.damaged}


def list_damage(situation: Situation) -> list[str]:
    return [data.damaged for data in list_readable(situation).values() if data.damaged]


def list_original(situation: Situation) -> dict[str, Data]:
    """Return the intact data of the original cluster."""
    return {name: data for name, data in list_intact(situation).items() if not is_other_history(data)}


def is_other_history(data: Data) -> bool:
    return data.moment.endswith(OTHER_HISTORY.moment)


def has_two_histories(situation: Situation) -> bool:
    return len({is_other_history(data) for data in list_readable(situation).values()}) > 1


def find_newest(situation: Situation) -> int:
    return max(data.revision() for data in list_readable(situation).values())


def has_learner(situation: Situation) -> bool:
    last = situation.names[-1]
    return any(member.data and member.data.is_learner(last) for member in situation.members)


def has_damaged_wal_beside_intact_data(situation: Situation) -> bool:
    if not is_down(situation) or not {"wal", "no-wal"} & set(list_damage(situation)):
        return False
    return bool(list_original(situation))


def has_damaged_database_and_few_wals(situation: Situation) -> bool:
    if not is_down(situation) or "db" not in list_damage(situation) or not list_original(situation):
        return False
    voters = next(iter(list_original(situation).values())).list_voters()
    with_wal = [name for name, data in list_readable(situation).items() if data.damaged in ("", "db")]
    return len(set(voters) - set(with_wal)) > len(voters) / 2


def names_a_lesser_member(situation: Situation) -> bool:
    if not is_down(situation) or not situation.flags.survivor:
        return False
    named = situation.member(situation.flags.survivor).data
    if named is None:
        return False
    if named.damaged or named.is_learner(situation.flags.survivor):
        return True
    original = list_original(situation).values()
    return named in original and any(data.revision() > named.revision() for data in original)


def accepts_the_loss_of_newer_data(situation: Situation) -> bool:
    if not is_down(situation) or not situation.flags.accept_loss:
        return False
    newest = CURRENT.revision()
    if not any(data.revision() == newest for data in list_intact(situation).values()):
        return find_newest(situation) == newest
    named = list_original(situation).get(situation.flags.survivor)
    return named is not None and named.revision() < newest


def has_best_data_on_a_learner(situation: Situation) -> bool:
    """Return whether the learner has intact data, and every voter that could be forced has less."""
    original = list_original(situation)
    last = situation.names[-1]
    if last not in original or not original[last].is_learner(last):
        return False
    for name, data in original.items():
        if name not in (last, *situation.flags.lost) and data.revision() >= original[last].revision():
            return False
    return True


def has_loose_database_beside_another_history(situation: Situation) -> bool:
    return has_two_histories(situation) and not list_original(situation) and "no-wal" in list_damage(situation)


def has_damaged_wal_ahead_of_a_quorum(situation: Situation) -> bool:
    served = [member.data.revision() for member in situation.members if member.state is State.SERVING]
    damaged = [data.revision() for data in list_readable(situation).values() if data.damaged == "wal"]
    return bool(served and damaged) and UNWRITTEN.revision() < max(served) < max(damaged)


def declares_reachable_lost(situation: Situation) -> bool:
    return not set(situation.flags.lost) <= set(situation.unreachable)


def declares_serving_lost(situation: Situation) -> bool:
    return any(situation.member(name).state is State.SERVING for name in situation.flags.lost)


def serves_without_a_machine(situation: Situation) -> bool:
    return not is_down(situation) and bool(situation.unreachable)


def serves_with_a_starting_learner(situation: Situation) -> bool:
    last = situation.members[-1]
    return not is_down(situation) and has_learner(situation) and (last.is_running or last == EMPTIED)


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
    Difference(
        "A rebuild asks if any file is damaged and the WALs miss a quorum. Hosts force intact data, and state the doubt.",
        "statefulset",
        ("asks_about_damage",),
        has_damaged_database_and_few_wals,
    ),
    Difference(
        "etcd cannot force a learner, so hosts ask for a salvage of its data. The other deployments always rebuild.",
        "service",
        ("asks_for_survivor", "asks_for_loss", "asks_about_damage"),
        has_best_data_on_a_learner,
    ),
    Difference(
        "All need `--accept-loss`. On hosts, it is the salvage that names the other history and asks for the flag.",
        "service",
        ("asks_for_loss", "asks_about_damage"),
        has_loose_database_beside_another_history,
    ),
    Difference(
        "Hosts take a damaged WAL that is ahead for a history of its own, and ask about that instead of the damage.",
        "service",
        ("asks_for_loss", "asks_about_damage"),
        has_damaged_wal_ahead_of_a_quorum,
    ),
    Difference(
        "A StatefulSet runs every pod that it can, so it cannot leave out one whose volume can be mounted.",
        "statefulset",
        ("keeps_lost",),
        declares_reachable_lost,
    ),
    Difference(
        "With `--survivor`, hosts shrink a quorum that needs the lost member. k3s has no such command.",
        "service",
        ("keeps_lost", "asks_for_survivor"),
        declares_serving_lost,
    ),
    Difference(
        "A StatefulSet that serves removes an unreachable member only if another repair needs that.",
        "statefulset",
        ("waits", "asks_for_lost", "keeps_lost"),
        serves_without_a_machine,
    ),
    Difference(
        "k3s promotes its learners by itself, and replacing one would make its join begin again.",
        "k3s",
        ("waits", "asks_for_lost"),
        serves_with_a_starting_learner,
    ),
)
FEATURES = {
    "an unreachable member": lambda situation: bool(situation.unreachable),
    "--lost": lambda situation: bool(situation.flags.lost),
    "a learner": has_learner,
    "five members": lambda situation: len(situation.members) == 5,
}


def verify_answers(situation: Situation, answers: dict[str, Answer]) -> None:
    for field in fields(Answer):
        excused = set()
        for difference in DIFFERENCES:
            if field.name in difference.fields and difference.applies(situation):
                excused.add(difference.deployment)
        values = {getattr(answer, field.name) for deployment, answer in answers.items() if deployment not in excused}
        assert len(values) <= 1, answers

    # No difference excuses a loss without consent, or an empty cluster in place of the data.
    for answer in answers.values():
        has_consent = answer.asks_for_loss or situation.flags.accept_loss
        assert answer.revision == find_newest(situation) or has_consent, answers
        assert not has_two_histories(situation) or has_consent or answer.asks_about_damage, answers
        assert answer.revision > UNWRITTEN.revision(), answers
        assert not answer.keeps_lost or declares_reachable_lost(situation), answers


@pytest.mark.slow
@pytest.mark.parametrize("description", STATES)
def test_the_deployments_agree(description, tmp_path):
    situation = STATES[description]
    verify_answers(situation, {deployment: ask(deployment, situation, tmp_path) for deployment in COMPARED})


@pytest.mark.parametrize(("count", "least_share"), [(1, 0.3), (2, 0.1), (3, 0.05), (4, 0.03)])
def test_the_states_have_each_feature_and_each_combination(count, least_share):
    for features in combinations(FEATURES, count):
        having = [state for state in GENERATED.values() if all(FEATURES[name](state) for name in features)]
        assert len(having) >= least_share * len(GENERATED), features


def test_each_difference_applies_to_some_state():
    for difference in DIFFERENCES:
        assert any(map(difference.applies, STATES.values())), difference.reason


ONE_OFF = (stopped(), stopped(), UNREACHABLE)
ONE_VOTER = (stopped(THREE_WITH_LEARNER.current), stopped(None), stopped(THREE_WITH_LEARNER.current))


@pytest.mark.parametrize(
    ("situation", "plan", "fault"),
    [
        (Situation(ONE_OFF), Plan(rebuilds=True), "without --lost"),
        (Situation(ONE_OFF, Decisions(lost=("etcd-2",))), Plan(replaces=("etcd-2",)), "is unreachable"),
        (Situation(ONE_VOTER), Plan(keeps=frozenset({"etcd-0", "etcd-2"})), "no majority"),
        (Situation(ONE_VOTER), Plan(rebuilds=True, keeps=frozenset({"etcd-2"})), "a learner is forced"),
    ],
)
def test_an_unsafe_plan_is_noticed(situation, plan, fault):
    with pytest.raises(AssertionError, match=fault):
        verify_plan(situation, plan)
