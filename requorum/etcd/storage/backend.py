"""Read etcd's v3 database (`member/snap/db`), a bbolt file. A summary needs only a few byte ranges.

Buckets and keys, in 3.2 to 3.5: etcd's `schema` package (bucket.go, membership.go, cindex.go, alarm.go, auth.go) and
`mvcc` (revision.go, kvstore.go).
"""

import json
from collections.abc import Callable, Generator, Iterator
from dataclasses import dataclass
from operator import itemgetter
from typing import TypeVar

from requorum.etcd.storage.auth_store import AuthStore, read_auth_store
from requorum.etcd.storage.bolt_pages import BUCKET, HEAD, Bucket, Item, Meta, bucket, newest_meta
from requorum.etcd.storage.bolt_reader import Image, Range, Reader, scan
from requorum.etcd.storage.errors import JSON_ERRORS, DataError
from requorum.etcd.storage.protobuf import parse, varint

Value = TypeVar("Value")

SMALL = (b"meta", b"members", b"members_removed", b"cluster", b"alarm", b"auth")
"""The buckets that are read completely. Each has only a few items."""
_AUTH = (b"authUsers", b"authRoles")
COMPACTION_MARKS = (b"finishedCompactRev", b"scheduledCompactRev")

ALARMS = {1: "NOSPACE", 2: "CORRUPT"}


@dataclass(frozen=True, slots=True)
class DbMember:
    id: int
    name: str
    peer_urls: tuple[str, ...]
    client_urls: tuple[str, ...]
    is_learner: bool


@dataclass(frozen=True, slots=True)
class Alarm:
    """An active alarm. `kind` is NOSPACE or CORRUPT."""

    member_id: int
    kind: str


@dataclass(frozen=True, slots=True)
class Db:
    page_size: int
    txid: int
    consistent_index: int | None
    """The index of the last entry applied to the database."""
    term: int | None
    """The term of that entry; recorded from 3.5 on."""
    revision: int
    """Computed as etcd does at startup: an empty store has revision 1, and compacted revisions count."""
    compact_revision: int
    """0 if the store was never compacted."""
    members: tuple[DbMember, ...]
    """etcd 3.5.16 records a member as it was added, without later promotions, URL changes, names or client URLs."""
    removed: tuple[int, ...]
    learners: tuple[int, ...] | None
    """The learners in Raft's own membership; None before 3.5."""
    auth_enabled: bool
    alarms: tuple[Alarm, ...]
    size: int = 0
    """The size in bytes, including free pages. etcd compares this with its quota."""
    auth: AuthStore | None = None
    """The users and roles; None unless authentication is enabled."""
    cluster_version: str = ""
    """The version that all members had reached, such as 3.5.0. An older minor release refuses to start on this data."""
    auth_revision: int = 1
    """Raised by every change of users or roles, even while authentication is disabled."""
    voters: tuple[int, ...] = ()
    """The voters in Raft's own membership; empty before 3.5."""


