"""Small, valid files from which fuzzing starts. Pages have 512 bytes, so that few mutations hit unused space."""

import struct

from requorum.etcd.storage.bolt_pages import BRANCH, BUCKET, HEADER, MAGIC, META, VERSION
from requorum.etcd.storage.mvcc import NOSPACE
from requorum.etcd.storage.protobuf import encode
from tests.fuzz.mutations import PAGE, encode_leaf, repair_database
from tests.unit.etcd import request_writer as rw
from tests.unit.etcd.wal_writer import Writer, snap_file

MEMBER = b'{"id":7,"peerURLs":["http://127.0.0.1:2380"],"name":"m0"}'
OBJECT = b"k8s\0" + encode(b"", encode(rw.framed(9, b"") + rw.framed(17, encode(b"kubectl"))))
JSON_OBJECT = b'{"metadata":{"deletionTimestamp":"1","managedFields":[{"manager":"kubectl"}]}}'
LEASE = 5
STORED = [
    (b"a", b"1", 0),
    (b"b", b"2", LEASE),
    (b"/registry/namespaces/n", OBJECT, 0),
    (b"/registry/pods/n/p", JSON_OBJECT, 0),
    (b"/service/pg/config", b'{"ttl":30}', 0),
    (b"large", b"x" * PAGE, 0),
]
"""The key, value and lease of each put that the database has applied."""
APPLIED = [
    b"",
    rw.grant(LEASE),
    *(rw.put(key, value, lease=lease) for key, value, lease in STORED),
    rw.deletion(b"a"),
    rw.compaction(2),
]
PENDING = [
    rw.txn(
        [rw.a_compare(b"b", 2, 0, 3), rw.a_compare(b"b", 3, 0, b"2", b"c")],
        [rw.framed(2, rw.a_put(b"b", keeps_lease=True)), rw.framed(4, rw.a_txn([], [rw.look(0)]))],
        [rw.framed(3, rw.a_deletion(b"a", b"\0"))],
    ),
    rw.put(b"/registry/pods/n/q", OBJECT),
    rw.deletion(b"/registry/", b"/registry0"),
    rw.revoke(LEASE),
    rw.alarm(1, 1),
    rw.v2("PUT", "/0/version"),
    rw.request(1100, encode(b"user", b"", b"", b"aGFzaA==")),
    rw.request(1200, encode(b"writer")),
    rw.request(1104, encode(b"user", b"writer")),
    rw.request(1201, encode(b"writer")),
    rw.request(1203, encode(b"reader", encode(0, b"a", b"z"))),
]
INDEX = 1 + len(APPLIED)
"""The consistent index. Entry 1 adds the member."""
SNAP_NAME, SNAP = snap_file(3, 2)
ADDITION = encode(0, 0, 7, MEMBER)


def revision(main: int) -> bytes:
    return struct.pack(">QcQ", main, b"_", 0)


RECORDS = [
    *(
        (revision(at), encode(key, at, at, 1, value) + rw.numbered(6, lease))
        for at, (key, value, lease) in enumerate(STORED, 2)
    ),
    (revision(len(STORED) + 2) + b"t", encode(b"a")),
]


def make_wal(*, is_purged: bool = False) -> bytes:
    """Return a segment that ends with a replaced entry and an uncommitted one."""
    writer = Writer()
    if not is_purged:
        writer.snapshot(0, 0)
        writer.entry(1, 1, ADDITION, kind=1)
    for index, data in enumerate(APPLIED + PENDING, 2):
        if index > 5 or not is_purged:
            writer.entry(index, 2, data)
            if not index % 4:
                writer.state(2, index)
    writer.snapshot(3, 2)
    writer.entry(index + 1, 2, rw.put(b"replaced"))
    writer.entry(index + 1, 3)
    writer.state(3, index + 1)
    writer.entry(index + 2, 3, rw.put(b"uncommitted"))
    return writer.content + bytes(64)


def make_database(*, has_auth: bool = False, alarm: int = NOSPACE) -> bytes:
    """Return a database with a branch, leaves, overflow pages, inline buckets and a free page.

    With `has_auth`, it also has the alarm.
    """
    inline = {
        b"alarm": [(encode(7, alarm), b"")] if has_auth else [],
        b"auth": [(b"authEnabled", bytes([has_auth])), (b"authRevision", struct.pack(">Q", 4))],
        b"authRoles": [(b"reader", encode(b"reader", encode(0, b"a", b"z")))],
        b"authUsers": [(b"root", encode(b"root", b"$2a$04$" + b"." * 53, b"root"))],
        b"cluster": [(b"clusterVersion", b"3.5.0")],
        b"lease": [(struct.pack(">Q", LEASE), encode(LEASE, 60))],
        b"members": [(b"7", MEMBER)],
        b"members_removed": [(b"9", b"removed")],
        b"meta": [
            (b"confState", b'{"voters":[7],"learners":[123456]}'),
            (b"consistent_index", struct.pack(">Q", INDEX)),
            (b"finishedCompactRev", revision(2)),
            (b"scheduledCompactRev", revision(2)),
            (b"term", struct.pack(">Q", 2)),
        ],
    }
    buckets = {name: bytes(16) + encode_leaf(0, items) for name, items in inline.items()} | {
        b"key": struct.pack("<QQ", 2, 0)
    }
    branch = HEADER.pack(2, BRANCH, 2, 0) + struct.pack("<IIQIIQ", 32, 17, 3, 33, 17, 4) + RECORDS[0][0] + RECORDS[4][0]
    pages = [
        branch,
        encode_leaf(3, RECORDS[:4]),
        encode_leaf(4, RECORDS[4:]),
        encode_leaf(6, RECORDS[:2]),
        encode_leaf(7, sorted(buckets.items()), BUCKET),
    ]
    body = b"".join(page + bytes(-len(page) % PAGE) for page in pages)
    meta = struct.pack("<IIIIQQqQ", MAGIC, VERSION, PAGE, 0, 7, 0, -1, 2 + len(body) // PAGE)
    head = b"".join((HEADER.pack(n, META, 0, 0) + meta + bytes([8 + n])).ljust(PAGE, b"\0") for n in (0, 1))
    return repair_database(head + body)
