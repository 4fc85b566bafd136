"""Which keys a rescue keeps, and which it lists as uncertain. tests/real_etcd checks rescues against etcd itself."""

import base64
from dataclasses import replace
from typing import NamedTuple

import pytest

from requorum.etcd.storage.errors import DataError
from requorum.etcd.storage.mvcc import MAX_LEASE_SECONDS
from requorum.etcd.storage.protobuf import encode
from requorum.offline.salvage.rescue.anchors import Outline
from requorum.offline.salvage.rescue.estimate import Estimate
from requorum.offline.salvage.rescue.keys import Version
from requorum.offline.salvage.rescue.outcome import (
    AFTER_FORK,
    BEFORE_GAP,
    DISPUTED,
    GUESSED,
    LOST_CHANGE,
    LOST_VALUE,
    OLDER_VALUE,
    OUTSIDE_TREE,
    SUSPECT_VALUE,
)
from requorum.offline.salvage.rescue.plan import plan_rescue
from requorum.offline.salvage.rescue.records import Record, unpack
from requorum.offline.salvage.rescue.result import Database, Rescue
from requorum.offline.salvage.rescue.tree import Tree
from tests.unit.etcd.request_writer import (
    a_compare,
    a_put,
    a_txn,
    alarm,
    deletion,
    framed,
    grant,
    look,
    put,
    request,
    revoke,
    txn,
)
from tests.unit.offline.salvage.rescue_files import (
    APPLIED,
    Image,
    image_of,
    lease_item,
    record,
    records,
    tombstone,
    wal,
)

VERSION, CREATED, MODIFIED, VALUE = range(4)
EQUAL, GREATER = range(2)
AUTH_ON = {"auth": [(b"authEnabled", b"\1")], "authUsers": [(b"root", encode(b"root", b"", b"root"))]}
LOST_PAGE = 999
NO_WAL = "No WAL continues the database, so its latest writes may be missing."


class Result(NamedTuple):
    plan: Rescue
    records: dict[bytes, Record]
    values: dict[bytes, bytes]
    doubts: dict[bytes, str]
    buckets: dict[bytes, dict[bytes, bytes]]


@pytest.fixture
def rescue(tmp_path):
    def run(image, *stretches, other=None, is_backup=False):
        databases = [image.save(tmp_path / "main")]
        if other:
            databases.append(other.save(tmp_path / "other", is_backup=is_backup))
        plan = plan_rescue(databases, stretches, "3.5.16")
        plan.write(tmp_path / "result")
        data = (tmp_path / "result").read_bytes()
        tree = Tree(Database("result", tmp_path / "result"), 0, 0)
        kept = {stored.key: stored for stored in map(unpack, tree.records) if not stored.is_deletion}
        assert (len(kept), unpack(tree.records[-1]).revision) == (plan.key_count, plan.revision)
        values = {key: data[stored.offset : stored.offset + stored.size] for key, stored in kept.items()}
        return Result(plan, kept, values, {key.key: key.reason for key in plan.uncertain_keys}, tree.root.buckets)

    return run


def intact(**root):
    """Return the keys k2 to k6. k3 has the lease 7."""
    root.setdefault("lease", [lease_item(7)])
    return image_of([record(2), record(3, lease=7)], records(4), records(5, 6), **root)


def with_hole(**root):
    """Return the same without revision 4, which may have changed k2, k3 or any unknown key."""
    return intact(**root).without(3)


def damaged(item):
    return item[0], item[1] + b"\xff"


def put_if(key, target, operand, *, result=EQUAL, end=b"", to=b"x", value=b"v"):
    return txn([a_compare(key, target, result, operand, end)], [framed(2, a_put(to, value))])


def put_after_read(revision):
    """The read is nested, because etcd skips the other reads of a transaction when it replays the WAL."""
    return txn([], [framed(4, a_txn([], [look(revision)])), framed(2, a_put(b"x"))])


def as_root(data):
    return data.replace(framed(100, encode(7)), framed(100, encode(7, b"root", 99)), 1)


