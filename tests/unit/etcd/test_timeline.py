"""Revisions and deletions in a WAL. tests/real_etcd compares the same model with real etcd."""

import random

import pytest

from requorum.etcd.storage import key_order
from requorum.etcd.storage.deletions import group_deletions
from requorum.etcd.storage.errors import DataError
from requorum.etcd.storage.timeline import Timeline, read_timeline
from tests.unit.etcd.request_writer import (
    a_compare,
    a_deletion,
    alarm,
    compaction,
    deletion,
    entries,
    framed,
    grant,
    numbered,
    put,
    request,
    revoke,
    txn,
)

ACTIVE = b"k8s\0" + framed(2, framed(1, framed(1, b"name")))
TERMINATING = b"k8s\0" + framed(2, framed(1, framed(1, b"name") + framed(9, numbered(1, 1700000000))))
SHOP = b"/registry/namespaces/shop"
OTHER_WRITES = [put(b"/registry/leases/kube-system/scheduler")] * 30


def timeline_of(*data: bytes) -> Timeline:
    return read_timeline(None, entries(*data), "3.5.16")


def groups(*data: bytes, prefix: bytes = b"") -> list[tuple[int, int]]:
    return [(one.before, one.count) for one in group_deletions(timeline_of(*data), prefix)]


def test_a_revision_ends_with_the_last_entry_before_the_next_revision() -> None:
    found = timeline_of(b"", put(b"a"), grant(-7), deletion(b"absent"), put(b"b", lease=-7), compaction(3), revoke(-7))
    assert (found.first_revision, found.last_revision) == (1, 4)
    assert [(found.index_at(one), found.keys_at(one)) for one in range(1, 5)] == [(1, 0), (4, 1), (6, 2), (7, 1)]
    assert [(one.revision, one.keys, one.by_lease) for one in found.deletions] == [(4, (b"b",), True)]
    with pytest.raises(ValueError, match="from 1 to 4"):
        found.index_at(0)


def test_a_gap_is_an_error() -> None:
    with pytest.raises(DataError, match="expected the entry 1 of the WAL, found 5"):
        read_timeline(None, entries(put(b"a"), first=5))


def test_a_transaction_compares_values_and_is_one_deletion() -> None:
    both = txn([a_compare(b"a", 3, 0, b"x")], [framed(3, a_deletion(b"a")), framed(3, a_deletion(b"b"))])
    assert groups(put(b"a"), put(b"b"), both, put(b"a", b"x"), both) == [(4, 2)]


def test_writes_during_a_corrupt_alarm_make_no_revision() -> None:
    assert timeline_of(alarm(1, 2), put(b"a"), alarm(2, 2), put(b"b")).last_revision == 2


def test_authentication_is_followed_from_the_first_entry() -> None:
    def as_root(data: bytes, auth_revision: int) -> bytes:
        return data + framed(100, framed(2, b"root") + numbered(3, auth_revision))

    enable, disable = request(1000, b""), as_root(request(1011, b""), 3)
    root = (request(1100, framed(1, b"root")), request(1104, framed(1, b"root") + framed(2, b"root")))
    assert timeline_of(enable, put(b"a")).last_revision == 2, "without a root user, it stays disabled"
    assert timeline_of(*root, enable, put(b"a"), as_root(put(b"a"), 2)).last_revision == 1
    assert timeline_of(*root, enable, as_root(put(b"a"), 3)).last_revision == 2
    assert timeline_of(*root, enable, disable, put(b"a"), enable, as_root(put(b"a"), 3)).last_revision == 2


def test_the_indexes_of_ranges_and_leases_agree_with_a_search(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(key_order, "MERGE_AT", 5)
    chance, data, expected = random.Random(1), [grant(1), grant(2)], []
    leases: dict[bytes, int] = {}
    for _ in range(2000):
        key, end, lease = b"%02d" % chance.randrange(40), b"%02d" % chance.randrange(40), chance.randrange(3)
        if chance.random() < 0.8:
            data.append(put(key, lease=lease))
            leases[key] = lease
            continue
        data += [revoke(lease), grant(lease)] if lease else [deletion(key, end)]
        if gone := sorted(one for one in leases if (leases[one] == lease if lease else key <= one < end)):
            expected.append(gone)
            leases = {name: one for name, one in leases.items() if name not in gone}
    assert [sorted(one.keys) for one in timeline_of(*data).deletions] == expected


def test_a_namespace_is_one_deletion_that_begins_with_its_deletion_timestamp() -> None:
    contents = [b"/registry/secrets/shop/a", b"/registry/services/specs/shop/b", b"/registry/x.io/things/shop/c"]
    data = [put(key, ACTIVE) for key in (SHOP, b"/registry/secrets/other/shop", *contents)]
    data.append(put(SHOP, TERMINATING))
    assert groups(*data) == [(6, 0)]
    for key in contents:
        data += [*OTHER_WRITES, deletion(key), put(SHOP, TERMINATING)]
    assert groups(*data) == [(6, 3)], "a finalizer keeps the namespace"
    data += [deletion(b"/registry/secrets/other/shop"), deletion(SHOP)]
    assert groups(*data) == [(6, 4), (103, 1)]
    assert groups(*data, prefix=b"/registry/services/") == [(6, 1)]
    assert groups(*data, prefix=b"/none") == []
    assert groups(*data, put(SHOP, ACTIVE), put(contents[0]), deletion(contents[0]))[-1] == (107, 1)


def test_a_custom_resource_definition_includes_its_objects() -> None:
    keys = (b"/registry/x.io/things/a", b"/registry/apiextensions.k8s.io/customresourcedefinitions/things.x.io")
    schema, marked = b'{"metadata":{},"spec":"deletionTimestamp"}', b'{"metadata":{"deletionTimestamp":"now"}}'
    assert groups(*(put(key, schema) for key in keys), put(keys[1], marked), *map(deletion, keys)) == [(3, 2)]


def test_an_object_with_a_finalizer_is_restored_from_before_its_deletion_timestamp() -> None:
    key = b"/registry/persistentvolumeclaims/shop/data"
    assert groups(put(key, ACTIVE), put(key, TERMINATING), *OTHER_WRITES, deletion(key)) == [(2, 1)]


def test_a_loop_of_deletions_is_a_burst_and_a_work_queue_is_not() -> None:
    keys = (b"/q/a", b"/q/b", b"/q/c")
    assert groups(*map(put, keys), *map(deletion, keys[:2]), *OTHER_WRITES, deletion(keys[2])) == [(4, 2), (36, 1)]
    assert groups(*(one for key in keys for one in (put(key), deletion(key)))) == [(2, 1), (4, 1), (6, 1)]