def read_db() -> Generator[list[Range], list[bytes], Db]:
    """Read a database remotely: yield lists of byte ranges, receive their contents, and return the summary.

    A range may extend past the end of the file, and its content is then shorter. The ranges of one round must be read
    in order, because the last one rereads the meta pages to detect a concurrent write.

    Raises DataError for a damaged file. Raises ConcurrentWriteError if the file changed; the caller may then retry.
    """
    [head] = yield [(0, HEAD)]
    reader = Reader(head)
    buckets = yield from find_remote_buckets(reader)
    contents = yield from reader.items(
        {name: buckets[name] for name in (*SMALL, b"key") if name in buckets}, last_of=b"key"
    )
    items = {name: {key: value for _, key, value in contents.get(name, [])} for name in SMALL}
    meta = items[b"meta"]
    # An interrupted compaction counts too (mvcc/kvstore.go, restore).
    compacted = max((revision_of(meta[name])[0] for name in COMPACTION_MARKS if name in meta), default=0)
    newest = [key for _, key, _ in contents.get(b"key", [])]
    auth = None
    if items[b"auth"].get(b"authEnabled") == b"\x01":
        auth_contents = yield from reader.items({name: buckets[name] for name in _AUTH if name in buckets})
        users, roles = ([value for _, _, value in auth_contents.get(name, [])] for name in _AUTH)
        auth = read_auth_store(_number(items[b"auth"], b"authRevision") or 0, users, roles)
    return Db(
        page_size=reader.meta.page_size,
        txid=reader.meta.txid,
        consistent_index=_number(meta, b"consistent_index"),
        term=_number(meta, b"term"),
        revision=max(1, compacted, *(revision_of(key)[0] for key in newest)),
        compact_revision=compacted,
        members=tuple(read_member(key, value) for key, value in items[b"members"].items()),
        removed=tuple(_member_id(key) for key in items[b"members_removed"]),
        learners=read_learners(meta.get(b"confState")),
        auth_enabled=auth is not None,
        alarms=tuple(_alarm(key) for key in items[b"alarm"]),
        size=reader.meta.pages * reader.meta.page_size,
        auth=auth,
        cluster_version=items[b"cluster"].get(b"clusterVersion", b"")[:20].decode(errors="replace"),
        auth_revision=_number(items[b"auth"], b"authRevision") or 1,
        voters=_read_ids(meta.get(b"confState", b"{}"), "voters"),
    )


def read_record(up_to: bytes) -> Generator[list[Range], list[bytes], Item | None]:
    """Read the last key-value record at or below `up_to`, an encoded revision. The protocol is that of `read_db`.

    If a database still has this record, it was the newest version of its key at that revision. So a copy made at that
    revision cannot have lost it to compaction.
    """
    [head] = yield [(0, HEAD)]
    reader = Reader(head)
    buckets = yield from find_remote_buckets(reader)
    records = (yield from reader.leaf_up_to(up_to, buckets[b"key"])) if b"key" in buckets else []
    return max(records, key=itemgetter(1), default=None)


def read_records(revision: int, leaves: int = 2) -> Generator[list[Range], list[bytes], list[Item]]:
    """Read the last key-value records up to a revision, in order, from so many leaves. The protocol is that of `read_db`."""
    [head] = yield [(0, HEAD)]
    reader = Reader(head)
    buckets = yield from find_remote_buckets(reader)
    records: list[Item] = []
    up_to = revision.to_bytes(8, "big") + b"\xff"
    for _ in range(leaves if b"key" in buckets else 0):
        earlier = yield from reader.leaf_up_to(up_to, buckets[b"key"])
        if not earlier:
            break
        records = earlier + records
        first = earlier[0][1]
        revision_of(first)  # raises unless the name has the layout of a revision
        up_to = (int.from_bytes(first[:17], "big") - 1).to_bytes(17, "big") + b"\xff"
    return records


def read_compact_revision() -> Generator[list[Range], list[bytes], int]:
    """Read only `Db.compact_revision`, which takes fewer round trips than `read_db`. The protocol is the same."""
    [head] = yield [(0, HEAD)]
    reader = Reader(head)
    revisions = [0]
    for name in COMPACTION_MARKS:
        if mark := (yield from reader.locate(b"meta", name)):
            revisions.append(revision_of(mark[1])[0])
    return max(revisions)


def serve(reader: Generator[list[Range], list[bytes], Value], read: Callable[[list[Range]], list[bytes]]) -> Value:
    """Run a reader, such as `read_db`, with a function that reads ranges in order. Raises what either raises."""
    ranges = next(reader)
    while True:
        try:
            ranges = reader.send(read(ranges))
        except StopIteration as stop:
            value: Value = stop.value
            return value


def serve_image(reader: Generator[list[Range], list[bytes], Value], image: Image) -> Value:
    return serve(reader, lambda ranges: [image[at : at + length] for at, length in ranges])