@pytest.mark.parametrize(
    ("image", "keys", "doubts"),
    [
        (with_hole(), b"k2 k3 k5 k6", {b"k2": BEFORE_GAP, b"k3": BEFORE_GAP}),
        (with_hole(compacted=4), b"k2 k3 k5 k6", {}),
        (image_of(records(2, 3)).without(3), b"k2 k3", {b"k2": OUTSIDE_TREE}),
        (image_of([*records(2, 3), tombstone(4, b"k2")]), b"k3", {}),
        (image_of([record(2), damaged(record(3))]), b"k2", {b"k3": LOST_VALUE}),
        (image_of([record(2), damaged(record(3, b"k2")), damaged(record(4, b"k2"))]), b"k2", {b"k2": OLDER_VALUE}),
        (image_of([record(2), tombstone(3, b"x"), damaged(record(4, b"x"))]), b"k2", {b"x": LOST_VALUE}),
        (image_of([record(2, value=bytes(2000))]), b"k2", {b"k2": SUSPECT_VALUE}),
        (image_of(records(2, 5), free=[records(3)], compacted=5), b"k2 k5", {}),
        (
            image_of(records(2), records(4), records(5), free=[records(3)], compacted=5).without(3),
            b"k2 k5",
            {b"k3": LOST_CHANGE},
        ),
        (image_of([record(2, lease=7), record(3)], compacted=2).without(3), b"k3", {b"k2": LOST_CHANGE}),
        (image_of([record(2, lease=7), record(3)]).without(3), b"k2 k3", {b"k2": OUTSIDE_TREE}),
        (image_of(records(2), free=[records(3)]), b"k2 k3", {b"k2": BEFORE_GAP, b"k3": OUTSIDE_TREE}),
        (image_of([record(2, b"x")], free=[records(2)]), b"k2 x", {b"k2": OUTSIDE_TREE, b"x": AFTER_FORK}),
    ],
)
def test_keys_from_the_pages_alone(rescue, image, keys, doubts):
    result = rescue(image)
    assert (sorted(result.values), result.doubts) == (keys.split(), doubts)
    assert NO_WAL in result.plan.losses


def test_a_key_before_the_trees_first_record_is_not_dropped_silently(rescue):
    assert rescue(image_of(records(*range(4, 14)), free=[records(2)], compacted=3)).doubts == {b"k2": LOST_CHANGE}


def test_a_rescue_needs_a_members_page_and_a_key(rescue):
    with pytest.raises(DataError, match="no member's database"):
        rescue(Image(), other=intact(), is_backup=True)
    with pytest.raises(DataError, match="no key"):
        rescue(image_of([tombstone(2, b"k")]))


def test_a_wal_continues_intact_pages_exactly(rescue):
    entries = [put(b"k2", b"", keeps_value=True), put(b"k3", keeps_lease=True), put(b"x"), deletion(b"k4", b"k6")]
    result = rescue(intact(), wal(*entries, deletion(b"absent")))
    numbers = {key: (kept.created, kept.revision, kept.version, kept.lease) for key, kept in result.records.items()}
    assert numbers == {b"k2": (2, 7, 2, 0), b"k3": (3, 8, 2, 7), b"x": (9, 9, 1, 0), b"k6": (6, 6, 1, 0)}
    assert result.values == {b"k2": b"old", b"k3": b"v", b"x": b"v", b"k6": b"old"}
    plan = result.plan
    assert (plan.losses, plan.from_wal, plan.highest_revision, plan.last_index) == ((), 3, 10, APPLIED + 5)


