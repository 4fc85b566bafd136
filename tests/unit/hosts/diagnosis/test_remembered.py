"""A remembered `--accept-loss` covers only the loss that the operator saw, and a resumed run says what it remembers."""

from dataclasses import replace

import pytest

from requorum.common.decisions import UNDECIDED, Decisions
from requorum.hosts.diagnosis.remembered import recall_decisions, record_decisions
from requorum.inventory.decisions import with_decisions
from tests.unit.builders import (
    data,
    emptied,
    healthy,
    inventory,
    member,
    members,
    name,
    names,
    node,
    recovery_marker,
    stopped,
    survey,
    unreachable,
)
from tests.unit.hosts.procedures.restore.restores import ALL, marker_of

ACCEPTED = Decisions(survivor=name(0), accept_loss=True)
BEFORE = (stopped(0), stopped(1), emptied(2))


def recall(*now, before=BEFORE, typed=UNDECIDED):
    """Return what a resumed run recalls of the flags that were given when the hosts were as in `before`."""
    decided = record_decisions(with_decisions(inventory(), ACCEPTED), survey(*before), name(0), [])
    marker = replace(recovery_marker(), decided=decided)
    hosts = survey(replace(now[0], marker=marker), *now[1:])
    return recall_decisions(with_decisions(inventory(), typed), hosts, [marker])


def test_the_operator_is_told_which_flags_apply_without_being_typed():
    recalled = recall(*BEFORE, typed=Decisions(survivor=name(0)))
    assert recalled.decisions == ACCEPTED
    assert recalled.notes == (f"Remembered from recovery {recovery_marker().recovery}: `--accept-loss`.",)
    assert recall(*BEFORE, typed=ACCEPTED).notes == ()


@pytest.mark.parametrize("typed", [Decisions(lost=names(0)), Decisions(survivor=name(1))], ids=str)
def test_an_acceptance_ends_with_its_survivor(typed):
    assert not recall(*BEFORE, typed=typed).decisions.accept_loss


@pytest.mark.parametrize(
    ("now", "applies"),
    [
        pytest.param((stopped(0), unreachable(1), emptied(2)), True, id="a host is unreachable"),
        pytest.param((stopped(0), emptied(1), emptied(2)), True, id="a host has been emptied"),
        pytest.param((stopped(0), stopped(1, data(1, revision=51)), emptied(2)), True, id="a database has caught up"),
        pytest.param((stopped(0, data(0, revision=51)), *BEFORE[1:]), True, id="the survivor has more"),
        pytest.param((stopped(0, data(0, revision=49)), *BEFORE[1:]), False, id="the survivor has less"),
        pytest.param((stopped(0), stopped(1, data(1, last=(2, 101))), emptied(2)), False, id="a WAL has grown"),
        pytest.param((stopped(0), stopped(1), stopped(2)), False, id="data has appeared"),
    ],
)
def test_an_acceptance_ends_when_more_would_be_lost(now, applies):
    assert recall(*now).decisions.accept_loss == applies


@pytest.mark.parametrize(
    ("second", "applies"),
    [
        pytest.param(healthy(1), True, id="it follows the survivor"),
        pytest.param(healthy(1, members(1), leader=1), False, id="it serves a cluster of its own"),
        pytest.param(stopped(1), False, id="it is stopped"),
    ],
)
def test_new_writes_are_no_new_loss_only_on_a_member_of_the_survivors_cluster(second, applies):
    before = (stopped(0), stopped(1, data(1, last=(2, 90), commit=90, consistent=90, revision=45)), emptied(2))
    assert recall(healthy(0), second, emptied(2), before=before).decisions.accept_loss == applies


def test_the_data_of_a_member_that_has_joined_since_is_no_new_loss():
    listed = (member(0), replace(member(2), id=node(18)))
    joined = stopped(2, data(18, listed))
    assert recall(healthy(0, listed), stopped(1), joined).decisions.accept_loss


@pytest.mark.parametrize("work", [{}, {"restores": True}, {"aborts": True}], ids=str)
def test_a_skipped_site_step_stays_skipped(work):
    skipping = Decisions(skip_step=("page",))
    decided = record_decisions(with_decisions(inventory(), skipping), survey(*BEFORE), name(0), [])
    marker = replace(recovery_marker(), decided=decided)
    hosts = survey(replace(BEFORE[0], marker=marker), *BEFORE[1:])
    assert recall_decisions(inventory(), hosts, [marker], **work).decisions == skipping


@pytest.mark.parametrize(
    ("second", "applies"),
    [
        pytest.param(stopped(1), True, id="nothing has changed"),
        pytest.param(stopped(1, data(1, last=(2, 101))), False, id="the old cluster has taken a write"),
        pytest.param(stopped(1, data(7, cluster=ALL.cluster_id, last=(2, 101))), True, id="it has the restored data"),
    ],
)
def test_an_acceptance_for_a_restore_ends_when_the_old_cluster_has_more(second, applies):
    accepting = with_decisions(inventory(), Decisions(accept_loss=True))
    marker = replace(marker_of(ALL), decided=record_decisions(accepting, survey(*BEFORE), name(0), []))
    hosts = survey(replace(BEFORE[0], marker=marker), second, BEFORE[2])
    assert recall_decisions(inventory(), hosts, [marker], restores=True).decisions.accept_loss == applies
