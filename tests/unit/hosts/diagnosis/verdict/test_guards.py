"""Single guards of the verdict. Each case differs in one fact from a state that passes them."""

from dataclasses import replace

import pytest

from requorum.etcd.storage.data_dir import Crash
from requorum.etcd.storage.wal.conf_change import ConfChange
from requorum.hosts.diagnosis.verdict.diagnose import diagnose
from requorum.hosts.diagnosis.verdict.members import ClassifiedMember, MemberState, classify, classify_outage
from requorum.hosts.diagnosis.verdict.moves import may_elect, without_moved
from requorum.hosts.diagnosis.verdict.restart import can_restart
from requorum.hosts.diagnosis.verdict.rules import _may_be_voting
from requorum.hosts.diagnosis.verdict.unstarted import is_in_every_quorum, unstarted_on_disk
from requorum.hosts.diagnosis.verdict.without_quorum import _is_accounted_for
from requorum.hosts.facts.network.addresses import Move
from tests.unit.builders import (
    THREE,
    data,
    emptied,
    healthy,
    inventory,
    leaderless,
    member,
    members,
    name,
    node,
    peer,
    process,
    recovery_marker,
    stopped,
    survey,
)


def classified(*hosts):
    return classify(inventory(len(hosts)), survey(*hosts))


def moved(facts, **values):
    return replace(facts, move=replace(Move(("192.0.2.1",), "192.0.2.2", facts.conf), **values))


@pytest.mark.parametrize(
    ("host", "move", "counts"),
    [
        (stopped(0), {}, True),
        (stopped(0), {"new": ""}, False),
        (stopped(0), {"settings": {"listen-peer-urls": peer(0)}}, False),
        (stopped(0), {"certificates": ("peer",)}, False),
        (stopped(0), {"is_reachable": False}, False),
        (leaderless(0), {}, False),
        (leaderless(0), {"old": ()}, True),
        (replace(leaderless(0), forced_by=recovery_marker()), {}, True),
    ],
)
def test_a_moved_member_counts_for_the_quorum_only_if_a_start_is_enough(host, move, counts):
    host = moved(host, **{"is_reachable": True, **move})
    outage = classify_outage(classified(host, stopped(1), stopped(2)))
    assert (name(0) in without_moved(outage).intact) == counts


@pytest.mark.parametrize(
    ("move", "may"),
    [
        ({}, False),
        ({"is_reachable": True}, True),
        ({"is_inferred": True}, True),
        ({"is_reachable": True, "cannot_bind": True}, False),
    ],
)
def test_moved_members_may_elect_a_leader_if_one_can_be_found(move, may):
    hosts = classified(moved(leaderless(0), **move), moved(leaderless(1)), stopped(2))
    assert may_elect(classify_outage(hosts)) == may


def test_an_only_voter_may_elect_itself_after_a_move():
    assert may_elect(classify_outage(classified(moved(leaderless(0, data(0, members(0)))))))


def with_wal(stored, *, offset=10, torn=False):
    return replace(stored, log=replace(stored.log, torn=torn, end=replace(stored.log.end, offset=offset, size=11)))


@pytest.mark.parametrize(
    ("stored", "is_known"),
    [
        pytest.param(with_wal(data(1, commit=100)), True, id="whole"),
        pytest.param(replace(with_wal(data(1)), crash=Crash("panic")), True, id="damaged database"),
        pytest.param(replace(with_wal(data(1)), crash=Crash("panic", is_damaged=False)), False, id="contradicted"),
        pytest.param(None, False, id="no data"),
        pytest.param(replace(data(1), log=None), False, id="no WAL"),
        pytest.param(with_wal(data(2)), False, id="another member"),
        pytest.param(with_wal(data(1, cluster=0xC2)), False, id="another cluster"),
        pytest.param(with_wal(data(1), offset=11), False, id="truncated"),
        pytest.param(with_wal(data(1), torn=True), False, id="torn"),
        pytest.param(with_wal(data(1, consistent=101)), False, id="behind its database"),
        pytest.param(with_wal(data(1, last=(2, 101))), False, id="ahead of the survivor"),
    ],
)
def test_a_replaced_voter_is_accounted_for_only_by_its_own_whole_wal(stored, is_known):
    [survivor] = classified(stopped(0)).candidates
    voter = ClassifiedMember(member(1), name(1), replace(stopped(1), data=stored), MemberState.REPLACED)
    assert _is_accounted_for(voter, survivor) == is_known
    assert not _is_accounted_for(replace(voter, state=MemberState.NO_USABLE_DATA), survivor)


@pytest.mark.parametrize(
    ("others", "is_safe"),
    [
        ((healthy(1), healthy(2)), True),
        ((healthy(1), leaderless(2)), False),
        ((leaderless(1), stopped(2)), True),
        ((leaderless(1), emptied(2)), False),
        ((leaderless(1), emptied(2, fenced=True)), True),
    ],
)
def test_a_restart_is_advised_only_if_the_other_members_can_bear_it(others, is_safe):
    hosts = classified(leaderless(0), *others)
    assert can_restart(leaderless(0), hosts) == is_safe
    assert not can_restart(leaderless(0), replace(hosts, discarded={name(2)}))
    assert not can_restart(leaderless(0), replace(hosts, removed_by={name(2): name(0)}))


def test_only_a_running_member_with_written_data_may_be_voting():
    crashing = replace(data(0), crash=Crash("panic"))
    assert _may_be_voting(healthy(0))
    assert _may_be_voting(leaderless(0))
    assert _may_be_voting(replace(healthy(0), data=crashing))
    assert not _may_be_voting(replace(leaderless(0, crashing), api=stopped(0).api))
    assert not _may_be_voting(leaderless(0, data(0, unwritten=True)))
    assert not _may_be_voting(stopped(0))


@pytest.mark.parametrize(("forced_by", "settling"), [(None, False), (recovery_marker(), True)])
def test_a_forced_process_votes_only_with_members_that_a_recovery_has_added(forced_by, settling):
    pair = members(0, 1)
    forced = replace(leaderless(0, data(0, pair)), processes=(process(forced=True),), forced_by=forced_by)
    assert diagnose(inventory(2), survey(forced, leaderless(1, data(1, pair)))).settling == settling


@pytest.mark.parametrize(
    ("kind", "changed", "inspected", "is_needed"),
    [("add", [3], [0, 1], True), ("add", [3, 4], THREE, False), ("remove", [2], [0], False), ("add", [3], [0], False)],
)
def test_the_quorums_before_and_after_an_uncommitted_change_both_count(kind, changed, inspected, is_needed):
    changes = tuple(ConfChange(100 + n, kind, node(n), "", (peer(n),)) for n in changed)
    assert is_in_every_quorum(set(map(node, inspected)), data(0, last=(2, 105), changes=changes)) == is_needed


def test_any_hosts_data_can_show_that_a_member_has_started():
    listed = members(*THREE, unstarted=[2])
    newest = data(0, listed)
    assert unstarted_on_disk(newest, [healthy(1)]) == listed[2:]
    assert unstarted_on_disk(newest, [healthy(0), stopped(1)]) == ()
    assert unstarted_on_disk(newest, [stopped(2, data(2, listed))]) == ()
    assert unstarted_on_disk(replace(newest, log=None), []) == ()
    assert unstarted_on_disk(replace(newest, log=replace(newest.log, first_index=100, snapshot_index=100)), []) == ()
