"""Trace the records of a database to the WAL entries that wrote them, newest first.

Invariant: a revision is attributed to the newest remaining entry that could have written it. That is its real writer or a
later entry that failed. So a healthy database never has a revision left over that is newer than the current entry.

A WAL can have millions of entries. Each record is therefore encoded as the put that would have written it, and searched for
in the entry's bytes. Only the entries for which that does not settle the matter are decoded.
"""

import re
from array import array
from collections.abc import Iterator
from mmap import mmap

from requorum.etcd.storage.auth_store import WRITE
from requorum.etcd.storage.backend import Db, find_buckets, revision_of
from requorum.etcd.storage.bolt_pages import HEAD, Bucket, Meta, newest_meta
from requorum.etcd.storage.bolt_reader import Image, leaves, scan
from requorum.etcd.storage.mvcc import EQUAL, MAX_LEASE_SECONDS, MOD_REVISION, KeyRange
from requorum.etcd.storage.protobuf import NUMBER, as_varint, encode_field, parse, signed
from requorum.etcd.storage.requests import (
    Auth,
    Delete,
    Grant,
    Put,
    Range,
    Request,
    Revoke,
    SetAlarm,
    Txn,
    possible_writes,
    read_request,
    read_sender,
)
from requorum.etcd.storage.wal.stretch import Stretch

type _Change = tuple[bytes, bytes]
"""A key, and the result of `_encode_put` for its record. That is empty for a deletion."""
type _Revision = tuple[int, list[_Change]]
_NO_REVISION: _Revision = (0, [])

_PUT, _TXN = b"\x22", b"\x32"
_record_fields = re.compile(rb"\x10%b\x18%b\x20%b\x2a(%b)" % ((NUMBER,) * 4)).match
_put_start = re.compile(rb"\x22(?=(%b))\1\x0a([\x01-\x7f])" % NUMBER).match
_conditional_txn = re.compile(rb"\x32%b\x0a" % NUMBER).match
_MAX_TAGS = 9
"""The most bytes of tags and lengths that precede a put in a request."""
_LONG_PUT = 1024
_SLOTS = (1 << 25) - 1
"""The mask for a table of hashes. It bounds the memory. A collision can hide a difference, but cannot invent one."""
_MAX_RANGES = 1000
"""With more deleted ranges than this, every compacted key is taken to be in one of them."""
_UPDATES = 8
"""So many guarded updates, with the values and in the order of the stored records, must have been applied.

Kubernetes has no unconditional write. A client may resend one update in vain, but it then reads the key's new revision.
"""


