"""How members with readable data are ranked, and what is said about the WAL of the one that is forced."""

from dataclasses import replace

import pytest

from requorum.etcd.storage.data_dir import DataDir
from requorum.etcd.storage.uncommitted import Tail
from requorum.etcd.storage.wal.conf_change import ConfChange
from requorum.hosts.diagnosis.assessment.survivor import candidates, describe_uncommitted, loss_if_forced
from requorum.run.loss import Unread
from tests.unit.builders import data, machine, name, names, node, recovery_marker, stopped

ONE_PUT = Tail(100, 100, (("put", 1),), ("/a",))
NO_TAIL = Tail(101, 100)


def ranking(*hosts, keep_tail=True):
    return tuple(candidate.name for candidate in candidates(hosts, keep_tail=keep_tail))


def candidate_with(on_disk, *, keep_tail=True):
    [candidate] = candidates([stopped(0, on_disk)], keep_tail=keep_tail)
    return candidate


def without_commit_term(on_disk):
    """Return the data as if the entry at the commit index were in a segment that was not read."""
    return replace(on_disk, log=replace(on_disk.log, commit_term=None))


def committed_by_recovery(on_disk):
    """Return host 0 after a recovery has raised the commit index in its WAL."""
    return replace(stopped(0, on_disk), machine=machine(0, saved_segment="/backup/wal/0-0.wal.4096"))


def half_forced(term=9):
    """Return data whose forced start has appended and applied two removals after entry 100, and was then killed."""
    removals = tuple(ConfChange(100 + n, "remove", node(n), "", (), term, forced=True) for n in (1, 2))
    return data(0, last=(term, 102), commit=100, commit_term=2, consistent=102, changes=removals)


def test_marked_survivor_stays_ahead_of_a_peer_that_has_only_saved_its_commit_index():
    peer = stopped(0, data(0, commit=100))
    assert ranking(peer, stopped(1, marker=recovery_marker(survivor=1))) == names(1, 0)
    assert ranking(peer, stopped(1, marker=recovery_marker(survivor=2))) == names(0, 1)


@pytest.mark.parametrize("keep_tail", [True, False])
@pytest.mark.parametrize("forced", [stopped(0, half_forced()), committed_by_recovery(half_forced(term=2))])
def test_entries_of_an_interrupted_forced_start_do_not_outrank_a_write(forced, keep_tail):
    written = stopped(1, data(1, last=(3, 101), commit=101, consistent=101, revision=51))
    first, second = candidates([forced, written], keep_tail=keep_tail)
    assert (first.name, second.name, second.last_kept) == (name(1), name(0), 100)
    assert "ignoring an interrupted forced start" in second.description
    assert "forced start" not in first.description


def test_interrupted_forced_start_with_an_unknown_term_is_left_out_and_hides_no_other_member():
    assert ranking(stopped(0, without_commit_term(half_forced())), stopped(1)) == names(1)


def test_member_whose_database_was_too_busy_to_read_is_no_candidate():
    """The diagnosis clears the read error of such a member if it only needs new certificates."""
    assert ranking(stopped(0, replace(data(0), db=None)), stopped(1)) == names(1)


SAME_TERM = data(1, last=(2, 105), commit=105, consistent=105)
LATER_TERM = data(1, last=(3, 105), commit=105, consistent=105)


@pytest.mark.parametrize(
    ("other", "best"),
    [
        (SAME_TERM, 0),
        (data(1, last=(3, 106), commit=105, commit_term=2, consistent=105), 0),
        (LATER_TERM, 1),
        (data(1, last=(3, 105), commit=100, commit_term=2, consistent=105), 1),
        (without_commit_term(LATER_TERM), 1),
    ],
    ids=["same term", "uncommitted later term", "committed later term", "applied later term", "unknown term"],
)
def test_entries_that_only_a_recovery_committed_count_unless_a_later_leader_has_committed_others(other, best):
    """The cluster had committed entry 100 on host 0. A later leader may have overwritten its entries 101 to 110."""
    prepared = committed_by_recovery(data(0, last=(2, 110), commit=110, consistent=100))
    assert ranking(prepared, stopped(1, other), keep_tail=False)[0] == name(best)


@pytest.mark.parametrize(
    "third", [DataDir(None, None, ""), data(2, last=(3, 105), commit=105, error="bad")], ids=["empty", "damaged"]
)
def test_host_that_is_no_candidate_does_not_change_the_order_of_the_others(third):
    prepared = committed_by_recovery(data(0, last=(2, 110), commit=110, consistent=100))
    assert ranking(prepared, stopped(1, SAME_TERM), stopped(2, third), keep_tail=False) == names(0, 1)


@pytest.mark.parametrize(("consistent", "revision", "highest"), [(100, 50, 50), (90, 50, 60), (None, 1, 101)])
def test_each_unapplied_entry_can_add_one_revision(consistent, revision, highest):
    assert candidate_with(data(0, consistent=consistent, revision=revision)).max_revision == highest


def test_plan_records_the_released_sentences():
    kept = f"Every acknowledged write in the WAL of {name(0)} is kept."
    assert loss_if_forced(candidate_with(data(0))).stable_lines == [kept, Unread.UNKNOWN.value]


@pytest.mark.parametrize(("tail", "lost"), [(ONE_PUT, "1 WAL entry (100): 1 × put; keys: /a."), (None, "1 entries.")])
def test_loss_names_the_writes_of_a_discarded_tail(tail, lost):
    loss = loss_if_forced(candidate_with(replace(data(0), tail=tail), keep_tail=False))
    assert loss.known.endswith(f"are lost, because of `keep_tail: false`: {lost}")


@pytest.mark.parametrize(
    ("commit", "consistent", "tail", "keep_tail", "expected"),
    [
        (100, 100, NO_TAIL, True, []),
        (99, 99, ONE_PUT, True, ["are kept: 1 WAL entry (100)", "may appear"]),
        (99, 99, ONE_PUT, False, ["are discarded"]),
        (98, 100, NO_TAIL, False, ["at index 100, ahead of its commit index 98"]),
    ],
    ids=["all committed", "kept", "discarded", "applied"],
)
def test_operator_is_told_what_becomes_of_uncommitted_entries(commit, consistent, tail, keep_tail, expected):
    on_disk = replace(data(0, commit=commit, consistent=consistent), tail=tail)
    sentences = describe_uncommitted(candidate_with(on_disk, keep_tail=keep_tail))
    for phrase, sentence in zip(expected, sentences, strict=True):
        assert phrase in sentence
