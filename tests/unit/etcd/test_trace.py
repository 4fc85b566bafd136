"""If a WAL begins after the first records, only a write that must have been applied shows that a later one is damaged."""

from collections.abc import Callable, Sequence
from pathlib import Path

import pytest

from requorum.etcd.storage.ancestry import is_produced_by
from requorum.etcd.storage.auth_store import WRITE
from requorum.etcd.storage.protobuf import encode_field
from requorum.etcd.storage.wal.stretch import Stretch
from requorum.offline.salvage.rescue.bolt_writer import write_database
from tests.unit.etcd.request_writer import a_compare, a_put, a_txn, framed, look, numbered
from tests.unit.etcd.wal_writer import FIRST, Writer, read_entries
from tests.unit.offline.salvage.history_files import name_of

VERSION, CREATE, MOD = 0, 1, 2
AUTH_REVISION = 5
CONSTANT, STORED, SENT = b"constant", b"s" * 100, b"r" * 100
type Write = Callable[[bytes, bytes], bytes]


def plain(key: bytes, value: bytes) -> bytes:
    return framed(4, a_put(key, value))


def put(key: bytes, value: bytes) -> list[bytes]:
    return [framed(2, a_put(key, value))]


def create(key: bytes, value: bytes) -> bytes:
    return framed(6, a_txn([a_compare(key, CREATE, 0, 0)], put(key, value)))


def update(key: bytes, value: bytes) -> bytes:
    return framed(6, a_txn([a_compare(key, MOD, 0, 1)], put(key, value)))


def sent_by(user: bytes, auth_revision: int) -> Write:
    return lambda key, value: plain(key, value) + framed(100, framed(2, user) + numbered(3, auth_revision))


def judge(folder: Path, older: Sequence[Write], stored: bytes = STORED, *, has_auth: bool = False) -> bool | None:
    """Compare a database with a WAL in which the write of /id has another value.

    Before that write, each of `older` equals the record of one key. After it comes a put that the database has.
    """
    keys = [b"/app/%03d" % number for number in range(len(older))]
    requests = [write(key, CONSTANT) for write, key in zip(older, keys, strict=True)]
    requests += [create(b"/id", SENT), plain(b"/last", b"1")]
    writer = Writer()
    writer.snapshot(0, 0)
    for index, data in enumerate([b"", *requests], 1):
        writer.entry(index, 2, data)
    entries = read_entries([(FIRST, writer.content + bytes(4096))], 0)[1]

    records = []
    pairs = [*((key, CONSTANT) for key in keys), (b"/id", stored), (b"/last", b"1")]
    for revision, (key, value) in enumerate(pairs, 2):
        fields = (key, revision, revision, 1, value)
        records.append((name_of(revision), b"".join(encode_field(*field) for field in enumerate(fields, 1))))
    buckets = {b"key": records, b"meta": [(b"consistent_index", (len(requests) + 1).to_bytes(8))]}
    if has_auth:
        permission = numbered(1, WRITE) + framed(2, b"/app/") + framed(3, b"/app0")
        buckets[b"auth"] = [(b"authEnabled", b"\1"), (b"authRevision", AUTH_REVISION.to_bytes(8))]
        buckets[b"authRoles"] = [(b"writer", framed(1, b"writer") + framed(2, permission))]
        buckets[b"authUsers"] = [(b"app", framed(1, b"app") + framed(3, b"writer"))]
    write_database(folder / "db", buckets, checksum=False)
    return is_produced_by((folder / "db").read_bytes(), Stretch((("wal", entries),), may_be_restored=True))


MAY_FAIL: dict[str, Write] = {
    "create if absent": create,
    "nested": lambda key, value: framed(
        6, a_txn([], [framed(4, a_txn([a_compare(key, VERSION, 0, 0)], put(key, value)))])
    ),
    "a lost lock": lambda key, value: framed(6, a_txn([a_compare(b"/lock", MOD, 0, 1)], put(key, value))),
    "the other branch": lambda key, value: framed(6, a_txn([a_compare(key, MOD, 0, 1)], [], put(key, value))),
    "a future revision": lambda key, value: framed(6, a_txn([a_compare(key, MOD, 0, 999)], put(key, value))),
    "a read that may fail": lambda key, value: framed(6, a_txn([], [*put(key, value), look(1)])),
}


@pytest.mark.parametrize("count", [1, 20])
@pytest.mark.parametrize("kind", MAY_FAIL)
def test_a_write_that_may_have_failed_is_no_evidence(tmp_path: Path, kind: str, count: int) -> None:
    assert judge(tmp_path, [MAY_FAIL[kind]] * count) is True


def test_zeros_are_no_evidence(tmp_path: Path) -> None:
    assert judge(tmp_path, [], stored=bytes(100)) is True


@pytest.mark.parametrize("stored", [STORED, bytes(100)], ids=["other bytes", "zeros"])
@pytest.mark.parametrize(
    "older",
    [[plain], [plain, *[create] * 100], [update] * 8, [*[update] * 8, *[create] * 100]],
    ids=["a put", "a put long ago", "updates", "updates long ago"],
)
def test_an_applied_write_shows_the_damage(tmp_path: Path, older: list[Write], stored: bytes) -> None:
    assert judge(tmp_path, older, stored) is False


def test_a_few_updates_may_have_been_sent_again(tmp_path: Path) -> None:
    assert judge(tmp_path, [update] * 7) is True


@pytest.mark.parametrize(
    ("user", "auth_revision", "is_intact"),
    [(b"app", AUTH_REVISION, False), (b"app", AUTH_REVISION - 1, True), (b"guest", AUTH_REVISION, True)],
)
def test_only_a_permitted_put_is_evidence(tmp_path: Path, user: bytes, auth_revision: int, is_intact: bool) -> None:
    assert judge(tmp_path, [sent_by(user, auth_revision)] * 20, has_auth=True) is is_intact
