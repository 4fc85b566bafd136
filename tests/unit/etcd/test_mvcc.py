"""The model of how WAL entries change the keys. tests/real_etcd compares it with real etcd."""

import pytest

from requorum.etcd.storage.errors import DataError
from requorum.etcd.storage.mvcc import Key, Keyspace, compared_ranges
from requorum.etcd.storage.requests import V2, Auth, Other, Put, SetAlarm, read_request
from requorum.etcd.versions import capabilities
from tests.unit.etcd.request_writer import (  # fmt: skip
    a_compare,
    a_deletion,
    a_put,
    a_txn,
    alarm,
    compaction,
    deletion,
    framed,
    grant,
    look,
    numbered,
    put,
    request,
    revoke,
    txn,
    v2,
)

VERSION, CREATE, MOD, VALUE, LEASE = range(5)
EQUAL, GREATER, LESS, NOT_EQUAL = range(4)
PUT, DELETE, TXN = 2, 3, 4


def after(*data: bytes, space: Keyspace | None = None, version: str = "3.5.16") -> Keyspace:
    found = space or Keyspace(1, 0, {}, wants_value=lambda key: True)
    for one in data:
        found.apply(read_request(one), capabilities(version))
    return found


def names(space: Keyspace) -> list[bytes]:
    return sorted(space.keys)


def test_key_has_create_revision_mod_revision_and_version() -> None:
    space = after(put(b"a"), put(b"b"), put(b"a"))
    assert (space.revision, space.keys) == (4, {b"a": Key(2, 4, 2, 0), b"b": Key(3, 3, 1, 0)})
    assert after(deletion(b"a"), put(b"a"), space=space).keys[b"a"] == Key(6, 6, 1, 0)


@pytest.mark.parametrize(
    ("key", "end", "left"),
    [
        (b"a", b"", [b"aa", b"b", b"c"]),
        (b"a", b"b", [b"b", b"c"]),
        (b"b", b"\0", [b"a", b"aa"]),
        (b"\0", b"\0", []),
    ],
)
def test_deletion_removes_a_key_or_a_range(key: bytes, end: bytes, left: list[bytes]) -> None:
    space = after(put(b"a"), put(b"aa"), put(b"b"), put(b"c"), deletion(key, end))
    assert (names(space), space.revision) == (left, 6)


def test_deleting_nothing_adds_no_revision() -> None:
    assert after(deletion(b"a"), deletion(b"", b"\0")).revision == 1


@pytest.mark.parametrize(
    ("compare", "holds"),
    [
        (a_compare(b"a", VERSION, EQUAL, 2), True),
        (a_compare(b"a", VERSION, GREATER, 1), True),
        (a_compare(b"a", VERSION, LESS, 2), False),
        (a_compare(b"a", CREATE, EQUAL, 2), True),
        (a_compare(b"a", MOD, NOT_EQUAL, 3), False),
        (a_compare(b"a", MOD, EQUAL, 3), True),
        (a_compare(b"a", VALUE, EQUAL, b"two"), True),
        (a_compare(b"a", VALUE, GREATER, b"tw"), True),
        (a_compare(b"a", LEASE, EQUAL, 0), True),
        (a_compare(b"none", VERSION, EQUAL, 0), True),
        (
            a_compare(b"none", VALUE, NOT_EQUAL, b"x"),
            False,
        ),  # in etcd, a value comparison on a missing key is always false
        (a_compare(b"none", VALUE, EQUAL, b""), False),
        (a_compare(b"a", VERSION, GREATER, 0, b"c"), True),
        (a_compare(b"a", VERSION, EQUAL, 2, b"c"), False),  # b was written once
    ],
)
def test_transaction_comparisons(compare: bytes, holds: bool) -> None:
    asked = txn([compare], [framed(PUT, a_put(b"yes"))], [framed(PUT, a_put(b"no"))])
    space = after(put(b"a", b"one"), put(b"a", b"two"), put(b"b", b"two"), asked)
    assert (b"yes" in space.keys, b"no" in space.keys) == (holds, not holds)


def test_a_transaction_is_one_revision_or_none() -> None:
    both = txn([], [framed(PUT, a_put(b"a")), framed(PUT, a_put(b"b")), framed(DELETE, a_deletion(b"a"))])
    assert after(both).keys == {b"b": Key(2, 2, 1, 0)}
    assert after(both).revision == 2
    assert after(txn([], [framed(DELETE, a_deletion(b"a"))])).revision == 1
    assert after(txn([], [])).revision == 1


def test_nested_comparisons_see_the_state_before_the_transaction() -> None:
    inner = a_txn([a_compare(b"a", VERSION, EQUAL, 0)], [framed(PUT, a_put(b"yes"))], [framed(PUT, a_put(b"no"))])
    assert names(after(txn([], [framed(PUT, a_put(b"a")), framed(TXN, inner)]))) == [b"a", b"yes"]


@pytest.mark.parametrize(
    "operation",
    [
        framed(PUT, a_put(b"b", lease=9)),
        framed(PUT, a_put(b"b", keeps_value=True)),
        framed(PUT, a_put(b"b", keeps_lease=True)),
        framed(TXN, a_txn([], [look(99)])),
    ],
)
def test_one_invalid_operation_cancels_the_transaction(operation: bytes) -> None:
    space = after(txn([], [framed(PUT, a_put(b"a")), operation]))
    assert (space.keys, space.revision) == ({}, 1)