@pytest.mark.parametrize(
    ("image", "entries", "is_written", "is_guessed"),
    [
        (intact(), [put_if(b"k2", MODIFIED, 2)], True, False),
        (intact(), [put_if(b"k2", MODIFIED, 3)], False, False),
        (intact(), [put_if(b"k3", MODIFIED, 2, result=GREATER)], True, False),
        (intact(), [put_if(b"new", MODIFIED, 0)], True, False),
        (intact(compacted=6), [put_if(b"new", MODIFIED, 0)], True, False),
        (intact(compacted=6), [put_if(b"new", MODIFIED, 3)], False, False),
        (intact(), [put_if(b"k2", VALUE, b"old")], True, False),
        (intact(), [put_if(b"new", VALUE, b"")], False, False),
        (intact(), [deletion(b"k2"), put_if(b"k", VERSION, 1, end=b"l")], True, False),
        (intact(), [put_if(b"a", VERSION, 1, end=b"b")], False, False),
        (intact(), [put_if(b"k", CREATED, 2, end=b"l")], False, False),
        (intact(), [put(b"x", keeps_lease=True)], False, False),
        (intact(), [put_after_read(0)], True, False),
        (intact(), [put_after_read(6)], True, True),
        (intact(), [put_after_read(7)], False, True),
        # Comparisons with keys that are lost, or may be outdated
        (with_hole(), [put_if(b"k4", MODIFIED, 4)], True, True),
        (with_hole(), [put_if(b"k2", MODIFIED, 4)], True, True),
        (with_hole(), [put_if(b"k2", MODIFIED, 2)], True, True),
        (with_hole(), [put_if(b"k4", MODIFIED, 5)], False, False),
        (with_hole(), [put_if(b"k4", MODIFIED, 7)], False, False),
        (with_hole(), [put_if(b"k5", MODIFIED, 4)], False, False),
        (with_hole(compacted=2), [put_if(b"k3", MODIFIED, 2)], False, True),
        (with_hole(), [put_if(b"k4", MODIFIED, 4, to=b"k4"), put_if(b"k4", MODIFIED, 4)], False, False),
        (with_hole(), [put_if(b"k4", VALUE, b"any")], True, True),
        (with_hole(), [put_if(b"k2", VALUE, b"other")], False, True),
        (with_hole(), [put_if(b"k4", VERSION, 3)], True, True),
        (with_hole(), [put_if(b"k4", VERSION, 3, result=GREATER)], False, True),
        (with_hole(), [put_if(b"k5", VERSION, 1, end=b"l")], True, True),
        (with_hole(), [put(b"k4"), put_if(b"k4", VERSION, 0)], False, False),
        (with_hole(), [put(b"k4"), put_if(b"k4", VERSION, 2)], True, True),
        (with_hole(), [put(b"k2"), put_if(b"k2", VERSION, 3)], True, True),
        (with_hole(), [put(b"x", keeps_lease=True)], True, True),
        (image_of([record(2), damaged(record(3))]), [put_if(b"k3", VALUE, b"any")], True, True),
        # Leases
        (intact(), [put(b"x", lease=7)], True, False),
        (intact(), [put(b"x", lease=8)], False, False),
        (intact(), [grant(8, MAX_LEASE_SECONDS), put(b"x", lease=8)], True, False),
        (intact(), [grant(8, MAX_LEASE_SECONDS + 1), put(b"x", lease=8)], False, False),
        (intact(), [revoke(7), put(b"x", lease=7)], False, False),
        (intact(), [put(b"x", lease=7), revoke(7)], False, False),
        (intact(), [put(b"x", lease=7), put(b"x"), revoke(7)], True, False),
        (intact(lease=LOST_PAGE), [put(b"x", lease=8)], True, True),
        (image_of(records(3)), [put(b"x", lease=8)], True, True),
        # Alarms and permissions
        (intact(alarm=[(encode(7, 1), b"")]), [put(b"x")], False, False),
        (intact(), [alarm(1, 1), alarm(2, 1), put(b"x")], True, False),
        (intact(), [alarm(1, 1), grant(8), alarm(2, 1), put(b"x", lease=8)], False, False),
        (intact(), [put(b"x"), alarm(1, 1), deletion(b"x")], False, False),
        (intact(), [put(b"x"), alarm(1, 2), deletion(b"x")], True, False),
        (intact(**AUTH_ON), [as_root(put(b"y")), put(b"x")], False, False),
        (intact(**AUTH_ON), [as_root(put(b"x"))], True, False),
        (intact(**AUTH_ON, authRoles=LOST_PAGE), [put(b"x")], True, True),
        (intact(authRoles=LOST_PAGE), [put(b"x")], True, False),
        (intact(auth=LOST_PAGE), [put(b"x")], True, True),
        (intact(auth=LOST_PAGE), [as_root(put(b"x"))], True, False),
    ],
)
def test_a_write_is_listed_exactly_if_it_depends_on_a_guess(rescue, image, entries, is_written, is_guessed):
    result = rescue(image, wal(*entries))
    assert (b"x" in result.values) == is_written
    assert result.doubts.get(b"x") == (GUESSED if is_guessed else None)