class Trace:
    """One comparison of a database with the entries up to its consistent index. The methods raise DataError."""

    def __init__(self, image: Image, db: Db, stretch: Stretch) -> None:
        meta = newest_meta(image[:HEAD])
        buckets = find_buckets(image, meta)
        leases = scan(image, meta, buckets[b"lease"]) if b"lease" in buckets else ()
        self.has_match = False
        """A stored put was traced to an entry."""
        self._db, self._stretch, self._applied = db, stretch, db.consistent_index or 0
        self._revisions = _read_revisions(image, meta, buckets[b"key"]) if b"key" in buckets else iter(())
        self._leases = {int.from_bytes(key, "big", signed=True) for _, key, _ in leases}
        self._changed_leases: set[int] = set()  # those that a later entry grants or revokes
        self._has_alarm, self._has_auth = bool(db.alarms), db.auth_enabled
        # The traced puts, and the keys that a later entry may change. Only the pages that are used take memory.
        self._seen = mmap(-1, _SLOTS + 1)
        self._ranges: set[KeyRange] = set()  # what later entries may delete
        self._undecoded = array("Q")  # later transactions whose keys are not in `_seen` yet

    def is_consistent(self) -> bool:
        """Return whether the entries explain every record that they cover, and every certain write is accounted for."""
        if not self._db.term:  # Before 3.5, only a change to a key advances the stored index.
            for entry in self._stretch.between(self._applied + 1, self._stretch.last):
                if not entry.type and entry.data[:1] not in (_PUT, _TXN):
                    self._note(read_request(entry.data))
        entries = self._stretch.between(0, self._applied)
        revisions, seen, compacted = self._revisions, self._seen, self._db.compact_revision  # for speed
        index = self._stretch.first + len(entries)
        revision, changes = next(revisions, _NO_REVISION)  # the newest one that has no entry yet
        traced_revision = 0  # the oldest one that has an entry
        traced_index = index
        is_plausible = True
        for data in entries.requests_backwards():
            index -= 1
            is_match = bool(changes) and _has_puts(data, changes)
            # A compaction may have left only some records of a transaction. Its other puts must then be checked.
            is_settled = is_match and (revision > compacted or data[:1] == _PUT)
            if not is_settled and self._try_skip(data, index, revision, changes, is_match=is_match):
                if not is_match:
                    continue
                is_settled = True
            request = None if is_settled else read_request(data)
            if is_match or (request and changes and _can_write(request, changes)):
                if traced_revision - 1 > revision and traced_revision - 1 > compacted:
                    return False  # A revision is missing that was never compacted.
                for key, put in changes:
                    seen[hash(put) & _SLOTS] = 1
                    if compacted:  # Only then can a later write explain a missing record.
                        seen[hash(key) & _SLOTS] = 1
                    if put:
                        self.has_match = True
                traced_revision = revision
                traced_index = index
                revision, changes = next(revisions, _NO_REVISION)
            if request:
                if not self._is_accounted_for(request, revision, changes):
                    is_plausible = False
                    break
                self._note(request)
        if is_plausible and not changes:
            return True
        # A forced start discards the entries above the commit index, even if the database has applied them.
        # That excuses only a revision from before it, which the later entries do not cover.
        for change in reversed(self._stretch.changes):
            if change.forced and index < change.index <= traced_index:
                return not changes or not self._is_covered(change.index, traced_index)
        if not is_plausible or self._stretch.needs_no_base:
            return False
        # Revisions are left over. That is only right if they are older than the WAL.
        return not self._is_covered(0, traced_index)

    def _try_skip(self, data: bytes, index: int, revision: int, changes: list[_Change], *, is_match: bool) -> bool:
        """Handle a usual request without decoding it, and return whether that was possible."""
        if not is_match and changes:
            key, stored_put = changes[0]
            if not stored_put or key in data:
                return False  # It may have made this deletion or written this key, which only decoding can show.
        if _conditional_txn(data):
            self._undecoded.append(index)  # None of its puts is certain, so its keys can be noted later.
            return True
        if revision < self._db.compact_revision and (put := _put_start(data)):
            # The compaction has removed the record of this put if its key was changed again.
            key = data[put.end() : put.end() + put[2][0]]
            return bool(self._seen[hash(key) & _SLOTS])
        return False

    def _is_accounted_for(self, request: Request, revision: int, changes: list[_Change]) -> bool:
        """Return whether the database shows all that a request certainly did. `changes` are the next older ones."""
        if self._has_alarm or self._has_auth:
            return True  # etcd may have refused it, so it did nothing for certain.
        if isinstance(request, Grant | Revoke) and self._is_lease_wrong(request):
            return False
        for put in self._certain_puts(request):
            if self._seen[hash(_encode_put(put.key, put.value, put.lease)) & _SLOTS]:
                continue
            # A compaction removes a record only after all older ones of its key, and only if the key changed again.
            if revision >= self._db.compact_revision or any(key == put.key for key, _ in changes):
                return False
            if not self._may_change_later(put.key, request):
                return False
        return True

    def _is_lease_wrong(self, request: Grant | Revoke) -> bool:
        """Return whether the stored leases contradict a request that etcd has applied."""
        if not self._db.term:
            return False  # Before 3.5, the stored index does not show which of these requests were applied.
        if request.lease in self._changed_leases:
            return False  # A later entry decides whether the lease exists.
        if isinstance(request, Revoke):
            return request.lease in self._leases
        is_valid = request.lease != 0 and request.seconds <= MAX_LEASE_SECONDS
        return is_valid and request.lease not in self._leases

    def _certain_puts(self, request: Request) -> list[Put]:
        """Return the puts of a request that has no condition, and no operation that could fail."""
        operations = request.success if isinstance(request, Txn) and not request.compares else (request,)
        puts = [operation for operation in operations if isinstance(operation, Put)]
        if any(
            isinstance(operation, Txn) or (isinstance(operation, Range) and operation.revision)
            for operation in operations
        ):
            return []
        for put in puts:
            has_lease = not put.lease or (put.lease in self._leases and put.lease not in self._changed_leases)
            if put.keeps_value or put.keeps_lease or not has_lease:
                return []
        return puts

    def _note(self, request: Request) -> None:
        """Remember what a request may have changed, because that excuses the older entries which left no trace."""
        if isinstance(request, Grant | Revoke):
            self._changed_leases.add(request.lease)
        elif isinstance(request, SetAlarm):
            self._has_alarm = True
        elif isinstance(request, Auth):
            self._has_auth |= request.what == "auth disable"
        elif self._db.compact_revision:
            for write in possible_writes(request):
                self._seen[hash(write.key) & _SLOTS] = 1
                if isinstance(write, Delete) and write.end and len(self._ranges) < _MAX_RANGES:
                    self._ranges.add(KeyRange(write.key, write.end))

    def _may_change_later(self, key: bytes, request: Request) -> bool:
        """Return whether a key that a request puts may have been changed or deleted since."""
        while self._undecoded and not self._seen[hash(key) & _SLOTS]:
            index = self._undecoded.pop()
            self._note(read_request(next(self._stretch.between(index, index).requests_backwards())))
        if self._seen[hash(key) & _SLOTS] or len(self._ranges) == _MAX_RANGES:
            return True
        has_deletion = any(isinstance(write, Delete) for write in possible_writes(request))
        return has_deletion or any(key in key_range for key_range in self._ranges)

    def _is_covered(self, first: int, before: int) -> bool:
        """Return whether the entries in this range cover the revision that none of them explains.

        They do if they wrote an older revision. Only a write that must have been applied shows that. Any other may have
        failed although it equals a stored record, as when a client tries to create the same key at each of its starts.
        """
        revision, changes = next(self._revisions, _NO_REVISION)
        updates: set[bytes] = set()
        for data in self._stretch.between(first, before - 1).requests_backwards():
            if not changes:
                return False
            key, put = changes[0]
            if put and key not in data:
                continue  # This entry cannot have written the next older revision, so it need not be decoded.
            request = read_request(data)
            if not _can_write(request, changes):
                continue
            # A put that a newer revision repeats is no evidence, because this entry may have written that one.
            if put and not self._seen[hash(put) & _SLOTS]:
                if _includes(self._certain_puts(request), put) and self._is_admitted(request, data):
                    return True
                if _includes(_guarded_updates(request, revision), put):
                    updates.add(put)
                if len(updates) == _UPDATES:
                    return True
            revision, changes = next(self._revisions, _NO_REVISION)
        return False

    def _is_admitted(self, request: Request, data: bytes) -> bool:
        """Return whether neither an alarm nor a missing permission can have made etcd refuse a request."""
        if self._has_alarm:
            return False
        auth = self._db.auth
        if auth is None:
            return not self._has_auth
        sender = read_sender(data)
        if sender.auth_revision < auth.revision:
            return False  # The permissions have changed since then.
        if isinstance(request, Put) and not request.returns_old and not request.lease:
            return auth.is_permitted(sender.user, WRITE, request.key, b"")
        return auth.is_root(sender.user)


