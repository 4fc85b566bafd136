"""States to which the deployments have given different answers. test_generated_states.py compares many more."""

import pytest

from requorum.common.decisions import Decisions
from tests.unit.safeguards.agreement import Answer, ask
from tests.unit.safeguards.deployments import COMPARED
from tests.unit.safeguards.hazards import (
    BAD_DATABASE,
    BAD_WAL,
    BEHIND,
    CURRENT,
    EMPTIED,
    OTHER_HISTORY,
    UNWRITTEN,
    failing,
    leaderless,
    serving,
    stopped,
)
from tests.unit.safeguards.situation import Situation

BESIDE_BLANK = (stopped(), serving(UNWRITTEN), serving(UNWRITTEN))
BESIDE_BOOTSTRAPPED = (stopped(), serving(OTHER_HISTORY), serving(OTHER_HISTORY))
ALL_DATA = CURRENT.revision()
CASES = {
    "two blank members serve": (Situation(BESIDE_BLANK), Answer(ALL_DATA)),
    "a blank member is named": (
        Situation(BESIDE_BLANK, Decisions(survivor="etcd-1")),
        Answer(ALL_DATA, asks_for_survivor=True),
    ),
    "two members have bootstrapped and taken writes": (
        Situation(BESIDE_BOOTSTRAPPED),
        Answer(ALL_DATA, asks_for_survivor=True, asks_for_loss=True),
    ),
    "one of those is named": (
        Situation(BESIDE_BOOTSTRAPPED, Decisions(survivor="etcd-1")),
        Answer(OTHER_HISTORY.revision(), asks_for_loss=True),
    ),
    "another history has taken over beside a damaged database": (
        Situation((failing(BAD_DATABASE), stopped(OTHER_HISTORY), leaderless(OTHER_HISTORY))),
        Answer(ALL_DATA, asks_for_survivor=True, asks_for_loss=True),
    ),
    "a damaged member is ahead": (
        Situation((leaderless(BEHIND), failing(BAD_WAL), EMPTIED)),
        Answer(ALL_DATA, asks_for_survivor=True),
    ),
}


@pytest.mark.parametrize("deployment", COMPARED)
@pytest.mark.parametrize("title", CASES)
def test_answer(title, deployment, tmp_path):
    situation, expected = CASES[title]
    assert ask(deployment, situation, tmp_path) == expected