@pytest.mark.parametrize(
    ("entries", "revision", "highest"),
    [
        ([deletion(b"k5")], 7, 7),
        ([deletion(b"k5"), deletion(b"k5")], 7, 7),
        ([deletion(b"k2")], 7, 8),
        ([deletion(b"k4"), deletion(b"k4")], 7, 8),
        ([deletion(b"a", b"b")], 7, 8),
        ([revoke(8)], 7, 8),
        # A client's comparison corrects a guess that had no record to go by, and no other.
        ([deletion(b"k4"), put(b"y"), put_if(b"y", MODIFIED, 7)], 8, 10),
        ([put_if(b"k4", VERSION, 0), put(b"y"), put_if(b"y", MODIFIED, 9)], 10, 12),
        ([put_if(b"k4", MODIFIED, 4), put(b"y"), put_if(b"y", MODIFIED, 9)], 10, 12),
        ([deletion(b"k2"), put(b"y"), put_if(b"y", MODIFIED, 9)], 8, 10),
    ],
)
def test_each_guess_widens_the_estimate_of_the_revision(rescue, entries, revision, highest):
    plan = rescue(with_hole(), wal(*entries)).plan
    assert (plan.revision, plan.highest_revision) == (revision, highest)
    assert ("The last revision is estimated." in plan.losses) == (highest > revision)


def test_a_revocation_is_certain_only_for_a_certain_key(rescue):
    assert rescue(with_hole(), wal(revoke(7))).doubts[b"k3"] == GUESSED
    assert b"k3" not in rescue(with_hole(), wal(deletion(b"k3"))).doubts


@pytest.mark.parametrize(("requested", "stored"), [(90, 90), (0, 1)])
def test_a_lease_from_the_wal_keeps_its_ttl_of_at_least_a_second(rescue, requested, stored):
    leases = rescue(intact(lease=[]), wal(grant(7, requested))).buckets[b"lease"]
    assert list(leases.values()) == [encode(7, stored)]


def test_each_kind_of_loss_is_stated(rescue):
    assert rescue(with_hole(lease=LOST_PAGE), wal(put(b"k2"))).plan.losses == (
        "Writes of these revisions may be missing: 4.",
        "1 key may be outdated or damaged, or may have been deleted.",
        "The revision or version of 1 key is estimated.",
        "1 lease could not be read, and will have a TTL of 3600 seconds.",
    )


def applied_wal(*entries):
    """Return entries that the database includes already."""
    return wal(*entries, first=APPLIED + 1 - len(entries))


def puts(*revisions):
    return [put(b"k%d" % revision, b"old") for revision in revisions]


def test_the_wal_fills_a_hole_and_repairs_a_value(rescue):
    image = image_of(records(2), records(3), [damaged(record(4, value=b"bad")), record(5)]).without(3)
    result = rescue(image, applied_wal(*puts(2, 3, 4, 5)))
    assert (result.plan.losses, result.plan.from_wal, list(result.values.values())) == ((), 2, [b"old"] * 4)


def test_the_wal_fills_a_hole_before_its_first_anchor(rescue):
    result = rescue(with_hole(), applied_wal(*puts(4, 5, 6)))
    assert (result.plan.missing, result.doubts, result.records[b"k4"].revision) == ((), {}, 4)


