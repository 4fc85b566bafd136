"""What the choice of a survivor must not override, and what it must not need."""

from dataclasses import replace

import pytest

from requorum.common.decisions import Decisions
from requorum.etcd.storage.data_dir import Crash, unreadable
from requorum.etcd.survival.comparison import Shortfall
from requorum.hosts.diagnosis.assessment.capabilities import Capabilities
from requorum.hosts.diagnosis.hazards.deleted_data import processes_to_save
from requorum.hosts.diagnosis.verdict.diagnose import diagnose
from requorum.hosts.facts.machine.activity import State
from requorum.hosts.facts.machine.nearby_data import NearbyData
from requorum.hosts.facts.state.v2_api import parse
from requorum.run.verdict import Verdict
from tests.unit.builders import (
    conf,
    data,
    emptied,
    healthy,
    inventory,
    members,
    name,
    names,
    peer,
    recovery_marker,
    stopped,
    survey,
    unreachable,
)
from tests.unit.hosts.diagnosis.choices import decided, keeping
from tests.unit.hosts.diagnosis.hazards.deleted_files import with_open_files
from tests.unit.hosts.diagnosis.hazards.nearby_copies import BAK, near, wal_data
from tests.unit.hosts.diagnosis.messages import codes
from tests.unit.hosts.diagnosis.verdict.leaderless_members import running

NOTHING_LOST = Capabilities(compare=lambda *_: Shortfall())


def alone(n):
    return healthy(n, members(n), leader=n, cluster=7)


def test_one_equal_key_does_not_make_a_running_cluster_related():
    hosts = survey(*map(healthy, range(3)), replace(alone(3), conf=conf(3, [3])))
    capabilities = Capabilities(compare=lambda *_: Shortfall(9, has_common_key=True))
    [problem] = diagnose(inventory(4, survivor=0, accept_loss=True), hosts, capabilities=capabilities).problems
    assert problem.decisions.replace == names(3)


def test_a_history_whose_uninspected_members_run_needs_a_choice():
    old = replace(stopped(1), listening_peer_urls=(peer(2),))
    assert codes(diagnose(inventory(), survey(alone(0), old, unreachable(2)), capabilities=NOTHING_LOST)) == [
        ("split-history", "")
    ]


def test_a_majority_that_has_the_named_data_is_started():
    crashing = stopped(0, replace(data(0), crash=Crash("panic")))
    found = decided(survey(crashing, stopped(1), stopped(2)), keeping(0))
    assert (found.verdict, found.acts, found.joiners) == (Verdict.RESTARTABLE, True, names(0))


def test_a_key_in_the_inventory_does_not_prefer_a_copy_to_the_quorum():
    hosts = survey(stopped(0, data(1)), healthy(1, leader=1), healthy(2, leader=1))
    assert diagnose(inventory(survivor=0), hosts, capabilities=NOTHING_LOST).other_cluster == names(0)


def test_a_key_in_the_inventory_does_not_force_a_running_majority():
    found = decided(survey(*map(running, range(3))), Decisions(), inventory(survivor=0))
    assert codes(found) == [("members-stopped", "")]


def test_v2_keys_that_are_only_in_memory_need_a_flag():
    hosts = [replace(with_open_files(healthy(n)), v2=parse("served=yes\nkeys=yes")) for n in range(3)]
    assert not processes_to_save(hosts)
    assert diagnose(inventory(), survey(*hosts)).problems[0].decisions == Decisions(accept_loss=True)
    assert len(processes_to_save(hosts, accepts_loss=True)) == 3
    assert list(processes_to_save([healthy(0), healthy(1), hosts[2]])) == [name(2)]


def test_another_history_is_not_fenced_before_its_deleted_files_are_saved():
    found = decided(survey(healthy(0), healthy(1), with_open_files(alone(2))), keeping(0))
    assert codes(found) == [("data-dir-deleted", name(2))]


def test_the_decisions_after_putting_a_copy_back_are_known_beforehand():
    copy = replace(near(BAK), nearby_data=(NearbyData(BAK, wal_data(1)),))
    found = decided(survey(emptied(0), copy, stopped(2, unreadable("torn"))), Decisions(survivor=name(1)))
    assert codes(found) == [("data-not-in-place", name(1)), ("data-damaged", name(2))]


def test_an_unmounted_disk_is_not_given_up_with_another_history():
    machine = replace(stopped(2).machine, unmounted=("/var/lib/etcd",))
    hidden = replace(stopped(2, unreadable(machine.data_hidden)), machine=machine)
    assert ("data-inaccessible", name(2)) in codes(decided(survey(stopped(0), alone(1), hidden), keeping(0)))


@pytest.mark.parametrize("second", [emptied(1), stopped(1)])
def test_a_stuck_disk_is_named_before_a_start_or_a_forced_start(second):
    found = decided(survey(running(0, State.STUCK_IN_IO), second, emptied(2)), Decisions())
    assert codes(found) == [("disk-not-responding", name(0))]


@pytest.mark.parametrize(("last", "survivor"), [(100, 0), (101, 1)])
def test_only_more_data_displaces_the_marked_survivor(last, survivor):
    five = members(*range(5))
    marked = stopped(0, data(0, five, commit=99, consistent=99), marker=recovery_marker())
    hosts = survey(marked, stopped(1, data(1, five, last=(2, last))), *map(emptied, (2, 3, 4)))
    assert diagnose(inventory(5), hosts).survivor == name(survivor)
