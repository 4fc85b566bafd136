"""When a member counts as removed, and when one that is still listed may be started with its data."""

from dataclasses import replace

import pytest

from requorum.etcd.api.responses import MemberList
from requorum.etcd.storage.data_dir import DataDir
from requorum.etcd.storage.wal.conf_change import ConfChange
from requorum.hosts.diagnosis.lineage import (
    can_follow,
    dropped_by_force,
    fenced_without_marker,
    find_stale_members,
    first_difference,
    has_advanced,
    host_of,
    removed_by,
)
from tests.unit.builders import (
    CLUSTER,
    THREE,
    conf,
    data,
    emptied,
    healthy,
    inventory,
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


def removal(n, index, *, forced=False):
    return ConfChange(index, "remove", node(n), "", (), 2, forced)


def remover(**more):
    """Return host 0, which has added member 1 at entry 40, removed member 2 at entry 50, and member 1 at entry 90."""
    changes = ConfChange(40, "add", node(1), "m1", (peer(1),), 2), removal(2, 50), removal(1, 90)
    return stopped(0, data(0, members(0), changes=changes, removed=(node(1), node(2)), **more))


def old_member(commit, listed=None, **more):
    return stopped(1, data(1, listed, commit=commit, consistent=commit, **more))


@pytest.mark.parametrize(
    ("old", "expected"),
    [
        (old_member(89), False),
        (old_member(90), True),
        (old_member(95, members(0)), False),
        (old_member(95, unwritten=True), False),
        (old_member(95, samples={90: (2, 8)}), True),
        (old_member(95, samples={80: (2, 8)}), False),
        (emptied(1), False),
    ],
    ids=["ends before", "continued", "knows of it", "unwritten", "differs from there", "differed before", "emptied"],
)
def test_removed_member_has_advanced_if_it_committed_another_entry_in_place_of_its_removal(old, expected):
    assert has_advanced(remover(samples={80: (2, 7), 90: (2, 7)}), old) is expected


@pytest.mark.parametrize(("commit", "expected"), [(89, 0), (90, 90)])
def test_entries_differ_only_if_both_members_have_committed_them(commit, expected):
    hosts = remover(samples={90: (2, 7), 95: (2, 7)}), old_member(commit, samples={90: (3, 8), 95: (3, 8)})
    assert first_difference(*((facts, facts.data) for facts in hosts)) == expected


@pytest.mark.parametrize(
    ("first", "second", "is_stale"),
    [
        (healthy(0, members(0)), stopped(1), True),
        (healthy(0, members(0)), healthy(1), False),
        (healthy(0, members(0)), stopped(1, data(1, cluster=7)), False),
        (healthy(0, members(0, 2)), stopped(1, data(1, members(0, 1), removed=(node(2),))), False),
        (remover(), stopped(1), False),
        (replace(remover(), forced_by=recovery_marker()), stopped(1), True),
    ],
    ids=["quorum", "both serve", "other cluster", "disputed", "both are stopped", "recovery"],
)
def test_only_a_quorum_or_a_recovery_makes_a_member_stale(first, second, is_stale):
    assert find_stale_members([first, second]) == ({name(1): name(0)} if is_stale else {})


def test_members_that_have_removed_each_other_were_removed_by_neither():
    assert removed_by(stopped(1), [remover(), stopped(1)]) == [name(0)]
    forced = stopped(1, data(1, members(1), removed=(node(0), node(2))))
    assert removed_by(forced, [remover(), forced]) == []


@pytest.mark.parametrize(
    ("on_disk", "expected"),
    [
        (None, ()),
        (replace(data(0), db=None, error="bad"), ()),
        (replace(data(0), log=None, error="bad"), ()),
        (data(0, members(0, 1), removed=(node(2),)), (2,)),
        (data(0, changes=(removal(1, 100, forced=True),)), (1,)),
        (data(0, changes=(removal(7, 100, forced=True),)), ()),
        (data(0, changes=(removal(0, 100),)), ()),
    ],
    ids=["no data", "no database", "no WAL", "removed earlier", "interrupted force", "never a member", "itself"],
)
def test_forced_start_also_drops_members_that_are_no_longer_listed(on_disk, expected):
    assert dropped_by_force(on_disk) == set(map(node, expected))


@pytest.mark.parametrize(
    ("on_disk", "written", "expected"),
    [
        (data(1), True, True),
        (data(1, error="bad"), True, False),
        (data(2), True, False),
        (data(1, members(1)), True, False),
        (data(1, changes=(removal(0, 100, forced=True),)), True, False),
        (data(1, unwritten=True), True, False),
        (data(1, unwritten=True), False, True),
        (data(1, unwritten=True, cluster=7), False, False),
    ],
    ids=[
        "own data",
        "damaged",
        "another member's data",
        "only voter",
        "interrupted force",
        "has lost its data",
        "cluster without writes",
        "another cluster without writes",
    ],
)
def test_member_can_follow_a_quorum_only_with_its_own_data(on_disk, written, expected):
    listed = MemberList(CLUSTER, members(*THREE))
    assert can_follow(stopped(1, on_disk), member(1), listed, written=written) is expected


@pytest.mark.parametrize(
    ("other", "facts", "expected"),
    [
        (stopped(0), stopped(1, fenced=True), names(1)),
        (stopped(0), stopped(1), ()),
        (stopped(0), stopped(1, fenced=True, marker=recovery_marker()), ()),
        (remover(), stopped(1, fenced=True), ()),
        (stopped(0), stopped(1, data(1, error="bad"), fenced=True), ()),
        (stopped(0), stopped(1, data(1, unwritten=True), fenced=True), ()),
        (stopped(0), stopped(1, DataDir(None, None, ""), fenced=True), ()),
    ],
    ids=["unexplained", "not fenced", "marked", "removed", "damaged", "unwritten", "empty"],
)
def test_fence_around_usable_data_needs_an_explanation(other, facts, expected):
    assert tuple(host.name for host in fenced_without_marker([other, facts])) == expected


def test_member_on_an_unreachable_host_is_recognized_by_its_name():
    listed = replace(member(1), name=name(1), peer_urls=("http://192.168.9.9:2380",))
    hosts = survey(stopped(0), unreachable(1), unreachable(2))
    assert host_of(listed, inventory(), hosts) == name(1)
    assert host_of(replace(listed, name="other"), inventory(), hosts) == ""


@pytest.mark.parametrize(("unwritten", "expected"), [(True, name(1)), (False, "")])
def test_address_identifies_the_host_of_a_member_unless_it_has_data_of_another(unwritten, expected):
    """Host 1 advertises its name instead of its address, and so has bootstrapped with another member ID."""
    settings = conf(1, ETCD_INITIAL_ADVERTISE_PEER_URLS=f"http://{name(1)}:2380")
    host = replace(stopped(1, data(7, members(7), unwritten=unwritten)), conf=settings)
    assert host_of(member(1), inventory(), survey(stopped(0), host, stopped(2))) == expected