@pytest.mark.parametrize("place", [0, 1])
@pytest.mark.parametrize("key", [b"x", b"k5"])
def test_the_pages_disprove_a_guess(rescue, place, key):
    entries = puts(5, 6)
    entries.insert(place, put(key, lease=8))
    result = rescue(intact(), applied_wal(*entries))
    assert (result.plan.losses, list(result.values.values())) == ((), [b"old"] * 5)


def test_an_uncertain_record_wins_against_a_guessed_put_that_left_no_record(rescue):
    # The lost revision 3 may have changed k2. The put comes later, where the pages lack nothing.
    image = image_of(records(2), records(3), records(4, 5, 6, 7, 8, 9)).without(3)
    result = rescue(image, applied_wal(put(b"k2", b"new", lease=8), *puts(8, 9)))
    assert result.values[b"k2"] == b"old"
    assert b"k2" in result.doubts


def test_a_guess_after_the_last_record_is_never_kept_without_a_warning(rescue):
    result = rescue(intact(), applied_wal(*puts(5, 6), put(b"x", lease=8)))
    assert b"x" not in result.values or result.doubts[b"x"] == GUESSED


def test_a_record_shows_which_branch_ran(rescue):
    result = rescue(with_hole(), applied_wal(*puts(5), put_if(b"k2", VALUE, b"other", to=b"k6", value=b"old")))
    assert (result.plan.highest_revision, set(result.doubts)) == (6, {b"k2", b"k3"})


def test_a_certain_entry_wins_against_the_pages_and_is_listed(rescue):
    result = rescue(intact(), applied_wal(*puts(4), put(b"k5", b"new"), *puts(6)))
    assert (result.values[b"k5"], result.doubts) == (b"new", {b"k5": DISPUTED})
    assert "The WAL contradicts some pages" in result.plan.losses[-1]


def test_a_stale_last_leaf_does_not_take_the_revision_back(rescue):
    plan = rescue(intact(), applied_wal(*puts(5), deletion(b"k2"), deletion(b"k3"))).plan
    assert (plan.revision, plan.is_complete) == (7, False)


@pytest.mark.parametrize("change", [alarm(2, 1), request(1011, b"")], ids=["disarm", "auth disable"])
def test_a_write_before_a_change_of_the_rules_may_have_been_refused(rescue, change):
    result = rescue(intact(), applied_wal(*puts(5), put(b"x"), change, *puts(6)))
    assert (result.plan.losses, b"x" in result.values) == ((), False)


def test_a_gap_before_the_wal_makes_everything_older_uncertain(rescue):
    result = rescue(intact(), wal(put(b"y"), first=APPLIED + 3), wal(put(b"x")))
    assert (result.plan.missing, result.doubts[b"x"], b"y" in result.doubts) == (((8, 8),), BEFORE_GAP, False)
    assert {NO_WAL, "Leases without keys may be missing."} <= set(result.plan.losses)
    assert result.plan.auth == "unknown"


def test_a_wal_that_ends_early_revives_no_lease(rescue):
    plan = rescue(intact(), wal(*puts(5), grant(8), first=50)).plan
    assert (plan.leases, plan.losses, plan.last_index) == (1, (NO_WAL,), APPLIED)


def test_a_whole_wal_rebuilds_the_small_buckets(rescue):
    whole = replace(wal(grant(8), *puts(2), first=1), may_be_restored=False)
    plan = rescue(image_of(records(2), applied=2, lease=LOST_PAGE, auth=LOST_PAGE), whole).plan
    assert (plan.leases, plan.losses) == (1, ())


