"""Members that run on intact data and do not serve are given up only by the operator's own choice."""

from functools import partial

import pytest
from hypothesis import given
from hypothesis import strategies as st

from requorum.common.decisions import Decisions
from requorum.run.loss import Unread
from tests.unit.builders import name
from tests.unit.hosts.diagnosis.generated import fakes, properties
from tests.unit.hosts.diagnosis.generated.adapter import recover
from tests.unit.hosts.diagnosis.generated.fakes import name_of
from tests.unit.hosts.diagnosis.generated.model import OBSTACLES, World
from tests.unit.hosts.diagnosis.generated.outside_states import SPREADS, commands, decode_outside_state
from tests.unit.hosts.diagnosis.generated.properties import GIVES_UP, Violations, check, drawn

pytestmark = pytest.mark.slow

NAMES = {"leak": "limit on open files (1024)", "firewall": "does not serve clients at", "mystery": "cause is unknown"}


def flat(text: str) -> str:
    return " ".join(text.split())


def following_the_advice_keeps_an_intact_majority(world: World) -> Violations:
    """Another history may be the one to keep, and under the CORRUPT alarm no data counts as intact."""
    intact = {name_of(host) for host in world.reached if host.kind in ("current", "lagging")}
    if len(intact) <= len(world.hosts) // 2 or "CORRUPT" in world.options:
        return
    for outcome in commands(world):
        if outcome.acts and outcome.survivor in intact and (outcome.forces or intact & set(outcome.others)):
            yield outcome, "intact members are given up"


def check_properties(state: str) -> None:
    check(following_the_advice_keeps_an_intact_majority, state)
    check(properties.advice_that_gives_up_data_has_true_evidence, state)
    check(properties.messages_are_complete_and_said_once, state)


@drawn
@given(state=st.binary(min_size=27, max_size=27).map(partial(decode_outside_state, causes=OBSTACLES)))
def test_drawn_states(state):
    check_properties(state)


@pytest.mark.parametrize("spread", SPREADS)
@pytest.mark.parametrize("obstacle", OBSTACLES)
def test_the_refusal_names_the_cause_and_no_flag(obstacle, spread):
    state = spread.format(obstacle)
    check_properties(state)
    outcome = recover(state)
    assert NAMES[obstacle] in flat(outcome.output)
    assert not GIVES_UP.search(outcome.output)
    has_quorum = any(host.leader for host in World(state).hosts)
    assert outcome.verdict == ("degraded" if has_quorum else "restartable")


def test_an_unknown_cause_has_what_was_ruled_out_and_a_restart():
    output = flat(recover("current:mystery " * 3).output)
    for expected in ("The data is intact", "the limit on open files", "journalctl -u etcd", "restart --no-block etcd"):
        assert expected in output


def test_the_choice_of_a_history_is_no_way_to_force_an_intact_majority():
    state = "current:mystery current:mystery restored-alone+writes:stopped"
    assert recover(state.replace(":mystery", ":stopped")).asked.survivor
    check_properties(state)
    output = flat(recover(state).output)
    assert "Resolve members-stopped first" in output
    assert "systemctl restart" not in output


@pytest.mark.parametrize(("obstacle", "verdict"), [("leak", "degraded"), ("mystery", "restartable")])
def test_the_operator_can_force_an_intact_majority(obstacle, verdict):
    outcome = recover(f"current:{obstacle} " * 3, Decisions(survivor=name(0)))
    assert (outcome.forces, outcome.verdict) == (True, verdict)
    for expected in (f"(verdict: {verdict})", "is your choice", "may not remove the cause"):
        assert expected in flat(outcome.confirmation)


def test_a_force_that_is_needed_is_not_called_a_choice():
    outcome = recover("current empty empty", Decisions(survivor=name(0)))
    assert (outcome.forces, outcome.verdict, outcome.confirmation) == (True, "lost", "")


@pytest.mark.parametrize(
    ("state", "answer"),
    [
        ("current damaged damaged", Unread.ALL_READ.value),
        ("current crashing crashing", Unread.ALL_READ.value),
        ("current damaged empty", "None. "),
        ("current empty empty", "Possible. "),
    ],
)
def test_the_loss_is_unknown_only_if_a_quorum_of_wals_was_not_read(state, answer):
    assert answer in "\n".join(recover(state).messages)


def test_a_wal_without_its_end_accounts_for_nothing(monkeypatch):
    monkeypatch.setattr(fakes, "SEGMENT_BYTES", 0)
    assert "Possible. Any write" in "\n".join(recover.__wrapped__("current damaged damaged").messages)


@pytest.mark.parametrize(
    ("state", "is_advised"),
    [
        ("current:leak current:leak current:leak", True),
        ("current current:leak current:off", False),
        ("current:leak current:leak empty", False),
        ("current:leak current:hidden current:hidden", False),
    ],
)
def test_no_restart_is_advised_for_a_member_that_the_quorum_may_need(state, is_advised):
    outcome = recover(state)
    assert "connection-limit" in outcome.codes
    assert ("systemctl restart" in flat(outcome.output)) == is_advised
