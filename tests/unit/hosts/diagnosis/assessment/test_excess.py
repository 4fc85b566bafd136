"""Writes that only a member has which cannot start are found, counted, and never given up by default."""

from dataclasses import replace

import pytest

from requorum.common.decisions import Decisions
from requorum.etcd.storage.data_dir import unreadable
from requorum.etcd.storage.key_loss import KeyLoss, KeySample
from requorum.etcd.storage.wal.fork import Fork, Writes
from requorum.etcd.survival.comparison import Shortfall
from requorum.hosts.diagnosis.assessment import excess as excess_rules
from requorum.hosts.diagnosis.assessment.excess import (
    ask_about_excess,
    describe_excess,
    find_excess,
    has_continued_without,
    has_more_writes,
    has_unusable_data,
)
from requorum.hosts.diagnosis.assessment.survivor import candidates
from requorum.inventory.decisions import with_decisions
from tests.unit.builders import data, emptied, healthy, inventory, machine, name, names, stopped
from tests.unit.etcd.keyless_states import keyless
from tests.unit.hosts.diagnosis.choices import keeping

TWO_WRITES = Writes(2, 102)
UNCOMMITTED = Fork(100, (2, 102), written=TWO_WRITES)
COMMITTED = replace(UNCOMMITTED, committed=TWO_WRITES)
CONFLICT = replace(COMMITTED, other_writes=Writes(3, 103), is_conflict=True)


def damaged(revision=50, index=99, *, fork=None, is_unrelated=False, n=2):
    """Return a host with a damaged WAL. `fork` and `is_unrelated` compare it with host 0."""
    on_disk = replace(data(n, revision=revision, consistent=index), log=None, error="bad checksum")
    forks = {name(0): fork} if fork else {}
    return replace(stopped(n, on_disk), forks=forks, unrelated_to=frozenset(names(0) if is_unrelated else ()))


def blank_voter(facts):
    """Return the host as one that has lost its data, and has then voted."""
    on_disk = data(1)
    on_disk = replace(on_disk, log=replace(on_disk.log, blank_vote_term=2))
    return replace(facts, live_data=on_disk) if facts.api.is_healthy else replace(facts, data=on_disk)


def excess_of(*hosts, keep_tail=True, survivor=None, compare=None):
    return find_excess(inventory(survivor=survivor), hosts, candidates(hosts, keep_tail=keep_tail), compare)


@pytest.mark.parametrize(
    ("facts", "expected"),
    [
        (damaged(), True),
        (replace(emptied(2), db_only_revision=60), True),
        (emptied(2), False),
        (stopped(2), False),
        (stopped(2, unreadable("timed out", unread=True)), False),
        (stopped(2, replace(unreadable("being written"), busy=True)), False),
        (replace(damaged(), machine=machine(2, unmounted=("/var/lib/etcd",))), False),
    ],
    ids=["damaged", "database without a WAL", "emptied", "intact", "not fetched", "busy", "unmounted"],
)
def test_data_is_unusable_only_if_it_was_seen_to_be(facts, expected):
    assert has_unusable_data(facts) is expected


@pytest.mark.parametrize(
    ("kept", "member", "is_ahead"),
    [
        (healthy(0), damaged(50), False),
        (healthy(0), damaged(51), True),
        (healthy(0), replace(emptied(2), db_only_revision=51), True),
        (healthy(0), damaged(2, is_unrelated=True), True),
        (healthy(0), damaged(1, is_unrelated=True), False),
        (stopped(0), damaged(50, 120), False),
        (stopped(0), damaged(51, 100), False),
        (stopped(0), damaged(52, 100), True),
        (stopped(0), damaged(51, 101), True),
        (stopped(0), damaged(51, None), True),
    ],
    ids=[
        "revision of the quorum",
        "one more than the quorum",
        "database without a WAL",
        "one write of another history",
        "never written to",
        "later entries without a write",
        "write is in the kept WAL",
        "more writes than the kept WAL has entries",
        "write follows the kept WAL",
        "unknown index",
    ],
)
def test_database_is_ahead_if_the_kept_data_cannot_have_its_writes(kept, member, is_ahead):
    """Host 0 is at revision 50. If it is stopped, it has not applied its last entry, 100."""
    assert [excess.host for excess in excess_of(kept, member)] == [name(2)] * is_ahead


def having(facts, **values):
    return replace(facts, keyless=keyless(**values))


