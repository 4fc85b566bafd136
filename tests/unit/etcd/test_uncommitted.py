"""Summarizing the uncommitted WAL entries, and predicting the store's content once they are applied."""

import json
import subprocess

import pytest

from requorum.etcd.storage.backend import read_image
from requorum.etcd.storage.data_dir import inspect_data
from requorum.etcd.storage.errors import DataError
from requorum.etcd.storage.expected_state import PACKED, Prediction, parse_keys, predict, unpacked
from requorum.etcd.storage.mvcc import Key
from requorum.etcd.storage.uncommitted import SHOWN, read_tail
from requorum.etcd.storage.wal.conf_change import ConfChange
from requorum.etcd.storage.wal.log import Entry
from tests.unit.etcd.request_writer import a_put, deletion, entries, framed, grant, put, request, txn, v2
from tests.unit.etcd.wal_writer import FIRST, Writer, read_entries, read_log
from tests.unit.hosts.facts.samples import VERSIONS, Sample


def test_description_of_uncommitted_entries() -> None:
    data = entries(
        put(b"/a"), txn([], [framed(2, a_put(b"/b"))], [framed(2, a_put(b"/c"))]), deletion(b"/d/", b"/d0"),
        deletion(b"/e", b"/g"), deletion(b"/h", b"\0"), grant(5), b"", v2("PUT", "/1/x"), v2("PUT", "/0/members/1"),
        first=11,
    )  # fmt: skip
    changes = [ConfChange(20, "remove", 0xAB, "", ()), ConfChange(3, "add", 1, "x", ())]
    tail = read_tail([*data, Entry(20, 2, 1, b"")], 10, 20, changes)
    assert tail.description == (
        "10 WAL entries (11 to 20): 3 × deletion, 2 × v2 request, 1 × put, 1 × transaction, 1 × lease grant, "
        "1 × entry without keys, 1 × membership change; keys: /a, /b, /c, /d/*, /e to /g, /h to the last key, "
        "/1/x (v2); membership changes: remove ab"
    )


def test_long_list_of_keys_is_shortened_with_a_count() -> None:
    tail = read_tail(entries(*(put(b"/%d" % (n % 30)) for n in range(60))), 0, 60, [])
    assert tail.description.startswith("60 WAL entries (1 to 60): 60 × put; keys: /0, /1")
    assert tail.description.endswith(f"and {30 - SHOWN} more")
    assert len(tail.keys) == SHOWN


def test_no_uncommitted_entries() -> None:
    assert read_tail([], 10, 10, []).count == 0
    assert read_tail([], 12, 10, []).count == 0  # a received snapshot: the entries end below the commit index


def test_undecodable_entry_is_reported() -> None:
    tail = read_tail(entries(put(b"/a"), request(77, b""), first=5), 4, 6, [])
    assert "WAL entry 6: expected a request" in tail.unread
    assert tail.count == 2


@pytest.mark.parametrize("version", VERSIONS)
def test_recorded_leader_has_one_uncommitted_write(version: str) -> None:
    sample = Sample(version)
    leader = sample.said["leader"]
    data = inspect_data(sample.segments(leader), read_image(sample.db(leader)))
    assert data.tail is not None
    if data.last_committed < (data.log.last_index if data.log else 0):
        assert (data.tail.kinds, data.tail.keys) == ((("put", 1),), ("/hanging",))
    assert data.last_keepable_index == (data.log.last_index if data.log else 0)


@pytest.mark.parametrize("version", VERSIONS)
@pytest.mark.parametrize("member", ["m0", "m1", "m2"])
def test_prediction_matches_what_etcd_contained(version: str, member: str) -> None:
    """All entries of the WAL are passed in. Those already in the database must not be applied twice."""
    sample = Sample(version)
    image = sample.db(member)
    stored = read_image(image).consistent_index or 0
    log, above = read_entries(sample.segments(member), 0)
    commit = sample.said["members"][member]["status"]["raftIndex"]
    prediction = predict(image, above, min(commit, log.last_index))
    assert stored <= commit
    revision, keys = max(sample.keys().items())
    assert prediction.revision == revision
    assert {name: key.changed for name, key in prediction.keys.items()} == keys


