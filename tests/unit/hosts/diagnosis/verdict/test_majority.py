"""A majority that has its data is neither forced nor reduced below a quorum, unless the operator has decided that."""

from dataclasses import replace

import pytest

from requorum.common.decisions import Decisions
from requorum.etcd.storage.wal.conf_change import ConfChange
from requorum.hosts.diagnosis.assessment.capabilities import REPLACE, Capabilities
from requorum.hosts.diagnosis.marker import member_lines
from requorum.hosts.diagnosis.preflight.stopped import START
from requorum.hosts.diagnosis.verdict.diagnose import diagnose
from requorum.hosts.diagnosis.wording import salvage_command
from requorum.hosts.facts.machine.running import RunningEtcd
from requorum.hosts.operations.marker import marker_for
from requorum.inventory.decisions import with_decisions
from requorum.run.verdict import Verdict
from tests.unit.builders import (
    THREE,
    conf,
    data,
    emptied,
    healthy,
    inventory,
    leaderless,
    member,
    members,
    name,
    names,
    node,
    peer,
    recovery_marker,
    stopped,
    survey,
    unreachable,
)
from tests.unit.hosts.diagnosis.choices import decided
from tests.unit.hosts.diagnosis.messages import advice, codes, proof

FORCING = replace(recovery_marker(), members=member_lines(stopped(0)))


def marked(n, marker=FORCING, before=None):
    return stopped(n, marker=marker_for(before or stopped(n), marker))


def test_a_confirmed_force_is_resumed_only_while_its_survivor_is_named():
    hosts = survey(*map(marked, THREE))
    assert decided(hosts, Decisions(survivor=name(0))).verdict is Verdict.LOST
    diagnosis = decided(hosts, Decisions())
    assert (diagnosis.verdict, diagnosis.to_start) == (Verdict.RESTARTABLE, names(*THREE))


@pytest.mark.parametrize(
    "third",
    [
        pytest.param(stopped(2), id="it was unreachable"),
        pytest.param(marked(2, before=emptied(2)), id="its data was put back"),
        pytest.param(stopped(2, marker=FORCING), id="its earlier state is unknown"),
        pytest.param(marked(2, replace(FORCING, forces=False)), id="its marker is from a repair"),
        pytest.param(marked(2, replace(FORCING, members=FORCING.members[:2])), id="its member was not listed"),
    ],
)
def test_a_confirmed_force_does_not_cover_a_member_whose_data_was_not_known(third):
    diagnosis = decided(survey(marked(0), emptied(1), third), Decisions(survivor=name(0)))
    assert (diagnosis.verdict, diagnosis.to_start) == (Verdict.RESTARTABLE, names(0, 2))


def test_a_confirmed_force_does_not_cover_another_survivor():
    diagnosis = decided(survey(*map(marked, THREE)), Decisions(survivor=name(1)))
    assert (diagnosis.verdict, diagnosis.to_start) == (Verdict.RESTARTABLE, names(*THREE))


def test_a_running_majority_is_forced_only_by_the_flag_and_is_not_reported_as_lost():
    hosts = survey(*map(leaderless, THREE))
    assert codes(decided(hosts, Decisions(), inventory(survivor=0))) == [("members-stopped", "")]
    diagnosis = decided(hosts, Decisions(survivor=name(0)))
    assert (diagnosis.verdict, diagnosis.reported_verdict) == (Verdict.LOST, Verdict.RESTARTABLE)
    assert "only because of `--survivor`" in diagnosis.meaning
    assert "the cause is unknown" in proof(diagnosis)


def test_a_majority_is_not_started_without_the_survivor_that_the_inventory_names():
    diagnosis = decided(survey(stopped(0), stopped(1), emptied(2)), Decisions(), inventory(survivor=2))
    assert (diagnosis.acts, diagnosis.to_start) == (False, ())
    assert "Remove `survivor` from the inventory" in advice(diagnosis)


