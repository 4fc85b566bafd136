"""What shows that two members do not share one Raft log, or that one of them has everything of the other."""

from dataclasses import replace

import pytest

from requorum.etcd.bump import MARGIN
from requorum.etcd.storage.data_dir import DataDir, unreadable
from requorum.etcd.storage.wal.conf_change import ConfChange
from requorum.etcd.storage.wal.fork import Fork, Writes
from requorum.hosts.diagnosis.assessment.histories import are_contradictory, group_by_history, has_history, is_contained
from requorum.hosts.diagnosis.assessment.origins import is_empty_control_plane
from tests.unit.builders import data, healthy, members, name, names, node, peer, recovery_marker, stopped

SAMPLES = {80: (2, 7)}


def at(n, index, revision=50, *, term=2, listed=None, **more):
    """Return a stopped member that has committed and applied its whole WAL."""
    values = {"last": (term, index), "commit": index, "consistent": index, "revision": revision, "samples": SAMPLES}
    return stopped(n, data(n, listed, **{**values, **more}))


def unrelated(facts):
    return replace(facts, unrelated_to=frozenset(names(0)))


def restored(facts):
    return replace(facts, data=replace(facts.data, log=replace(facts.data.log, is_restored=True)))


def forced_removal(n, index):
    return ConfChange(index, "remove", node(n), "", (), 2, forced=True)


@pytest.mark.parametrize(
    ("other", "expected"),
    [
        (at(1, 90, 45), True),
        (at(1, 100), True),
        (at(1, 101), False),
        (at(1, 90, term=3), False),
        (at(1, 100, 51), False),
        (at(1, 90, cluster=7), False),
        (at(1, 90, error="bad"), False),
        (at(1, 90, samples={70: (2, 7)}), False),
        (at(1, 90, samples={80: (2, 8)}), False),
        (at(1, 90, listed=members(1)), False),
        (restored(at(1, 90)), False),
        (unrelated(at(1, 90)), False),
    ],
    ids=[
        "shorter",
        "equal",
        "longer",
        "later term",
        "higher revision",
        "other cluster",
        "damaged",
        "no common entry",
        "different entry",
        "only voter",
        "restored",
        "different records",
    ],
)
def test_wal_is_contained_only_if_it_is_a_prefix_of_the_kept_one(other, expected):
    assert is_contained(other, at(0, 100)) is expected


@pytest.mark.parametrize(
    "kept",
    [at(0, 100, error="bad"), at(0, 100, listed=members(0)), restored(at(0, 100))],
    ids=["damaged", "only voter", "restored"],
)
def test_longer_wal_shows_nothing_if_it_may_have_its_own_history(kept):
    assert not is_contained(at(1, 90), kept)


@pytest.mark.parametrize(
    ("old", "expected"),
    [
        (at(1, 90), True),
        (at(1, 90, changes=(forced_removal(0, 85),)), False),
        (at(1, 90, samples={80: (2, 8)}), False),
        (unrelated(at(1, 90)), False),
    ],
    ids=["left behind", "forced as well", "different entry", "different records"],
)
def test_member_that_ends_before_a_forced_start_is_contained_unless_it_had_left_earlier(old, expected):
    forced = at(0, 110, listed=members(0), changes=(forced_removal(1, 101), forced_removal(2, 102)))
    assert is_contained(old, forced) is expected


@pytest.mark.parametrize(
    ("member", "expected"),
    [
        (at(1, 100), False),
        (at(1, 100, last=(2, 105)), False),
        (at(1, 100, 51), True),
        (at(1, 101), True),
        (at(1, 100, term=3), True),
    ],
    ids=["level", "uncommitted entries", "higher revision", "later commit", "later term"],
)
def test_quorum_that_knows_less_than_a_stopped_member_is_another_history(member, expected):
    assert are_contradictory(healthy(0), member) is expected


@pytest.mark.parametrize(("revision", "expected"), [(38, True), (39, False), (51, False), (52, True)])
def test_ten_entries_add_up_to_ten_revisions_and_one_more_or_less_is_tolerated(revision, expected):
    assert are_contradictory(at(0, 100, 50), at(1, 90, revision)) is expected