@pytest.mark.parametrize(
    ("kept", "member", "loss"),
    [
        (having(healthy(0), index=200), having(damaged(), users="ab"), "loses changes of users or roles"),
        (having(stopped(0)), having(damaged(50, 100), users="ab"), ""),
        (having(stopped(0)), having(damaged(50, 101), users="ab"), "loses changes of users or roles"),
        (having(stopped(0)), having(damaged(50, 101), index=101, leases={1}), "loses changes of leases"),
        (having(healthy(0), index=200), having(damaged(), leases={1}), ""),
        (having(blank_voter(healthy(0)), index=200), having(damaged(), leases={1}), "loses changes of leases"),
        (healthy(0), having(damaged(50, 5000)), "may lose changes of users, roles or leases"),
        (healthy(0), having(damaged(50, 20)), ""),
        (having(healthy(0)), having(damaged(1), users="ab", revision=1), "loses changes of users or roles"),
        (healthy(0), having(damaged(1, 5000), users="", revision=1), ""),
    ],
    ids=[
        "user",
        "user is in the kept WAL",
        "user follows the kept WAL",
        "lease follows the kept WAL",
        "lease has ended since",
        "the quorum may have skipped the lease",
        "later entries, and nothing to compare",
        "earlier entries, and nothing to compare",
        "a user, but never a key",
        "neither a user nor a key",
    ],
)
def test_users_and_leases_count_at_the_same_revision(kept, member, loss):
    losses = [excess.loss for excess in excess_of(kept, member)]
    assert [loss in text for text in losses] == [True] * bool(loss)


def test_a_salvage_that_undoes_later_users_says_so():
    [excess] = excess_of(having(healthy(0), users="ab"), having(damaged(60)))
    assert f"Keeping {name(2)} loses changes of users or roles that only {name(0)} has" in excess.opposite_loss


def test_a_database_that_etcd_has_just_created_does_not_lack_users():
    """Such a claim would make the refusal recommend the loss of the writes in this member's WAL."""
    member = having(damaged(1), users="", revision=1)
    assert excess_rules._describe_later_users(member, having(healthy(0), users="ab")) == ""


def test_write_in_a_discarded_tail_is_not_kept():
    assert excess_of(stopped(0), damaged(51, 100), keep_tail=False)


def test_damaged_data_is_compared_with_the_named_survivor():
    hosts = stopped(0), stopped(1, data(1, last=(2, 90), commit=90, consistent=90, revision=45)), damaged(50)
    assert not excess_of(*hosts)
    assert [excess.kept.name for excess in excess_of(*hosts, survivor=1)] == [name(1)]


@pytest.mark.parametrize(
    ("others", "keep_tail", "may_be_acknowledged"),
    [
        ([healthy(0), healthy(1)], True, False),
        ([healthy(0), blank_voter(healthy(1))], True, True),
        ([stopped(0), stopped(1)], True, False),
        ([stopped(0), blank_voter(stopped(1))], True, True),
        ([stopped(0), emptied(1)], True, True),
        ([stopped(0), emptied(1)], False, False),
        ([stopped(0, data(0, last=(3, 101))), emptied(1)], True, False),
    ],
    ids=[
        "quorum",
        "quorum with a voter that lost its data",
        "stopped majority",
        "stopped majority with such a voter",
        "minority",
        "tails are discarded",
        "overwritten by a later leader",
    ],
)
def test_uncommitted_writes_count_if_they_may_have_been_acknowledged(others, keep_tail, may_be_acknowledged):
    assert bool(excess_of(*others, damaged(fork=UNCOMMITTED), keep_tail=keep_tail)) is may_be_acknowledged
    [excess] = excess_of(*others, damaged(fork=COMMITTED), keep_tail=keep_tail)
    assert f"loses 2 writes that only the WAL of {name(2)} has" in excess.loss


def test_wal_is_compared_with_the_member_that_shares_most_of_it():
    member = replace(damaged(), forks={name(0): replace(COMMITTED, common_index=0), name(1): Fork(102, (2, 102))})
    assert not excess_of(healthy(0), healthy(1), member)


@pytest.mark.parametrize(
    ("member", "loss"),
    [
        (damaged(53), "loses up to 3 writes"),
        (damaged(50, is_unrelated=True), "loses an unknown number of writes"),
        (damaged(40, is_unrelated=True), "loses an unknown number of writes"),
    ],
)
def test_revisions_limit_the_loss_only_if_the_damaged_database_is_ahead(member, loss):
    [excess] = excess_of(healthy(0), member)
    assert loss in excess.loss


@pytest.mark.parametrize(("index", "mentions_wal"), [(101, True), (102, False)])
def test_writes_that_the_damaged_database_has_not_applied_are_counted_too(index, mentions_wal):
    [excess] = excess_of(healthy(0), damaged(50, index, fork=COMMITTED), compare=lambda *_: Shortfall(count=1))
    assert ("2 writes that only the WAL" in excess.loss) is mentions_wal
    assert len(excess.loss.splitlines()) == 1 + mentions_wal, "the keys in the database are counted either way"