@pytest.mark.parametrize(
    ("image", "stretch", "is_used"),
    [
        (intact(), wal(put(b"x"), first=50), False),
        (intact(), applied_wal(put(b"x")), False),
        (intact().without(4), applied_wal(put(b"x")), True),
        (image_of(records(3)), applied_wal(put(b"x")), True),
        (intact(), applied_wal(grant(8)), True),
        (intact(), applied_wal(*puts(6, 6)), True),
        (intact(members_removed=[(b"7", b"removed")]), wal(put(b"x")), True),
        (intact(members_removed=[(b"8", b"removed")]), wal(put(b"x")), False),
        (intact(), applied_wal(put(b"x"), *puts(6)), True),
        (intact(), applied_wal(put(b"x"), put(b"y"), *puts(6)), False),
        (intact(), applied_wal(put(b"x"), put(b"y", lease=8), *puts(6)), True),
        (intact(**AUTH_ON), applied_wal(put(b"x"), put(b"y"), *puts(6)), True),
        (intact(alarm=LOST_PAGE), applied_wal(put(b"x"), put(b"y"), *puts(6)), True),
    ],
)
def test_a_wal_is_used_only_if_it_can_belong_to_the_pages(rescue, image, stretch, is_used):
    assert bool(rescue(image, stretch).plan.wal_label) == is_used


def test_entries_that_cannot_be_used_still_count_for_the_highest_revision(rescue):
    assert rescue(intact(), wal(put(b"x"), request(77, b""))).plan.highest_revision == 8


@pytest.mark.parametrize(
    ("written", "may_jump", "anchors"),
    [
        ((2, 3), False, {1: 2, 2: 3}),
        ((2, 2, 3), False, {3: 3}),
        ((4, 2, 3), False, {2: 2, 3: 3}),
        ((2, 4), False, {2: 4}),
        ((2, 4), True, {1: 2, 2: 4}),
        ((5,), False, {}),
    ],
)
def test_an_anchor_is_unique_in_order_and_within_reach(tmp_path, written, may_jump, anchors):
    tree = Tree(image_of([*records(2, 3, 4, 5), record(6, b"k5")]).save(tmp_path / "db"), 0, 0)
    assert Outline(wal(*puts(*written), first=1)).find_anchors(tree.records, may_jump=may_jump) == anchors


def history(last, *changed):
    """Return the keys k2 to k<last>, with some records replaced."""
    return image_of(list(dict([*records(*range(2, last + 1)), *changed]).items()))


@pytest.mark.parametrize(
    ("other", "is_backup", "is_used"),
    [
        (history(3), False, True),
        (history(3, damaged(record(3, b"x"))), False, True),
        (image_of(records(2, 9), compacted=8), False, True),
        (image_of(records(2, 9), compacted=7), False, False),
        (history(12, record(5, b"x")), False, False),
        (history(13, record(5, b"x")), False, True),
        (history(30, record(30, value=b"new")), False, False),
        (history(30, record(30, value=b"new")), True, True),
        (history(31, record(30, value=b"new")), True, False),
        (history(30, record(30, value=b"longer")), True, False),
        (history(30, record(30, b"x")), True, False),
        (history(30, record(29, value=b"new"), record(30, value=b"new")), True, False),
        (image_of(records(40), compacted=39), True, False),
    ],
)
def test_another_database_is_used_only_if_it_has_the_same_history(rescue, other, is_backup, is_used):
    plan = rescue(history(30), other=other, is_backup=is_backup).plan
    assert plan.used == (("main", "other") if is_used else ("main",))
    assert ("is not used" in " ".join(plan.notes if is_backup else plan.losses)) != is_used


def test_the_wal_decides_between_databases_and_joins_them(rescue):
    other = image_of([record(2, b"x")])
    assert rescue(intact(), applied_wal(put(b"x", b"old")), other=other).plan.used == ("other",)
    assert len(rescue(intact().without(2, 3), applied_wal(*puts(4, 5, 6)), other=intact().without(4)).plan.used) == 2


def test_a_backup_corrects_a_value(rescue):
    result = rescue(history(20, record(5, value=b"bad")), other=history(19), is_backup=True)
    assert (result.values[b"k5"], result.doubts) == (b"old", {b"k5": SUSPECT_VALUE})


@pytest.mark.parametrize(("applied", "leases", "is_complete"), [(APPLIED, 1, True), (APPLIED - 1, 2, False)])
def test_only_a_root_with_the_same_index_replaces_a_lost_bucket(rescue, applied, leases, is_complete):
    plan = rescue(intact(lease=LOST_PAGE, free=[[lease_item(8)]]), wal(put(b"x")), other=intact(applied=applied)).plan
    assert (plan.leases, plan.is_complete) == (leases, is_complete)