@pytest.mark.parametrize(
    ("removed", "compacted", "expected"), [((node(1),), MARGIN, False), ((), MARGIN, True), ((node(1),), 50, True)]
)
def test_revision_bump_explains_a_gap_only_to_a_removed_member(removed, compacted, expected):
    newer = at(0, 100, MARGIN + 50, listed=members(0, 2) if removed else None, removed=removed)
    newer = replace(newer, data=replace(newer.data, db=replace(newer.data.db, compact_revision=compacted)))
    assert are_contradictory(newer, at(1, 90)) is expected


@pytest.mark.parametrize(
    ("fork", "expected"),
    [
        (Fork(85, (2, 90), committed=Writes(1, 90), is_conflict=True), True),
        (Fork(85, (2, 90), committed=Writes(1, 90)), False),
        (Fork(85, (2, 90), written=Writes(1, 90), is_conflict=True), False),
        (Fork(90, (2, 95), committed=Writes(1, 95), is_conflict=True), False),
    ],
    ids=["committed", "no conflict", "uncommitted", "not committed by the cluster"],
)
def test_overwritten_writes_are_another_history_only_if_they_were_committed(fork, expected):
    assert are_contradictory(at(0, 100), replace(at(1, 90), forks={name(0): fork})) is expected


@pytest.mark.parametrize(
    ("other", "can_compare", "histories"),
    [
        (at(1, 100), True, 1),
        (at(1, 100, 49), True, 2),
        (at(1, 100, 49), False, 1),
        (at(1, 99, 49), True, 1),
        (stopped(1, data(0)), True, 2),
        (at(1, 90, listed=members(1)), True, 2),
    ],
    ids=["equal", "skipped write", "keys cannot be compared", "lagging", "same member", "former only voter"],
)
def test_members_that_cannot_run_together_are_kept_apart(other, can_compare, histories):
    assert len(group_by_history([at(0, 100), other], can_compare=can_compare)) == histories


def test_empty_data_directory_has_no_history():
    assert not has_history(stopped(0, DataDir(None, None, "")))


@pytest.mark.parametrize(("n", "expected"), [(0, True), (1, False)], ids=["first member", "joined later"])
def test_only_a_member_that_bootstrapped_it_has_an_empty_control_plane(n, expected):
    added = ConfChange(1, "add", node(0), "m0", (peer(0),), term=1), ConfChange(20, "add", node(1), "m1", (peer(1),), 2)
    on_disk = replace(data(n, changes=added), is_bare_control_plane=True)
    assert is_empty_control_plane(stopped(n, on_disk)) is expected


def test_history_is_led_by_the_member_whose_data_can_be_trusted_most():
    half_forced = at(1, 100, last=(9, 101), changes=(forced_removal(0, 101),))
    hosts = [at(0, 100, last=(2, 120), error="bad"), half_forced, at(2, 100)]
    grouped = [facts.name for history in group_by_history(hosts) for facts in history.sources]
    assert tuple(grouped) == names(2, 1, 0)
    assert group_by_history([at(0, 120, term=60), healthy(1)])[0].newest.name == name(1)


@pytest.mark.parametrize(
    ("first", "histories"),
    [
        (at(0, 110, listed=members(0), changes=(forced_removal(1, 101),)), 2),
        (restored(at(0, 110, listed=members(0))), 2),
        (restored(at(0, 110)), 1),
        (at(0, 110, listed=members(0)), 1),
        (replace(at(0, 110, listed=members(0), changes=(forced_removal(1, 101),)), forced_by=recovery_marker()), 1),
    ],
    ids=["forced by hand", "restored by hand", "still listed", "removed by a quorum", "forced by a recovery"],
)
def test_unreadable_member_is_another_history_if_it_was_dropped_by_hand(first, histories):
    assert len(group_by_history([first, stopped(1, unreadable("bad checksum"))])) == histories


def test_database_that_was_too_busy_to_be_read_contradicts_nothing():
    """A member that waits for new certificates keeps writing, so only its WAL is known."""
    busy = stopped(0, replace(at(0, 100).data, db=None))
    assert not are_contradictory(busy, at(1, 90))


def test_only_the_newest_wal_must_know_of_a_committed_removal():
    """The leader of term 3 was deposed, and the leader of term 4 then committed a removal from term 2."""
    deposed = at(1, 90, last=(3, 95), listed=members(0, 1, 2, 3, 4))
    removal = {"listed": members(0, 1, 2, 3), "removed": (node(4),)}
    newest = at(0, 110, term=4, **removal)
    follower = at(2, 100, **removal)
    assert len(group_by_history([newest, deposed, follower])) == 1