def test_read_at_a_compacted_revision_fails_only_in_a_nested_transaction() -> None:
    """No client waits for a replayed entry, so etcd drops the top-level reads before checking them."""
    space = after(put(b"a"), put(b"a"), compaction(3))
    inner = framed(TXN, a_txn([], [look(2)]))
    assert after(txn([], [inner, framed(PUT, a_put(b"b"))]), space=space).revision == 3
    assert after(txn([], [look(2), framed(PUT, a_put(b"b"))]), space=space).revision == 4
    assert after(txn([], [framed(TXN, a_txn([], [look(3)])), framed(PUT, a_put(b"b"))]), space=space).revision == 5


@pytest.mark.parametrize("keeps", ["keeps_value", "keeps_lease"])
def test_transaction_that_crashes_etcd_is_not_predicted(keeps: str) -> None:
    both = txn([], [framed(DELETE, a_deletion(b"a")), framed(PUT, a_put(b"a", **{keeps: True}))])
    with pytest.raises(DataError, match="crashes etcd"):
        after(put(b"a"), both)


def test_leases() -> None:
    space = after(grant(5), put(b"a", lease=5), put(b"b", lease=5), put(b"c"), put(b"d", lease=6))
    assert (names(space), space.revision) == ([b"a", b"b", b"c"], 4)
    after(put(b"a", keeps_lease=True, lease=0), put(b"b"), space=space)
    assert (space.keys[b"a"].lease, space.keys[b"b"].lease) == (5, 0)
    after(revoke(5), revoke(5), space=space)
    assert (names(space), space.revision) == ([b"b", b"c"], 7)
    assert after(grant(5, 9_000_000_001)).leases == set()


def test_put_can_keep_the_value() -> None:
    assert after(put(b"a", b"one"), put(b"a", b"", keeps_value=True)).values == {b"a": b"one"}


def test_a_compaction_moves_forward_only() -> None:
    assert after(put(b"a"), put(b"a"), compaction(2), compaction(1), compaction(99)).compacted == 2


def test_nospace_alarm_blocks_growth() -> None:
    space = after(put(b"a"), alarm(1, 1), put(b"b"), grant(5), txn([], [], [framed(PUT, a_put(b"c"))]), deletion(b"a"))
    assert (names(space), space.revision, space.leases) == ([], 3, set())
    assert names(after(alarm(2, 1), put(b"b"), space=space)) == [b"b"]


@pytest.mark.parametrize(
    ("before", "operations", "applies", "refuses"),
    [
        (compaction(3), [look(2), framed(PUT, a_put(b"b"))], "3.6.14", "3.7.0"),
        (alarm(1, 1), [framed(TXN, a_txn([], [framed(PUT, a_put(b"b"))]))], "3.6.13", "3.6.14"),
    ],
    ids=["top-level read at a compacted revision", "nested put without space"],
)
def test_transactions_that_later_versions_refuse(
    before: bytes, operations: list[bytes], applies: str, refuses: str
) -> None:
    entries = (put(b"a"), put(b"a"), before, txn([], operations))
    assert names(after(*entries, version=applies)) == [b"a", b"b"]
    assert names(after(*entries, version=refuses)) == [b"a"]


def test_writes_are_refused_until_corrupt_is_disarmed() -> None:
    assert names(after(put(b"a"), alarm(1, 2), put(b"b"), alarm(2, 2), put(b"c"))) == [b"a", b"c"]


def test_unpredictable_requests_raise() -> None:
    with pytest.raises(DataError, match="authentication is enabled"):
        after(request(1000, b""))
    with pytest.raises(DataError, match="found the fields"):
        read_request(request(77, b""))


def test_requests_that_change_no_key() -> None:
    for data in (b"", request(11, b""), request(1300, b""), request(1301, b""), request(1302, b""), alarm(0, 1)):
        assert isinstance(read_request(data), Other)
    assert read_request(request(1100, b"")) == Auth("user add", False)
    assert read_request(alarm(1, 1)) == SetAlarm(True, 7, 1)


@pytest.mark.parametrize("method", ["PUT", "POST", "DELETE", "GET", "QGET", "SYNC"])
def test_v2_requests_are_recognized(method: str) -> None:
    assert read_request(v2(method, "/1/a")) == V2(method, "/1/a")
    assert read_request(request(2, v2(method, "/0/members"))) == V2(method, "/0/members")


def test_numbers_can_be_negative() -> None:
    assert read_request(request(4, framed(1, b"k") + numbered(3, -5))) == Put(b"k", b"", -5, False, False)


def test_only_compared_values_are_kept() -> None:
    inner = a_txn([a_compare(b"b", VALUE, EQUAL, b"x", b"d")], [])
    data = txn([a_compare(b"a", VALUE, EQUAL, b"x"), a_compare(b"z", MOD, EQUAL, 1)], [], [framed(TXN, inner)])
    ranges = list(compared_ranges([read_request(put(b"p")), read_request(data)]))
    assert [key for key in (b"a", b"aa", b"b", b"c", b"d", b"p", b"z") if any(key in one for one in ranges)] == [
        b"a", b"b", b"c",
    ]  # fmt: skip