@pytest.mark.parametrize("survivor", ["", name(0)])
def test_naming_a_survivor_does_not_allow_the_removal_of_a_member_that_the_quorum_needs(survivor):
    """Members 0 and 2 would be left, and member 2 is down."""
    given = with_decisions(inventory(), Decisions(survivor=survivor, replace=names(1)))
    diagnosis = diagnose(given, survey(healthy(0), healthy(1), stopped(2)), capabilities=Capabilities({START, REPLACE}))
    assert (diagnosis.acts, codes(diagnosis)) == (False, [("quorum-depends-on-replaced-member", "")])
    assert not diagnosis.problems[0].decisions


@pytest.mark.parametrize(("survivor", "acts"), [("", False), (name(0), True)])
def test_a_cluster_shrinks_to_one_member_only_if_that_is_named(survivor, acts):
    given = with_decisions(inventory(), Decisions(survivor=survivor, replace=names(1, 2)))
    assert diagnose(given, survey(*map(healthy, THREE)), capabilities=Capabilities({REPLACE})).acts == acts


@pytest.mark.parametrize(("third", "is_safe"), [(leaderless(2), True), (emptied(2), False)])
def test_a_restart_is_advised_only_if_no_emptied_voter_could_join_the_election(third, is_safe):
    exhausted = replace(leaderless(0), running=RunningEtcd(open_files=1024, file_limit=1024))
    diagnosis = decided(survey(exhausted, leaderless(1), third), Decisions())
    assert not diagnosis.acts
    assert ("systemctl restart" in advice(diagnosis)) == is_safe


def test_a_member_whose_forced_start_elected_no_leader_is_not_called_unusable():
    removals = tuple(ConfChange(100 + n, "remove", node(n), "", (), forced=True) for n in (1, 2))
    begun = stopped(0, data(0, last=(2, 102), commit=100, consistent=100, changes=removals))
    diagnosis = decided(survey(begun, emptied(1), emptied(2)), Decisions())
    assert (diagnosis.verdict, diagnosis.survivor) == (Verdict.LOST, name(0))
    assert "A forced start began but elected no leader" in proof(diagnosis)
    assert "another member's data" not in proof(diagnosis)


def with_exchanged_hosts(**values):
    """Return a survey in which member 1 runs on host 1, although the inventory has its addresses on host 2."""
    listed = (member(0), replace(member(2), id=node(1), name="m1"), replace(member(1), id=node(2), name="m2"))
    second = replace(stopped(1, data(1, listed, **values)), conf=conf(1, ETCD_INITIAL_ADVERTISE_PEER_URLS=peer(2)))
    third = replace(emptied(2), conf=conf(2, ETCD_INITIAL_ADVERTISE_PEER_URLS=peer(1)))
    return survey(stopped(0, data(0, listed, **values)), second, third)


def test_a_voter_on_the_wrong_host_does_not_complete_a_majority():
    diagnosis = decided(with_exchanged_hosts(), Decisions())
    assert (diagnosis.acts, diagnosis.to_start) == (False, ())
    assert diagnosis.problems[-1].decisions == Decisions(survivor=name(0))


def test_a_salvage_is_offered_if_the_members_can_be_neither_started_nor_forced():
    diagnosis = decided(with_exchanged_hosts(stale=True), Decisions())
    assert (diagnosis.acts, codes(diagnosis)[-1]) == (False, ("members-stopped", ""))
    assert salvage_command() in advice(diagnosis)


@pytest.mark.parametrize(("lost", "acts"), [((), False), (names(3), True)])
def test_no_force_while_a_voter_from_an_uncommitted_addition_may_be_running(lost, acts):
    added = ConfChange(100, "add", node(3), "m3", (peer(3),))
    hosts = survey(stopped(0, data(0, members(*THREE), changes=(added,))), emptied(1), emptied(2), unreachable(3))
    diagnosis = decided(hosts, Decisions(lost=lost))
    assert diagnosis.acts == acts
    assert (name(3) in [host for _, host in codes(diagnosis)]) != acts
