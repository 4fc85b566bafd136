"""Every command that a refusal offers works, also among several histories, and no user is dropped without a flag.

These hosts have no files, so a command is followed only until a salvage begins. `safeguards.test_offers` goes on from there.
"""

import re
from collections.abc import Iterator

import pytest
from hypothesis import given

from requorum.common.decisions import UNDECIDED
from tests.unit.hosts.diagnosis.generated.adapter import Outcome, recover
from tests.unit.hosts.diagnosis.generated.fakes import name_of
from tests.unit.hosts.diagnosis.generated.model import USERS, World
from tests.unit.hosts.diagnosis.generated.properties import (
    CANNOT_START,
    Violations,
    check,
    drawn,
    follow,
    has_outside_cause,
    is_original,
    kept_writes,
    named,
    source_of,
    states,
)
from tests.unit.safeguards.offers import Offer, find_offers
from tests.unit.safeguards.terminal import read_decisions


def follow_offers(world: World) -> Iterator[tuple[Offer, Outcome]]:
    """Yield each offer of the first refusal, with the outcome of its command and of the one that is printed next."""
    first = recover(world.state, UNDECIDED)
    for problem in first.problems:
        for offer in find_offers(problem.remedy, ""):
            if not re.search("--restore|--to-revision|--rescue", offer.command):
                yield offer, follow(world, recover(world.state, read_decisions(offer.command)))


def no_offer_is_a_dead_end(world: World) -> Violations:
    if has_outside_cause(world):
        return
    for offer, outcome in follow_offers(world):
        if outcome.codes and not outcome.salvages:
            yield outcome, f"the offer {offer.command} ends in a refusal"


def an_offer_that_keeps_less_says_so(world: World) -> Violations:
    acting = [(offer, outcome) for offer, outcome in follow_offers(world) if outcome.acts]
    kept_by_any = {key for _, outcome in acting for key in source_of(world, outcome).disk.committed}
    for offer, outcome in acting:
        if not kept_by_any <= kept_writes(world, outcome) and not offer.states_loss:
            yield outcome, f"the offer {offer.command} does not say that it gives up writes"


def the_printed_command_keeps_every_user(world: World) -> Violations:
    """It may give them up only if they have to be weighed against writes that clients have made since."""
    outcome = follow(world, recover(world.state, UNDECIDED))
    if not outcome.acts:
        return
    source = source_of(world, outcome).disk
    kept = {entry.key for entry in source.log if entry.kind == "user"}
    for host in named(world, *outcome.members, *outcome.others, *outcome.joiners):
        if not host.disk or set(host.disk.users) <= kept:
            continue
        if not outcome.given.accept_loss and name_of(host) not in outcome.given.replace:
            yield outcome, f"the users of {name_of(host)} are dropped without a flag"
        elif is_original(world) and set(source.writes) <= set(host.disk.writes):
            yield outcome, f"the users of {name_of(host)} are given up for nothing"


PROPERTIES = (no_offer_is_a_dead_end, an_offer_that_keeps_less_says_so, the_printed_command_keeps_every_user)


@drawn
@given(state=states())
def test_drawn_states(state):
    for find_violations in PROPERTIES:
        check(find_violations, f"{state} {USERS}")


@pytest.mark.parametrize("kind", CANNOT_START)
@pytest.mark.parametrize("third", ["empty", "bootstrapped", "no-wal"])
def test_a_member_that_cannot_start_has_the_last_users(kind, third):
    for find_violations in PROPERTIES:
        check(find_violations, f"{third} lagging {kind} PURGED {USERS}")


@pytest.mark.parametrize("other", ["bootstrapped-alone+writes", "restored-alone+writes"])
@pytest.mark.parametrize("options", ["", "PURGED"])
def test_the_choice_of_a_history_does_not_pass_over_a_newer_database(other, options):
    world = World(f"no-wal lagging:stopped {other} {options}")
    outcome = follow(world, recover(world.state, UNDECIDED))
    assert outcome.given.survivor == name_of(world.hosts[0])
    assert outcome.salvages