def test_overwritten_entries_are_not_returned() -> None:
    writer = Writer()
    for index in range(1, 9):
        writer.entry(index, 2, b"old")
    for index in range(5, 8):
        writer.entry(index, 3, b"new")
    writer.state(3, 4)
    log, found = read_entries([(FIRST, writer.content)], 2)
    assert [(e.index, e.term, e.data) for e in found] == [
        (3, 2, b"old"), (4, 2, b"old"), (5, 3, b"new"), (6, 3, b"new"), (7, 3, b"new"),
    ]  # fmt: skip
    assert [e.index for e in found.above(5)] == [6, 7]
    assert [e.index for e in found.above(1)] == [3, 4, 5, 6, 7]
    assert log == read_log([(FIRST, writer.content)])


def test_a_received_snapshot_counts_once_a_hard_state_confirms_it() -> None:
    writer = Writer()
    writer.entry(1, 2)
    writer.snapshot(9, 3)
    unconfirmed = writer.log()
    assert (unconfirmed.last_index, unconfirmed.snapshot_index) == (1, 0)
    writer.entry(10, 3)  # etcd writes the entries of the same batch before the hard state
    writer.state(3, 9)
    log, found = read_entries([(FIRST, writer.content)], 0)
    assert (log.last_index, log.snapshot_index, log.first_index) == (10, 9, 10)
    assert [e.index for e in found] == [10]


def test_a_gap_between_database_and_log_is_an_error() -> None:
    image = Sample("3.4.23").db("m0")
    stored = read_image(image).consistent_index or 0
    with pytest.raises(DataError, match="older segments are needed"):
        predict(image, entries(put(b"a"), first=stored + 2), stored + 2)
    with pytest.raises(DataError, match=f"to reach entry {stored + 2}"):
        predict(image, entries(put(b"a"), first=stored + 1), stored + 2)


A, B, C = Key(2, 2, 1, 0), Key(3, 3, 1, 7), Key(4, 4, 1, 7)


@pytest.mark.parametrize(
    ("revision", "stored", "expected"),
    [
        (5, {b"a": A, b"b": B, b"c": C}, ""),
        (6, {b"a": A}, ""),  # one lease expired
        (6, {b"a": A, b"c": C}, "the key c is unexpected"),  # an expired lease removes all its keys
        (7, {b"a": A}, "the key b is missing"),
        (5, {b"a": A}, "the key b is missing"),
        (6, {b"a": A, b"b": B, b"c": C}, "the revision is 6, 5 was predicted"),
        (4, {b"a": A, b"b": B, b"c": C}, "the revision is 4"),
        (5, {b"a": A, b"b": B, b"c": C, b"d": A}, "the key d is unexpected"),
        (5, {b"a": Key(2, 5, 2, 0), b"b": B, b"c": C}, "the key a has"),
    ],
)
def test_differences_from_a_prediction(revision: int, stored: dict[bytes, Key], expected: str) -> None:
    found = Prediction(5, {b"a": A, b"b": B, b"c": C}).differences(revision, stored)
    assert expected in "\n".join(found)
    assert bool(found) is bool(expected)


def test_long_list_of_differences_is_shortened() -> None:
    keys = {b"%02d" % n: A for n in range(20)}
    assert Prediction(5, keys).differences(5, {})[-1] == "and 15 more"


def test_prediction_is_identified_by_its_checksum() -> None:
    one, same, other = Prediction(5, {b"a": A, b"b": B}), Prediction(5, {b"b": B, b"a": A}), Prediction(5, {b"a": A})
    assert repr(one) == repr(same) != repr(other)


def test_etcdctl_output_is_parsed() -> None:
    kv = {"key": "YQ==", "create_revision": 2, "mod_revision": 3, "version": 1, "lease": 7}
    text = json.dumps({"header": {"revision": 9}, "kvs": [kv], "count": 1})
    assert parse_keys(text) == (9, {b"a": Key(2, 3, 1, 7)})
    assert parse_keys('{"header": {"revision": 1}}') == (1, {})
    packed = subprocess.run(["bash", "-c", PACKED], input=text, capture_output=True, text=True, check=True).stdout
    assert unpacked(packed) == text
    for cut in (packed[:-8], "plain"):  # output over the size limit is truncated
        with pytest.raises(ValueError, match="expected compressed keys in JSON"):
            unpacked(cut)
    for wrong in ("", "[]", "{}", '{"header": {"revision": 1}, "kvs": [{}]}', '{"header": {"revision": 1}, "kvs": 3}'):
        with pytest.raises(ValueError, match="expected keys in JSON"):
            parse_keys(wrong)


def test_logins_and_reads_are_not_changes_of_users() -> None:
    tail = read_tail(entries(*(request(field, b"") for field in (1012, 1013, 1106, 1100))), 0, 4, [])
    assert dict(tail.kinds) == {"login": 1, "read of authentication settings": 2, "change of users or roles": 1}