@pytest.mark.parametrize("added", [KeySample(), KeySample(1, [b"new"])], ids=["alone", "with a new key"])
def test_deletions_of_the_damaged_member_are_named(added):
    keys = KeyLoss(only_discarded=added, only_kept=KeySample(2, [b"a", b"b"]))
    [excess] = excess_of(stopped(0), damaged(60), compare=lambda *_: Shortfall(2 + added.count, keys))
    assert excess.loss.count(f"{name(2)} has deleted or never had 2 keys: a, b.") == 1


@pytest.mark.parametrize(
    ("member", "has_opposite_loss", "recommended"),
    [
        (damaged(50, fork=COMMITTED), False, Decisions(survivor=name(2))),
        (damaged(51, fork=CONFLICT), True, Decisions(survivor=name(2))),
        (damaged(50, fork=CONFLICT), True, keeping(0)),
        (damaged(50, fork=replace(CONFLICT, common_index=0)), True, keeping(0)),
        (damaged(40, is_unrelated=True), True, keeping(0)),
    ],
    ids=["only ahead", "conflict, higher revision", "conflict", "no shared entry", "unrelated"],
)
@pytest.mark.parametrize("kept", [healthy(0), stopped(0)], ids=["serving", "stopped"])
def test_salvage_is_recommended_unless_it_loses_as_much(kept, member, has_opposite_loss, recommended):
    problem = ask_about_excess(excess_of(kept, member), inventory())
    assert problem.decisions == recommended
    assert (f"Keeping {name(2)} loses" in problem.summary) is has_opposite_loss
    assert ("only one of the two histories can be kept" in problem.summary) is has_opposite_loss


def test_keys_that_only_the_quorum_has_are_a_loss_of_the_salvage():
    def compare(kept, _other):
        return Shortfall(count=int(kept.name == name(2)))

    [excess] = excess_of(healthy(0), damaged(60), compare=compare)
    assert excess.opposite_loss


def test_salvage_of_the_member_with_most_data_is_recommended():
    excess = excess_of(healthy(0), damaged(55, 105, n=1), damaged(60, 110))
    assert ask_about_excess(excess, inventory()).decisions == Decisions(survivor=name(2))


@pytest.mark.parametrize(
    ("declared", "begun", "is_given_up"),
    [
        (inventory(), (), False),
        (inventory(accept_loss=True), (), False),
        (with_decisions(inventory(), keeping(2)), (), False),
        (inventory(), names(1), False),
        (with_decisions(inventory(), keeping(0)), (), True),
        (inventory(), names(2), True),
    ],
    ids=["nothing", "key", "flags for a salvage", "other host is being replaced", "flags", "being replaced"],
)
def test_writes_are_given_up_only_by_a_decision_about_them(declared, begun, is_given_up):
    [excess] = find_excess(declared, [healthy(0), damaged(60)], [], None, begun)
    assert excess.is_accepted is is_given_up


@pytest.mark.parametrize(
    ("member", "other", "has_more", "has_continued"),
    [
        (damaged(fork=COMMITTED), stopped(0), True, False),
        (damaged(60, fork=UNCOMMITTED), stopped(0), False, False),
        (damaged(60, fork=CONFLICT), stopped(0), False, True),
        (damaged(51, 100), stopped(0), True, False),
        (damaged(51, None), stopped(0), True, False),
        (damaged(50, 100), stopped(0), False, False),
        (damaged(51, 99), stopped(0), False, True),
        (damaged(51, 100), healthy(0), False, True),
        (damaged(51, 100, is_unrelated=True), stopped(0), False, True),
    ],
    ids=[
        "committed writes",
        "uncommitted writes",
        "conflict",
        "later write",
        "unknown index",
        "same revision",
        "other write at the same index",
        "the other serves",
        "unrelated",
    ],
)
def test_damaged_data_has_more_only_if_the_other_has_not_continued_without_it(member, other, has_more, has_continued):
    assert has_more_writes(member, other) is has_more
    assert has_continued_without(other, member) is has_continued


@pytest.mark.parametrize(("revision", "texts"), [(60, 1), (70, 2)])
def test_members_with_the_same_writes_share_one_statement_of_loss(revision, texts):
    described = describe_excess(excess_of(healthy(0), damaged(60, n=1), damaged(revision, n=2)))
    assert len(described) == texts
    assert all(host in " ".join(described) for host in names(1, 2))
