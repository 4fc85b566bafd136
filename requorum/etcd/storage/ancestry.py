"""Decide by content whether a database was produced by the entries of a WAL.

IDs cannot show that, because a cluster that is created again from the same configuration has the same ones. So the newest
records of the database are traced to the entries up to its consistent index, in order.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from itertools import groupby
from operator import itemgetter

from requorum.etcd.bump import MARGIN
from requorum.etcd.storage.backend import buckets_of, read_db, read_image, read_record, revision_of, serve_image
from requorum.etcd.storage.bolt_pages import HEAD, Bucket, newest_meta
from requorum.etcd.storage.bolt_reader import Image, leaves, scan
from requorum.etcd.storage.mvcc import KeyRange
from requorum.etcd.storage.protobuf import parse, signed
from requorum.etcd.storage.requests import (
    Auth,
    Compact,
    Delete,
    Operation,
    Put,
    Request,
    Revoke,
    SetAlarm,
    Txn,
    read_request,
)
from requorum.etcd.storage.wal.log import Entry
from requorum.etcd.storage.wal.stretch import Stretch

_TRACED = 20_000
"""The most records that are traced."""


def is_produced_by(image: Image, stretch: Stretch) -> bool | None:
    """Return whether a database results from a stretch; None if they have no write in common to compare.

    Raises DataError if either cannot be decoded.
    """
    db = read_image(image)
    applied = db.consistent_index or 0
    if db.term and stretch.term_at(applied) not in (0, db.term):
        return False
    revisions = ((revision, [one for _, one in group]) for revision, group in groupby(_records(image), itemgetter(0)))
    revision, records = next(revisions, (0, []))
    traced: set[int] = set()
    count, has_puts, may_refuse = 0, False, db.auth_enabled or bool(db.alarms)
    for request in _requests(reversed(stretch.between(0, applied))):
        may_refuse |= isinstance(request, Auth | SetAlarm)
        writes = list(_writes(request))
        has_puts |= any(isinstance(one, Put) for one in writes)
        if records and _can_write(writes, records):
            traced.update(hash((one.key, one.value)) for one in records if isinstance(one, Put))
            count += len(records)
            if count >= _TRACED and traced:
                return True
            revision, records = next(revisions, (0, []))
        elif isinstance(request, Put) and not may_refuse and revision >= db.compact_revision:
            # Such a put cannot fail. Its record may have been attributed to a later transaction that failed.
            is_plain = not (request.lease or request.keeps_value or request.keeps_lease)
            if is_plain and hash((request.key, request.value)) not in traced:
                return False
    if stretch.needs_no_base:
        return not records
    is_as_restored = stretch.first == 1 and applied > 0 and not has_puts
    return True if traced or is_as_restored else None


def count_writes(entries: Iterable[Entry]) -> int:
    """Return how many entries may change a key. Raises DataError."""
    return sum(any(_writes(request)) for request in _requests(entries))


def has_writes(entries: Iterable[Entry]) -> bool:
    """Return whether any entry may change a key. Raises DataError."""
    return any(any(_writes(request)) for request in _requests(entries))


def is_bumped(revision: int, expected: int) -> bool:
    """Return whether a revision is so far above the expected one that a bump explains it."""
    return revision - expected > MARGIN // 2


def has_bumped_request(entries: Iterable[Entry], expected: int) -> bool:
    """Return whether any request names a bumped revision. Raises DataError."""
    for request in _requests(entries):
        named = [request.revision] if isinstance(request, Compact) else []
        if isinstance(request, Txn):  # tests for an equal create_revision or mod_revision
            named = [one.number for one in request.compares if one.target in (1, 2) and not one.result]
        if is_bumped(max(named, default=0), expected):
            return True
    return False


def _requests(entries: Iterable[Entry]) -> Iterator[Request]:
    return (read_request(entry.data) for entry in entries if not entry.type)


def _writes(request: Request | Operation) -> Iterator[Put | Delete]:
    """Yield every change that a request can make, whichever way its conditions turn out."""
    if isinstance(request, Put | Delete):
        yield request
    elif isinstance(request, Revoke):
        yield Delete(b"", b"\0")
    elif isinstance(request, Txn):
        for one in (*request.success, *request.failure):
            yield from _writes(one)


def _can_write(writes: list[Put | Delete], records: list[Put | Delete]) -> bool:
    ranges = [KeyRange(one.key, one.end) for one in writes if isinstance(one, Delete)]
    puts = {
        (one.key, None if one.keeps_value else one.value, None if one.keeps_lease else one.lease)
        for one in writes
        if isinstance(one, Put)
    }
    return all(
        any((one.key, value, lease) in puts for value in (one.value, None) for lease in (one.lease, None))
        if isinstance(one, Put)
        else any(one.key in deleted for deleted in ranges)
        for one in records
    )


def _records(image: Image) -> Iterator[tuple[int, Put | Delete]]:
    """Yield the revision and the change of each record, newest first. The empty record of a bump is left out."""
    meta = newest_meta(image[:HEAD])
    buckets = buckets_of(list(scan(image, meta, Bucket(meta.root, None))))
    for leaf in leaves(image, meta, buckets[b"key"], backwards=True):
        for _, name, value in reversed(leaf.items()):
            (revision, is_tombstone), record = revision_of(name), parse(value)
            if key := record.bytes(1):
                put = Put(key, record.bytes(5), signed(record.number(6)), keeps_value=False, keeps_lease=False)
                yield revision, Delete(key, b"") if is_tombstone else put


def have_common_record(one: Image, other: Image) -> bool | None:
    """Return whether the older of two databases has the newer one's last record up to its own revision.

    Return None if a compaction may have removed it. Raises DataError.
    """
    summaries = [(serve_image(read_db(), image), image) for image in (one, other)]
    (db, older), (_, newer) = sorted(summaries, key=lambda pair: pair[0].revision)
    record = serve_image(read_record((db.revision + 1).to_bytes(8, "big")), newer)
    if record is None:
        return None
    own = serve_image(read_record(record[1]), older)
    may_be_compacted = (not own or own[1] != record[1]) and revision_of(record[1])[0] <= db.compact_revision
    return None if may_be_compacted else record == own
