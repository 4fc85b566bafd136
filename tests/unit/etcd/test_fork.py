"""Where two WALs part, and the vote of a member that has lost its data."""

import pytest

from requorum.etcd.storage.protobuf import encode, encode_field
from requorum.etcd.storage.wal.fork import find_fork
from requorum.etcd.storage.wal.remains import read_remains
from requorum.run.outvoted import has_voted_blank
from tests.unit.etcd.wal_writer import FIRST, Writer, field

SHARED = [(2, f"shared{number}") for number in range(50)]
AHEAD = [(2, "a"), (2, "b"), (2, "a")]


def wal(entries: list[tuple[int, str]], *, uncommitted: int = 0, damaged: bytes = b""):
    """Return the stretches of a WAL. Each entry is a term and the key that it puts; without a key, it is an election."""
    writer = Writer()
    writer.snapshot(0, 0)
    for index, (term, key) in enumerate(entries, 1):
        writer.entry(index, term, encode_field(4, encode(key.encode(), b"value")) if key else b"")
        writer.state(term, commit=min(index, len(entries) - uncommitted))
    content = writer.content.replace(damaged, damaged.upper()) if damaged else writer.content
    return read_remains("wal", [(FIRST, content + bytes(4096))]).stretches


def test_a_longer_wal_has_writes_of_its_own() -> None:
    fork = find_fork(wal(SHARED + AHEAD, uncommitted=1), wal(SHARED))
    assert (fork.common_index, fork.last, fork.is_conflict) == (50, (2, 53), False)
    assert (fork.committed.count, fork.written.count, fork.other_writes.count) == (2, 3, 0)
    assert fork.written.keys.first == [b"a", b"b"]


def test_what_the_database_has_applied_is_committed() -> None:
    assert find_fork(wal(SHARED + AHEAD, uncommitted=3), wal(SHARED), applied=52).committed.count == 2


def test_a_shorter_wal_has_none() -> None:
    fork = find_fork(wal(SHARED), wal(SHARED + AHEAD))
    assert (fork.common_index, fork.written.count, fork.is_conflict) == (50, 0, False)


@pytest.mark.parametrize("later", [0, 1, 40])
def test_another_leader_has_continued_without_those_writes(later: int) -> None:
    continued = [*SHARED, (3, ""), *[(3, "later")] * later]
    fork = find_fork(wal(SHARED + AHEAD), wal(continued))
    assert (fork.common_index, fork.is_conflict) == (50, True)
    assert (fork.committed.count, fork.other_writes.count) == (3, later)


def test_two_leaders_of_one_term_are_told_apart_by_their_writes() -> None:
    fork = find_fork(wal([*SHARED, (3, ""), (3, "a")]), wal([*SHARED, (3, ""), (3, "b"), (3, "c")]))
    assert (fork.common_index, fork.committed.count, fork.other_writes.count) == (51, 1, 2)


def test_the_records_after_damage_count() -> None:
    fork = find_fork(wal(SHARED + AHEAD, damaged=b"shared45"), wal(SHARED))
    assert (fork.common_index, fork.committed.count) == (50, 3)


@pytest.mark.parametrize(
    ("vote", "received_term", "expected"),
    [(9, 2, 3), (9, 3, 0), (7, 2, 0)],
    ids=["for a member with an older log", "for the first leader", "for itself"],
)
def test_a_vote_without_data_is_recognized(vote: int, received_term: int, expected: int) -> None:
    writer = Writer()
    writer.snapshot(0, 0)
    writer.entry(1, 1)
    writer.record(3, field(1, 3) + field(2, vote) + field(3, 1))
    writer.entry(2, received_term)
    assert writer.log().blank_vote_term == expected


def bootstrapped_with_vote(term: int) -> Writer:
    """Return a WAL with one membership change of term 1, and then a vote for another member."""
    writer = Writer()
    writer.snapshot(0, 0)
    writer.entry(1, 1, field(2, 0) + field(3, 9), kind=1)
    writer.record(3, field(1, term) + field(2, 9) + field(3, 1))
    return writer


def test_the_vote_that_a_restore_writes_is_no_vote_without_data() -> None:
    writer = bootstrapped_with_vote(term=1)
    writer.snapshot(1, 1)
    writer.snapshot(10**12, 1)  # With authentication, the Raft index is raised after the restore.
    writer.state(1, 10**12)
    writer.entry(10**12 + 1, 2)
    log = writer.log()
    assert (log.conf_changes, log.blank_vote_term, has_voted_blank(log)) == ((), 0, False)


@pytest.mark.parametrize(("change_term", "expected"), [(2, True), (3, False)], ids=["before the vote", "after it"])
def test_a_received_snapshot_does_not_hide_a_membership_change(change_term: int, expected: bool) -> None:
    writer = bootstrapped_with_vote(term=3)
    writer.entry(2, 2)
    writer.entry(3, change_term, field(2, 0) + field(3, 11), kind=1)
    writer.snapshot(900, 3)
    writer.state(3, 900)
    log = writer.log()
    assert (log.conf_changes, has_voted_blank(log)) == ((), expected)