def read_image(image: Image) -> Db:
    """Summarize a local database: a fetched copy, or the output of `etcdctl snapshot save`. Raises as `read_db` does."""
    return serve_image(read_db(), image)


def buckets_of(root: list[Item]) -> dict[bytes, Bucket]:
    return {name: bucket(name, value) for flags, name, value in root if flags & BUCKET}


def find_remote_buckets(reader: Reader) -> Generator[list[Range], list[bytes], dict[bytes, Bucket]]:
    return buckets_of((yield from reader.items({b"": Bucket(reader.meta.root, None)}))[b""])


def find_buckets(image: Image, meta: Meta) -> dict[bytes, Bucket]:
    return buckets_of(list(scan(image, meta, Bucket(meta.root, None))))


def read_buckets(image: Image) -> dict[bytes, Iterator[tuple[bytes, bytes]]]:
    """Return the keys and values of each bucket. They are read on demand, which raises DataError for damage."""
    meta = newest_meta(image[:HEAD])
    return {
        name: map(itemgetter(1, 2), scan(image, meta, bucket)) for name, bucket in find_buckets(image, meta).items()
    }


def revision_of(key: bytes) -> tuple[int, bool]:
    """Decode a revision key into its main revision and whether it is a tombstone.

    The layout is 8 bytes, `_`, 8 bytes, and `t` for a tombstone (mvcc/revision.go).
    """
    if len(key) not in (17, 18) or key[8] != 0x5F:
        raise DataError(f"expected a revision of 17 or 18 bytes in the database, found {len(key)} bytes")
    return int.from_bytes(key[:8], "big"), len(key) == 18 and key[17] == 0x74


def user_key(value: bytes) -> bytes:
    """Return the key of an encoded mvccpb.KeyValue, which is its first field."""
    if value[:1] != b"\x0a":
        return parse(value).bytes(1)
    size, at = (value[1], 2) if len(value) > 1 and value[1] < 0x80 else varint(value, 1)
    if at + size > len(value):
        raise DataError(f"expected a key of {size} bytes in the database, found {len(value) - at}")
    return value[at : at + size]


def _number(items: dict[bytes, bytes], key: bytes) -> int | None:
    value = items.get(key)
    if value is not None and len(value) != 8:
        raise DataError(f"expected 8 bytes for {key.decode()} in the database, found {len(value)} bytes")
    return None if value is None else int.from_bytes(value, "big")


def _member_id(key: bytes) -> int:
    try:
        return int(key, 16)
    except ValueError:
        raise DataError(f"expected a member's ID in the database, found {len(key)} other bytes") from None


def read_member(key: bytes, value: bytes) -> DbMember:
    """Decode an item of the bucket `members`. Raises DataError."""
    try:
        fields = json.loads(value)
        return DbMember(
            id=_member_id(key),
            name=str(fields.get("name", "")),
            peer_urls=tuple(str(url) for url in fields.get("peerURLs") or ()),
            client_urls=tuple(str(url) for url in fields.get("clientURLs") or ()),
            is_learner=bool(fields.get("isLearner", False)),
        )
    except JSON_ERRORS as error:
        raise DataError(
            f"expected a member in JSON in the database, found {len(value)} other bytes ({type(error).__name__})"
        ) from None


def read_learners(conf_state: bytes | None) -> tuple[int, ...] | None:
    """Decode the learners in the stored `confState`, if there is one. Raises DataError."""
    return None if conf_state is None else _read_ids(conf_state, "learners")


def _read_ids(conf_state: bytes, field: str) -> tuple[int, ...]:
    try:
        return tuple(int(member_id) for member_id in json.loads(conf_state).get(field) or ())
    except JSON_ERRORS as error:
        raise DataError(
            f"expected Raft's members in JSON, found {len(conf_state)} other bytes ({type(error).__name__})"
        ) from None


def _alarm(key: bytes) -> Alarm:
    message = parse(key)
    kind = message.number(2)
    return Alarm(message.number(1), ALARMS.get(kind, f"alarm {kind}"))