def _guarded_updates(request: Request, revision: int) -> list[Put]:
    """Return the puts that a request makes only if their own key was last changed at a given, earlier revision."""
    if not isinstance(request, Txn):
        return []
    guarded_keys = set()
    for compare in request.compares:
        if compare.target == MOD_REVISION and compare.result == EQUAL and 0 < compare.number < revision:
            guarded_keys.add(compare.key)
    return [write for write in request.success if isinstance(write, Put) and write.key in guarded_keys]


def _includes(puts: list[Put], encoded: bytes) -> bool:
    return any(_encode_put(put.key, put.value, put.lease) == encoded for put in puts)


def _has_puts(data: bytes, changes: list[_Change]) -> bool:
    """Return whether a request, or a branch after its conditions, consists of the puts of these changes."""
    end = 0
    for _, put in changes:
        if not put:
            return False
        start = _find_long(data, put, end) if len(put) > _LONG_PUT else data.find(put, end)
        if start < 0 or (start > end + _MAX_TAGS and (end or not _conditional_txn(data))):
            return False
        end = start + len(put)
    return data[end : end + 1] != b"\x12"  # the tag of a further operation


def _find_long(data: bytes, put: bytes, begin: int) -> int:
    """Return the result of `data.find`. That first analyzes all of `put`, which takes much longer than comparing it."""
    start = data.find(put[:_LONG_PUT], begin)
    if start < 0 or data.startswith(put, start):
        return start
    return data.find(put, start)


def _can_write(request: Request, changes: list[_Change]) -> bool:
    writes = list(possible_writes(request))
    ranges = [KeyRange(write.key, write.end) for write in writes if isinstance(write, Delete)]
    puts = {
        (write.key, None if write.keeps_value else write.value, None if write.keeps_lease else write.lease)
        for write in writes
        if isinstance(write, Put)
    }
    for key, put in changes:
        if put:
            stored = parse(parse(_PUT + put).bytes(4))
            values, leases = (stored.bytes(2), None), (signed(stored.number(3)), None)
            if not any((key, value, lease) in puts for value in values for lease in leases):
                return False
        elif not any(key in deleted for deleted in ranges):
            return False
    return True


def _encode_put(key: bytes, value: bytes, lease: int) -> bytes:
    """Return a put as etcd encodes it inside a request, from its length on."""
    fields: tuple[bytes | int, ...] = (key, value, lease % (1 << 64))
    put = b"".join(encode_field(tag, content) for tag, content in enumerate(fields, 1) if content)
    return as_varint(len(put)) + put


def _read_revisions(image: Image, meta: Meta, bucket: Bucket) -> Iterator[_Revision]:
    """Yield each revision with its changes in order, newest first. The empty record of a bump is left out."""
    current, changes = b"", list[_Change]()
    for leaf in leaves(image, meta, bucket, backwards=True):
        for _, name, record in reversed(leaf.items()):
            if name[:8] != current:
                if changes:
                    yield int.from_bytes(current, "big"), changes[::-1]
                current, changes = name[:8], []
            # The usual record has a short key, and ends with its value.
            if len(name) == 17 and len(record) > 1 and record[0] == 0x0A and 0 < record[1] < 0x80:
                end = record[1] + 2
                fields = _record_fields(record, end)
                if fields and fields[1] == as_varint(len(record) - fields.end()):
                    put = b"%b\x12%b" % (record[:end], record[fields.start(1) :])
                    changes.append((record[2:end], as_varint(len(put)) + put))
                    continue
            stored, is_deletion = parse(record), revision_of(name)[1]
            if key := stored.bytes(1):
                changes.append((key, b"" if is_deletion else _encode_put(key, stored.bytes(5), stored.number(6))))
    if changes:
        yield int.from_bytes(current, "big"), changes[::-1]
