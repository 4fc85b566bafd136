"""Every command that a refusal offers works, and the recommended one keeps the most data.

The members have files that etcd has written, so the salvage makes its own decisions too. A state is the last change of
the cluster, followed by a fault for each member. REQUORUM_EXAMPLES sets the number of drawn states, and REQUORUM_SEED
draws other ones. To keep a state that has failed, paste it into EXAMPLES.
"""

from __future__ import annotations

import os
import random
import tempfile
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

import pytest

from tests.unit.safeguards.deployments import FAKES
from tests.unit.safeguards.hazards import (
    BOOTSTRAPPED_BESIDE_DATABASE,
    EMPTIED,
    PURGED,
    UNWRITTEN,
    failing,
    serving,
    stopped,
)
from tests.unit.safeguards.offers import Operator
from tests.unit.safeguards.outcome import Result
from tests.unit.safeguards.situation import DAMAGE, Data, Member, Situation, State

LAST_CHANGES = {
    "keys": (Data("purged-behind"), Data("purged")),
    "lease": (Data("purged"), Data("purged-with-lease")),
    "user": (Data("purged-lease-ended"), Data("purged-with-user")),
    "early-keys": (Data("behind"), Data("current")),
    "early-user": (Data("lease-ended"), Data("with-user")),
}
"""The data before and after the last change. In an early cluster, the WAL still begins with the first entry."""
FAULTS = ("stopped", "emptied", "bootstrapped", "off", *DAMAGE)
"""With the prefix `lagging-`, a member also lacks the last change."""
QUORUMS = ("lagging-serving", "serving-bootstrapped")
"""What two members can have while the third is down."""
WITHOUT_DATABASE = ("db", "empty-db")
DEPLOYMENTS = ("service", "statefulset", "k3s")
"""All runtimes on hosts share their diagnosis."""

EXAMPLES = (
    "user no-wal no-wal lagging-stopped",
    "lease no-wal lagging-serving lagging-serving",
    "keys empty-db lagging-serving lagging-serving",
    "early-user new-wal db db",
)


def draw_states() -> list[str]:
    rng = random.Random(os.environ.get("REQUORUM_SEED", "1"))
    states = []
    while len(states) < int(os.environ.get("REQUORUM_EXAMPLES", "4")):
        faults = [rng.choice(("", "", "lagging-")) + rng.choice(FAULTS) for _ in range(3)]
        if rng.random() < 0.3:
            faults[1:] = [rng.choice(QUORUMS)] * 2
            rng.shuffle(faults)
        state = " ".join([rng.choice(list(LAST_CHANGES)), *faults])
        can_start = state.startswith("early") and "empty-db" in state  # etcd then replays the whole WAL by itself.
        if not can_start and find_index_to_keep(build(state)):
            states.append(state)
    return states


def build(state: str) -> Situation:
    change, *faults = state.split()
    before, after = LAST_CHANGES[change]
    members = []
    for fault in faults:
        data = before if fault.startswith("lagging-") else after
        members.append(build_member(fault.removeprefix("lagging-"), data))
    return Situation(tuple(members))


def build_member(fault: str, data: Data) -> Member:
    if fault in DAMAGE:
        return failing(replace(data, damaged=fault))
    members = {
        "stopped": stopped(data),
        "serving": serving(data),
        "off": Member(State.UNREACHABLE, data),
        "emptied": EMPTIED,
        "bootstrapped": stopped(UNWRITTEN),
        "serving-bootstrapped": serving(UNWRITTEN),
    }
    return members[fault]


def find_index_to_keep(situation: Situation) -> int:
    """Return the last entry that the files can give back: a whole WAL continues any database. It is 0 if there is no data."""
    reached = [member for member in situation.members if member.state is not State.UNREACHABLE]
    all_data = [member.data for member in reached if member.data not in (None, UNWRITTEN)]
    if all(data.moment.startswith("purged") and data.damaged in WITHOUT_DATABASE for data in all_data):
        return 0
    # The WAL does not mark its last entry as committed. An intact majority that lacks it shows that it never was.
    has_majority = sum(not data.damaged for data in all_data) > 1
    indexes = []
    for data in all_data:
        is_unconfirmed = has_majority and data.damaged in WITHOUT_DATABASE
        indexes.append(data.index() - is_unconfirmed)
    return max(indexes)


def find_violations(operator: Operator, index: int) -> Iterator[str]:
    recommended = operator.follow(operator.first)
    if recommended.plan is None:
        yield f"The recommended commands end in a refusal: {recommended.errors}"
    elif recommended.plan.index < index:
        yield f"The recommended command keeps entry {recommended.plan.index}, but the files have entry {index}."

    for offer in operator.list_offers():
        result = operator.follow(offer.command)
        if result.plan is None:
            yield f"{offer.command} ends in a refusal: {result.errors}"
        elif result.plan.index < index and not offer.states_loss:
            yield f"{offer.command} keeps only entry {result.plan.index} of {index}, and its offer does not say so."


def check(situation: Situation, index: int, deployment: str, directory: Path) -> None:
    def recover(situation: Situation) -> Result:
        with pytest.MonkeyPatch.context() as patch:
            return FAKES[deployment](situation, Path(tempfile.mkdtemp(dir=directory)), patch).recover()

    violations = find_violations(Operator(situation, recover), index)
    assert list(dict.fromkeys(violations)) == []


@pytest.mark.parametrize("deployment", DEPLOYMENTS)
@pytest.mark.parametrize("state", [*EXAMPLES, *draw_states()])
def test_every_offer_works_and_keeps_the_most_data(state, deployment, tmp_path):
    situation = build(state)
    check(situation, find_index_to_keep(situation), deployment, tmp_path)


@pytest.mark.parametrize("deployment", DEPLOYMENTS)
def test_every_offer_works_after_the_damaged_members_were_started(deployment, tmp_path):
    check(Situation(BOOTSTRAPPED_BESIDE_DATABASE), PURGED.index(), deployment, tmp_path)
