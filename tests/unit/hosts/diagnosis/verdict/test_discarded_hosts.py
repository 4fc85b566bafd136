"""The hosts of a discarded history are fenced and replaced. Their data says nothing about the members that are kept."""

from dataclasses import replace

import pytest

from requorum.common.decisions import Decisions
from requorum.etcd.storage.wal.conf_change import ConfChange
from requorum.etcd.survival.comparison import Shortfall
from requorum.hosts.diagnosis.assessment.capabilities import Capabilities
from requorum.hosts.diagnosis.assessment.hosts import BOOTSTRAPPED, OTHER_HISTORY
from requorum.hosts.diagnosis.hazards.misplaced_data import COPY_PREFIX
from requorum.hosts.diagnosis.preflight.stopped import START
from requorum.hosts.diagnosis.verdict.diagnose import diagnose
from requorum.hosts.facts.machine.nearby_data import NearbyData
from requorum.inventory.decisions import with_decisions
from requorum.run.loss import Unread
from requorum.run.verdict import Verdict
from tests.unit.builders import (
    conf,
    data,
    emptied,
    healthy,
    inventory,
    leaderless,
    machine,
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
from tests.unit.hosts.diagnosis.assessment.two_clusters import new, old, serving
from tests.unit.hosts.diagnosis.choices import keeping
from tests.unit.hosts.diagnosis.messages import advice, codes, proof, text
from tests.unit.hosts.diagnosis.verdict.other_history import FOREIGN, OTHER

any_other_history = pytest.mark.parametrize("other", OTHER.values(), ids=OTHER)


def decided(hosts, flags, given=None):
    """Return the diagnosis of a run with these flags. Its comparison is a fake that always finds missing writes."""
    capabilities = Capabilities({START}, compare=lambda kept, other: Shortfall(9))
    return diagnose(with_decisions(given or inventory(len(hosts)), flags), hosts, capabilities=capabilities)


def assert_is_replaced(diagnosis):
    assert (codes(diagnosis), diagnosis.acts, diagnosis.survivor) == ([], True, name(0)), text(diagnosis)
    assert diagnosis.other_cluster == names(2)
    assert name(2) in diagnosis.others
    assert name(2) in diagnosis.joiners
    assert not {name(0), name(1)} & set(diagnosis.stale_members)
    assert not diagnosis.settling


@any_other_history
def test_a_discarded_voter_does_not_count_for_a_majority(other):
    diagnosis = decided(survey(stopped(0, old(0)), emptied(1), other), keeping(0))
    assert_is_replaced(diagnosis)
    assert (diagnosis.verdict, diagnosis.is_force_chosen, diagnosis.members) == (Verdict.LOST, False, names(0))


@any_other_history
def test_a_majority_is_restarted_without_the_discarded_voter(other):
    diagnosis = decided(survey(stopped(0, old(0)), stopped(1, old(1)), other), keeping(0))
    assert_is_replaced(diagnosis)
    assert (diagnosis.verdict, diagnosis.to_start) == (Verdict.RESTARTABLE, names(0, 1))
    assert diagnosis.removals == members(2)
    assert "has committed Raft index" not in diagnosis.loss  # The indexes of two histories cannot be compared.


@any_other_history
def test_a_quorum_removes_the_discarded_voter_and_does_not_start_it(other):
    diagnosis = decided(survey(serving(0, old(0)), serving(1, old(1)), other), keeping(0))
    assert_is_replaced(diagnosis)
    assert (diagnosis.verdict, diagnosis.members, diagnosis.to_start) == (Verdict.DEGRADED, names(0, 1), ())
    assert diagnosis.removals == members(2)
    assert f"Member m2 on {name(2)} does not respond." in diagnosis.proof


@any_other_history
@pytest.mark.parametrize("second", [emptied(1), stopped(1, old(1))], ids=["force", "restart"])
def test_the_evidence_says_why_the_data_is_discarded(other, second):
    diagnosis = decided(survey(stopped(0, old(0)), second, other), keeping(0))
    [line] = [line for line in diagnosis.proof if line.startswith(f"m2 on {name(2)}: ")]
    assert OTHER_HISTORY in line or BOOTSTRAPPED in line
    assert "has no WAL" not in text(diagnosis)


def test_discarded_data_is_no_way_out_if_the_kept_data_is_unreadable():
    damaged = stopped(0, replace(old(0), error="its database is corrupt"))
    diagnosis = decided(survey(damaged, emptied(1), OTHER["bootstrapped and stopped"]), keeping(0))
    assert (codes(diagnosis), diagnosis.acts) == ([("no-usable-data", "")], False)
    assert f"{name(2)}: {BOOTSTRAPPED}" in proof(diagnosis) + diagnosis.problems[0].summary
    assert "has no WAL" not in text(diagnosis) + diagnosis.problems[0].summary


def test_discarding_the_survivor_of_an_earlier_recovery_takes_the_flag():
    """Its writes since the forced start are lost, and a key in the inventory may be left from that recovery."""
    forced = replace(stopped(2, data(2, members(2), cluster=0xC2)), forced_by=recovery_marker(2))
    hosts = survey(stopped(0), stopped(1), forced)
    refusal = decided(hosts, Decisions(), inventory(survivor=0, accept_loss=True))
    assert codes(refusal) == [("forced-data-lost", name(2))]
    assert OTHER_HISTORY in refusal.problems[0].summary
    assert "has no WAL" not in refusal.problems[0].summary
    assert decided(hosts, keeping(0)).acts


@pytest.mark.parametrize("kind", ["bootstrapped and serving", "forced by hand", "far ahead"])
def test_a_refusal_asks_that_the_discarded_voter_stays_stopped(kind):
    """The operator is about to bring up host 1, for which the discarded member would vote."""
    diagnosis = decided(survey(stopped(0, old(0)), unreachable(1), OTHER[kind]), keeping(0))
    assert not diagnosis.acts
    assert codes(diagnosis)[0] == ("emptied-voter-not-stopped", name(2))


@pytest.mark.parametrize(("third", "is_advised"), [(leaderless(2), True), (stopped(2, FOREIGN), False)])
def test_no_restart_is_advised_while_another_history_could_win_the_election(third, is_advised):
    diagnosis = diagnose(inventory(survivor=0, accept_loss=True), survey(leaderless(0), leaderless(1), third))
    assert not diagnosis.acts
    assert ("A restart keeps the data" in advice(diagnosis)) == is_advised


def test_a_fence_on_a_discarded_host_is_no_sign_of_a_recovery_elsewhere():
    five = members(*range(5))
    kept = [stopped(n, data(n, five)) for n in (0, 1, 3)]
    hosts = survey(*kept, stopped(2, FOREIGN, fenced=True), unreachable(4))
    assert [host for _, host in codes(decided(hosts, keeping(0)))] == [name(4)]


def test_a_named_survivor_that_serves_an_empty_cluster_is_not_taken_for_a_member():
    blank = replace(serving(3, new(3, (3,), revision=1, cluster=0xC2)), conf=conf(3))
    diagnosis = decided(survey(*(serving(n, old(n)) for n in range(3)), blank), keeping(3))
    assert (codes(diagnosis), diagnosis.acts) == ([("survivor-not-member", "")], False)


def test_unread_data_next_to_a_bootstrapped_cluster_prevents_a_forced_start():
    other = replace(stopped(2, new(2)), machine=machine(2, nearby_data=("/old",)))
    hosts = survey(stopped(0, old(0)), emptied(1), other)
    diagnosis = diagnose(inventory(survivor=0, accept_loss=True), hosts)
    assert not diagnosis.acts
    assert ("misplaced-data", name(2)) in codes(diagnosis)


def test_a_copy_that_is_ahead_of_the_quorum_prevents_the_replacement_of_a_discarded_host():
    newer = NearbyData("/old", data(2, last=(2, 200), commit=200, consistent=200, revision=120))
    other = replace(stopped(2, FOREIGN), nearby_data=(newer,), left_behind=(newer,))
    diagnosis = diagnose(inventory(survivor=0, accept_loss=True), survey(healthy(0), healthy(1), other))
    assert (diagnosis.acts, [host for _, host in codes(diagnosis)]) == (False, [name(2)])


def test_a_learner_is_not_kept_because_another_history_has_its_id():
    listed = (member(0), member(1), member(2, learner=True))
    hosts = survey(stopped(0, data(0, listed)), stopped(1, data(1, listed)), stopped(2, FOREIGN))
    diagnosis = decided(hosts, keeping(0))
    assert_is_replaced(diagnosis)
    assert diagnosis.removals == listed[2:]


def test_a_discarded_host_is_not_fenced_ahead_of_the_confirmation_as_a_removed_member():
    """It has continued without knowing of its removal, so it may have clients and writes of its own."""
    removal = ConfChange(90, "remove", node(2), "", ())
    kept = [stopped(n, data(n, members(0, 1), changes=(removal,), removed=(node(2),))) for n in (0, 1)]
    diagnosis = decided(survey(*kept, stopped(2)), keeping(0))
    assert_is_replaced(diagnosis)
    assert diagnosis.stale_members == ()


def test_the_damaged_survivor_of_an_unfinished_recovery_can_be_discarded():
    hosts = survey(stopped(0, marker=recovery_marker(2)), emptied(1), OTHER["damaged"])
    assert_is_replaced(decided(hosts, keeping(0)))


def test_a_copy_that_was_put_back_on_a_discarded_host_does_not_make_the_loss_unknown():
    other = replace(stopped(2, FOREIGN), machine=machine(2, data_entries=("member", f"{COPY_PREFIX}900-r1")))
    kept = [leaderless(n, data(n, members(0, 1))) for n in (0, 1)]
    assert decided(survey(*kept, other), keeping(0)).possible_loss.unread is Unread.ALL_READ


def test_a_running_copy_is_not_taken_for_the_voter_that_the_quorum_depends_on():
    """It disturbs member 1, which responds again once the copy is fenced."""
    diagnosis = decided(survey(serving(0, old(0)), leaderless(1, old(1)), leaderless(2, old(1))), keeping(0))
    assert_is_replaced(diagnosis)
    assert diagnosis.to_start == names(1)


def test_a_discarded_copy_does_not_show_that_the_real_member_is_down():
    """Host 1 has a copy of member 2, whose own host is not in the inventory and may be running."""
    hosts = survey(stopped(0, old(0)), stopped(1, old(2)))
    diagnosis = decided(hosts, keeping(0))
    assert (diagnosis.verdict, diagnosis.acts) == (Verdict.UNPROVEN, False)
    assert "m2: Its host is not in the inventory. The member may be running." in diagnosis.proof
