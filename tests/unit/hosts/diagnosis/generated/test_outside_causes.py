"""A start that fails for a cause outside the data never leads to more than a stopped etcd would.

Each state is compared with the one in which the same hosts are merely stopped, which `test_properties` covers.
"""

import re
from dataclasses import replace

import pytest
from hypothesis import given
from hypothesis import strategies as st

from requorum.common.decisions import Decisions
from requorum.common.problems import Evidence, Problem
from requorum.etcd.storage.data_dir import Crash, Trial
from requorum.hosts.diagnosis.verdict import restart
from tests.unit.hosts.diagnosis.generated import fakes, journals, outside_states, properties
from tests.unit.hosts.diagnosis.generated.adapter import Outcome, recover
from tests.unit.hosts.diagnosis.generated.fakes import name_of
from tests.unit.hosts.diagnosis.generated.model import CAUSES, CIRCUMSTANCES, World
from tests.unit.hosts.diagnosis.generated.outside_states import SPREADS, commands, decode_outside_state
from tests.unit.hosts.diagnosis.generated.properties import Violations, check, drawn, is_whole, kept_writes

pytestmark = pytest.mark.slow

NAMES = {
    "bad-flag": journals.FLAG,
    "no-memory": "memory limit",
    "slow-start": "start timeout",
    "unmounted": "mount /var/lib/etcd",
    "bad-key": f"{journals.KEY} (owner root:root, mode 600)",
    "wrapper": "status 78",
}
EXAMPLES = (
    "current:wrapper empty empty",
    "current:wrapper current:wrapper empty ONCE TRIED",
    "current:no-memory current current:off",
    "current:unmounted current:unmounted lagging:stopped PURGED",
    "current:unmounted current:unmounted forced-lagging",
    "empty current:unlisted lagging:unmounted TRIED",
)


def merely_stopped(world: World) -> World:
    words = (word for word in world.state.split() if word not in CIRCUMSTANCES)
    return World(re.sub(f":({'|'.join(CAUSES)})", ":stopped", " ".join(words)))


def given_up(world: World, outcome: Outcome) -> set[str]:
    """Return what an outcome does, or asks for, that leaves data behind."""
    flags, with_data = outcome.given | outcome.asked, {name_of(host) for host in world.reached if host.has_usable_data}
    dropped = with_data & {*flags.lost, *flags.replace, *((*outcome.joiners, *outcome.others) * outcome.acts)}
    actions = {
        "a forced start": outcome.forces,
        "a salvage": outcome.salvages or "--to-revision" in outcome.output,
        "the choice of a survivor": flags.survivor,
        "a loss": flags.accept_loss,
    }
    return {*(action for action, is_taken in actions.items() if is_taken), *(f"dropping {name}" for name in dropped)}


def a_failed_start_gives_up_no_data(world: World) -> Violations:
    """After a failed start, `--survivor` is the operator's way to ask for a forced one. It must not be recommended for that."""
    needed = {one for outcome in commands(merely_stopped(world)) for one in given_up(world, outcome)}
    for outcome in commands(world):
        if needless := given_up(world, outcome) - needed:
            yield outcome, f"the failed start leads to {', '.join(sorted(needless))}"


def a_refusal_names_the_cause(world: World) -> Violations:
    outcome, causes = recover(world.state), {host.cause for host in world.hosts if host.cause}
    is_named = any(NAMES[cause] in " ".join(outcome.output.split()) for cause in causes)
    if outcome.codes and not is_named and not recover(merely_stopped(world).state).codes:
        yield outcome, "the cause is not named"


def without_the_cause_the_same_command_ends_the_outage(world: World) -> Violations:
    """The service log and the markers still show the failed starts."""
    stopped, after = merely_stopped(world), World(f"{world.state} REMOVED")
    for expected in commands(stopped):
        outcome = recover(after.state, expected.given)
        if not expected.codes and outcome.codes:
            yield outcome, "a cause that has gone prevents the start"
        elif not expected.codes and not is_whole(after, outcome):
            yield outcome, "the cluster does not become whole"
        elif not expected.codes and not kept_writes(stopped, expected) <= kept_writes(after, outcome):
            yield outcome, "writes are dropped"
        elif not expected.codes and not given_up(after, outcome) <= given_up(stopped, expected):
            yield outcome, "a cause that has gone costs data"


def messages_are_complete_and_said_once(world: World) -> Violations:
    return properties.find_bad_messages(commands(world))


PROPERTIES = (
    a_failed_start_gives_up_no_data,
    a_refusal_names_the_cause,
    without_the_cause_the_same_command_ends_the_outage,
    messages_are_complete_and_said_once,
    properties.advice_that_gives_up_data_has_true_evidence,
)


@pytest.mark.parametrize("find_violations", PROPERTIES)
@drawn
@given(state=st.binary(min_size=27, max_size=27).map(decode_outside_state))
def test_drawn_states(find_violations, state):
    check(find_violations, state)


@pytest.mark.parametrize("state", EXAMPLES)
def test_examples(state):
    for find_violations in PROPERTIES:
        check(find_violations, state)


@pytest.mark.parametrize("spread", SPREADS)
@pytest.mark.parametrize("cause", CAUSES)
def test_a_lasting_cause_is_refused_until_it_is_removed(cause, spread):
    """The properties would hold trivially if every such run started etcd again, or if stopped members were replaced."""
    world = World(state := spread.format(cause))
    for find_violations in PROPERTIES:
        check(find_violations, state)
    refused, ended = recover(state), recover(f"{state} REMOVED")
    assert refused.codes
    assert not refused.asked
    assert (ended.acts, len(ended.members), given_up(world, ended)) == (True, len(world.hosts), set())


def _recommend_flags(monkeypatch):
    explain = restart.exit_problem

    def blame(facts):
        return replace(explain(facts), decisions=Decisions(lost=(facts.name,)), evidence=Evidence.DAMAGED_DATA)

    monkeypatch.setattr(restart, "exit_problem", blame)


def _blame_the_data(monkeypatch):
    monkeypatch.setattr(fakes.FakeHosts, "try_copy", lambda *_: Trial(crash=Crash("it did not start")))


def _say_nothing(monkeypatch):
    monkeypatch.setattr(restart, "exit_problem", lambda facts: Problem("member-exits", facts.name, "It said: "))


def _remember_forever(monkeypatch):
    monkeypatch.setattr(restart, "is_start_futile", lambda facts, **_: facts.ending is not None)


@pytest.mark.parametrize("state", ["current current current:wrapper", "current current:wrapper current:wrapper"])
@pytest.mark.parametrize(
    ("break_product", "find_violations", "fault"),
    [
        (_recommend_flags, a_failed_start_gives_up_no_data, "the failed start leads to"),
        (_recommend_flags, properties.advice_that_gives_up_data_has_true_evidence, "with the evidence"),
        (_blame_the_data, a_failed_start_gives_up_no_data, "dropping etcd-2"),
        (_say_nothing, a_refusal_names_the_cause, "the cause is not named"),
        (_say_nothing, messages_are_complete_and_said_once, "nothing follows"),
        (_remember_forever, without_the_cause_the_same_command_ends_the_outage, "a cause that has gone"),
    ],
)
def test_each_property_can_fail(break_product, find_violations, fault, state, monkeypatch):
    break_product(monkeypatch)
    monkeypatch.setitem(globals(), "recover", recover.__wrapped__)
    for module in (outside_states, properties):
        monkeypatch.setattr(module, "recover", recover)
    with pytest.raises(AssertionError, match=fault):
        check(find_violations, state)