@pytest.mark.parametrize(
    ("image", "stretches", "auth"),
    [
        (intact(), [], "off"),
        (intact(**AUTH_ON), [], "on"),
        (intact(auth=AUTH_ON["auth"]), [], "unknown"),
        (intact().without(0), [], "unknown"),
        (intact().without(0), [wal(put(b"x"))], "off"),
        (intact(auth=LOST_PAGE), [applied_wal(*puts(6))], "off"),
        (intact(auth=LOST_PAGE), [applied_wal(as_root(*puts(6)))], "unknown"),
        (intact(auth=LOST_PAGE), [applied_wal(*puts(6), request(1000, b""))], "unknown"),
        (intact(auth=LOST_PAGE), [wal(*puts(6), first=50)], "unknown"),
    ],
)
def test_authentication_is_called_off_only_on_evidence(rescue, image, stretches, auth):
    result = rescue(image, *stretches)
    assert (result.plan.auth, result.buckets[b"auth"][b"authEnabled"]) == (auth, bytes([auth == "on"]))


def test_a_backup_is_no_evidence_that_authentication_is_off(rescue):
    assert rescue(intact().without(6), other=intact(), is_backup=True).plan.auth == "unknown"


def test_users_and_roles_follow_the_wal(rescue):
    first = b"$2" + b"a" * 58
    second = b"$2" + b"b" * 58
    permission = encode(2, b"a", b"b")
    entries = [request(1100, encode(name, b"", b"", base64.b64encode(first))) for name in (b"ann", b"bob", b"gone")]
    entries += [
        request(1103, encode(b"bob", b"", base64.b64encode(second))),  # user passwd
        request(1101, encode(b"gone")),  # user delete
        request(1200, encode(b"app")),  # role add
        request(1203, encode(b"app", permission)),  # role grant-permission
        request(1104, encode(b"ann", b"app")),  # user grant-role
        request(1201, encode(b"gone")),  # role delete
    ]
    buckets = rescue(intact(authRoles=[(b"gone", encode(b"gone"))]), wal(*entries)).buckets
    assert buckets[b"authRoles"] == {b"app": encode(b"app", permission)}
    assert buckets[b"authUsers"] == {
        b"ann": encode(b"ann", first, b"app", b""),
        b"bob": encode(b"bob", second) + framed(4, b""),
    }


def stamped(estimate, *, is_sure):
    estimate.advance(True, is_sure=is_sure, is_blind=True)
    version = Version(version=1)
    estimate.stamp(version)
    return version


@pytest.mark.parametrize(
    ("known", "expected"),
    [(12, [(11, 0), (12, 0)]), (11, [(11, 1), (11, 0)]), (14, [(11, 1), (14, 0)]), (15, [(11, 1), (12, 2)])],
)
def test_a_known_revision_corrects_the_versions_since_the_last_guess(known, expected):
    estimate = Estimate()
    estimate.start(10, 0)
    versions = [stamped(estimate, is_sure=False), stamped(estimate, is_sure=False)]
    estimate.replace_with(known)
    assert [(version.revision, version.max_error) for version in versions] == expected
    assert (estimate.lowest, estimate.highest) == (known, known)


def test_a_comparison_moves_the_versions_between_the_same_guesses():
    estimate = Estimate()
    estimate.start(10, 0)
    versions = [stamped(estimate, is_sure=is_sure) for is_sure in (False, True, False)]
    estimate.correct(versions[0], 10)
    estimate.correct(versions[1], 50)  # It has been corrected already.
    estimate.correct(Version(likely_error=1), 50)  # It is not a recent one.
    assert [version.revision for version in versions] == [10, 11, 13]
    assert (estimate.revision, estimate.max_error, stamped(estimate, is_sure=True).likely_error) == (12, 2, 1)
    estimate.replace_with(13)
    assert (versions[2].revision, versions[2].created) == (12, 12)
