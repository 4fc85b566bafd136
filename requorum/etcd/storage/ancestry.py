"""Decide by content whether databases and WALs belong to one history.

IDs cannot show that, because a cluster that is created again from the same configuration has the same ones.
"""

from collections.abc import Iterable
from dataclasses import replace

from requorum.etcd.bump import MARGIN
from requorum.etcd.storage.backend import read_image
from requorum.etcd.storage.bolt_reader import Image
from requorum.etcd.storage.requests import Compact, Put, Txn, possible_writes, read_requests
from requorum.etcd.storage.trace import Trace
from requorum.etcd.storage.wal.log import Entry
from requorum.etcd.storage.wal.stretch import Stretch


def is_produced_by(image: Image, stretch: Stretch) -> bool | None:
    """Return whether a database results from a stretch; None if they have no write in common to compare.

    The stretch must reach the database's consistent index. Raises DataError if either cannot be decoded.
    """
    db = read_image(image)
    applied = db.consistent_index or 0
    if db.term and stretch.term_at(applied) not in (0, db.term):
        return False
    stretch, shift = stretch.close_jumps()
    applied -= shift
    trace = Trace(image, replace(db, consistent_index=applied), stretch)
    if not trace.is_consistent():
        return False
    if trace.has_match or stretch.needs_no_base:
        return True
    requests = read_requests(stretch.between(0, applied))
    has_puts = any(isinstance(write, Put) for request in requests for write in possible_writes(request))
    if stretch.first == 1 and applied > 0 and not has_puts:
        return True  # Nothing was put since the WAL began, so no match can be expected.
    return None


def count_writes(entries: Iterable[Entry]) -> int:
    """Return how many entries may change a key. Raises DataError."""
    return sum(any(possible_writes(request)) for request in read_requests(entries))


def has_writes(entries: Iterable[Entry]) -> bool:
    """Return whether any entry may change a key. Raises DataError."""
    return any(any(possible_writes(request)) for request in read_requests(entries))


def is_bumped(revision: int, expected: int) -> bool:
    """Return whether a revision is so far above the expected one that a bump explains it."""
    return revision - expected > MARGIN // 2


def has_bumped_request(entries: Iterable[Entry], expected: int) -> bool:
    """Return whether any request names a bumped revision. Raises DataError."""
    for request in read_requests(entries):
        named = [request.revision] if isinstance(request, Compact) else []
        if isinstance(request, Txn):  # tests for an equal create_revision or mod_revision
            named = [compare.number for compare in request.compares if compare.target in (1, 2) and not compare.result]
        if is_bumped(max(named, default=0), expected):
            return True
    return False
