"""Whose data is kept under the CORRUPT alarm, if the members that respond could not be compared."""

from dataclasses import replace

import pytest

from requorum.common.decisions import Decisions
from requorum.hosts.diagnosis.assessment.capabilities import REPLACE
from requorum.hosts.diagnosis.assessment.versions import HAS_MORE, NOT_COMPARED, find_disagreement
from requorum.run.diagnosis import RepairWork
from tests.unit.builders import healthy, inventory, members, name, names, node, recovery_marker, stopped

REPLACING = replace(recovery_marker(), repairs=(RepairWork(REPLACE, names(1), ((f"{node(1):x}", HAS_MORE),)),))


def alarmed(n, listed=None, marker=None):
    facts = healthy(n, listed, marker=marker)
    return replace(facts, api=replace(facts.api, status=replace(facts.api.status, errors=("alarm:CORRUPT",))))


@pytest.mark.parametrize(
    ("declared", "hosts"),
    [
        (inventory(), [alarmed(0), alarmed(1)]),
        (inventory(survivor=2), [alarmed(0), alarmed(1), stopped(2)]),
        (inventory(), [alarmed(0, members(0))]),
        (inventory(), [alarmed(0, marker=REPLACING), alarmed(2)]),
    ],
    ids=["no survivor", "stopped survivor", "only member", "resumed with two members"],
)
def test_no_member_is_trusted_without_a_choice(declared, hosts):
    assert find_disagreement(declared, hosts) is None


@pytest.mark.parametrize("accept_loss", [False, True])
def test_each_uncompared_member_may_have_writes_that_the_survivor_lacks(accept_loss):
    found = find_disagreement(inventory(survivor=0, accept_loss=accept_loss), [alarmed(0), alarmed(1), stopped(2)])
    assert (found.hosts, found.rejected) == (names(0, 1), {name(1): HAS_MORE, name(2): NOT_COMPARED})
    refusals = [(problem.code, problem.decisions) for problem in found.problems]
    assert refusals == ([] if accept_loss else [("diverged-member-ahead", Decisions(accept_loss=True))])


def test_resumed_replacement_keeps_the_last_member_without_a_new_choice():
    found = find_disagreement(inventory(), [alarmed(0, members(0), REPLACING)])
    assert (found.hosts, found.rejected, found.problems) == (names(0), {}, ())
