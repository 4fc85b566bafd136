"""How a host's data came about: whose it is, and whether its member has bootstrapped a cluster or lost its data."""

from dataclasses import replace

import pytest

from requorum.etcd.storage.wal.conf_change import ConfChange
from requorum.etcd.survival.histories import is_younger
from requorum.hosts.diagnosis.assessment.histories import HostComparison, history_of
from requorum.hosts.diagnosis.assessment.origins import find_blank_voters, find_owner, is_initial_member
from tests.unit.builders import data, emptied, inventory, member, members, name, node, peer, stopped
from tests.unit.hosts.diagnosis.assessment.two_clusters import new, old


def with_log(on_disk, **more):
    return replace(on_disk, log=replace(on_disk.log, **more))


@pytest.mark.parametrize(
    ("on_disk", "expected"),
    [
        (new(0), True),
        (new(2, [0, 1]), False),
        (with_log(new(0), is_restored=True), False),
        (replace(new(0), db=replace(new(0).db, revision=500)), False),
        (replace(new(0), error="bad"), False),
        (replace(new(0), db=None), False),
    ],
    ids=["initial member", "joined later", "restored", "more revisions than entries", "damaged", "busy database"],
)
def test_only_a_whole_wal_shows_that_a_member_bootstrapped_from_nothing(on_disk, expected):
    assert is_initial_member(on_disk) is expected


@pytest.mark.parametrize(("vote", "expected"), [(0, False), (2, False), (3, True)])
def test_blank_vote_counts_only_after_the_last_membership_change(vote, expected):
    added = ConfChange(40, "add", node(1), "m1", (peer(1),), term=2)
    voter = stopped(1, with_log(data(1, changes=(added,)), blank_vote_term=vote))
    assert find_blank_voters([emptied(0), voter]) == [voter] * expected


def renamed_copy():
    """Return the data of member 1 after it has run on host 2, and has announced the name of that host's member."""
    return data(1, (member(0), replace(member(1), name="m2"), member(2)))


@pytest.mark.parametrize(
    ("on_disk", "others", "owner"),
    [
        (data(2), [stopped(1)], ""),
        (data(1), [stopped(1)], name(1)),
        (data(1), [], name(1)),
        (renamed_copy(), [stopped(1)], name(1)),
        (renamed_copy(), [emptied(1)], ""),
        (data(7, members(0, 2, 7)), [], "another host"),
    ],
    ids=["own", "copy", "owner is unreachable", "copy that has run", "addresses were swapped", "unknown owner"],
)
def test_copied_data_is_told_from_a_changed_address(on_disk, others, owner):
    facts = stopped(2, on_disk)
    assert find_owner(facts, [*others, facts], inventory()) == owner


def test_cluster_without_a_write_is_younger_even_if_it_has_other_addresses():
    original, blank = history_of(stopped(0, old(0))), history_of(stopped(7, new(7, [7], revision=1, cluster=7)))
    assert is_younger(blank, original, HostComparison())
    assert not is_younger(original, blank, HostComparison())
    assert not is_younger(blank, blank, HostComparison())
