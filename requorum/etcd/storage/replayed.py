"""Check what a sandbox etcd made of the unapplied WAL entries, without reading the keys that they do not concern.

Invariant: a key changes only with a new revision, and a watch reports every revision. So the events above the database's
revision are all that changed, and their previous key-values are the state before. The keys that an entry depends on but
did not change are asked for by name. Together that is the input of the model, whose result must equal etcd's.
"""

import base64
import json
from collections.abc import Generator, Iterable, Iterator, MutableMapping
from dataclasses import dataclass, field
from typing import Any

from requorum.etcd.storage.auth_store import AuthStore
from requorum.etcd.storage.backend import Db, find_remote_buckets
from requorum.etcd.storage.bolt_pages import HEAD
from requorum.etcd.storage.bolt_reader import Range, Reader
from requorum.etcd.storage.errors import DataError
from requorum.etcd.storage.expected_state import WITH_LEASES, Prediction, apply_entries, empty_keyspace, key_in
from requorum.etcd.storage.mvcc import VALUE, Key, compared_ranges
from requorum.etcd.storage.requests import (
    V2,
    Compact,
    Delete,
    Grant,
    Operation,
    Put,
    Request,
    Revoke,
    Txn,
    read_request,
)
from requorum.etcd.storage.wal.log import Entry

MAX_BYTES = 48 << 20
"""The most memory for the entries. etcd commits its database every 100 ms, so they normally take far less."""
MAX_LEASES = 1000
"""The most leases whose keys are asked for. Each takes one etcdctl process."""
_ENTRY_OVERHEAD = 500
_OPERATIONS = 128
"""The most operations that etcd accepts in a transaction."""


@dataclass(frozen=True)
class PendingWrites:
    """The entries that etcd will apply to a database, and what to ask etcd afterwards."""

    db: Db = field(repr=False)
    commit: int
    version: str
    entries: tuple[Entry, ...] = field(repr=False)
    auth: AuthStore | None = field(repr=False)
    """See `Prediction.auth`."""
    reads: tuple[str, ...] = field(repr=False)
    """Transactions in etcdctl's syntax, each on one line, with tabs between the operations."""
    asked_leases: tuple[int, ...] = field(repr=False)
    """The leases whose keys an entry depends on."""
    uses_leases: bool
    leases: frozenset[int] = field(default=frozenset(), repr=False)
    """The leases in the database. The caller must fill them in if `uses_leases` is true."""

    @property
    def queries(self) -> bytes:
        """The input of `sandbox.changes_since`."""
        lines = [*(f"txn {read}" for read in self.reads), *(f"lease {lease:x}" for lease in self.asked_leases)]
        return "".join(f"{line}\n" for line in lines).encode()

    def differences(self, output: str) -> list[str]:
        """Return how etcd's answers to `queries` differ from the prediction; empty if they match.

        Raises ValueError if `output` is malformed or incomplete, and DataError if no prediction is possible.
        """
        compared = tuple(compared_ranges(read_request(entry.data) for entry in self.entries))
        store = empty_keyspace(self.db, lambda key: any(key in key_range for key_range in compared))
        store.leases = set(self.leases)
        try:
            revision, changed = self._parse(output, store.keys, store.values)
        except (LookupError, TypeError, AttributeError, StopIteration) as error:
            raise ValueError(f"expected etcd's answers in JSON, found {type(error).__name__} {error}") from None
        actual = {name: key for name, key in {**store.keys, **changed}.items() if key is not None}
        return apply_entries(store, self.db, self.entries, self.commit, self.version).differences(revision, actual)

    def _parse(
        self, output: str, before: MutableMapping[bytes, Key], values: dict[bytes, bytes]
    ) -> tuple[int, dict[bytes, Key | None]]:
        """Fill in the keys and values at the database's revision. Return etcd's revision, and the keys that changed."""
        answers: Iterator[Any] = map(json.loads, output.splitlines())
        for _ in self.reads:
            for response in next(answers)["responses"]:
                [listing] = response["Response"].values()
                for item in listing.get("kvs", ()):
                    name, key = key_in(item)
                    if key.changed <= self.db.revision:
                        before[name] = key
                        if "value" in item:
                            values[name] = base64.b64decode(item["value"])
        attached = {
            base64.b64decode(name): lease for lease in self.asked_leases for name in next(answers)["keys"] or ()
        }
        revision = int(next(answers)["header"]["revision"])
        changed: dict[bytes, Key | None] = {}
        seen = self.db.revision
        for event in (event for answer in answers for event in answer["Events"]):
            name, key = key_in(event["kv"])
            if key.changed > revision:  # a lease expired meanwhile
                break
            if not seen <= key.changed <= seen + 1:
                raise ValueError(f"expected the events of revision {seen + 1}, found those of {key.changed}")
            if name not in changed and "prev_kv" in event:
                before[name] = key_in(event["prev_kv"])[1]
            seen, changed[name] = key.changed, None if event.get("type") else key
        if seen < revision:
            raise ValueError(f"expected the events up to revision {revision}, found only those up to {seen}")
        for name in attached.keys() - before.keys() - changed.keys():  # only the lease of such a key can matter
            before[name] = Key(0, 0, 0, attached[name])
        return revision, changed


@dataclass(frozen=True)
class ExpectedState:
    sha256: str
    """The checksum of the records in the newest segment."""
    prediction: PendingWrites | Prediction


def read_leases() -> Generator[list[Range], list[bytes], frozenset[int]]:
    """Read the IDs of a database's leases. The protocol is that of `read_db`."""
    [head] = yield [(0, HEAD)]
    reader = Reader(head)
    buckets = yield from find_remote_buckets(reader)
    leases = (yield from reader.items({b"": buckets[b"lease"]}))[b""] if b"lease" in buckets else []
    return frozenset(int.from_bytes(key, "big", signed=True) for _, key, _ in leases)


def pending_writes(db: Db, entries: Iterable[Entry], commit: int, version: str) -> PendingWrites | None:
    """Return the entries above the database's consistent index up to `commit`, with the questions that they raise.

    Return None if only a prediction from the whole database can decide: if the entries compact the history that is
    needed, are too many, or might be refused by the model.
    """
    kept: list[Entry] = []
    requests: list[Request] = []
    size = 0
    try:
        for entry in entries:
            if not (db.consistent_index or 0) < entry.index <= commit:
                continue
            request = None if entry.type else read_request(entry.data)
            if request is None or isinstance(request, V2):  # v2 writes never count as applied, so there can be many
                kept.append(Entry(entry.index, entry.term, entry.type, b""))
            else:
                kept.append(entry)
                requests.append(request)
            size += 2 * len(kept[-1].data) + _ENTRY_OVERHEAD
            if size > MAX_BYTES or (isinstance(request, Compact) and request.revision > db.revision):
                return None
        auth = apply_entries(empty_keyspace(db, lambda key: False), db, kept, commit, version).auth
    except DataError:
        return None
    operations = list(flattened(requests))
    used = {operation.lease for operation in operations if isinstance(operation, Put | Grant | Revoke)} - {0}
    # With authentication, using a lease needs the permission to write all of its keys.
    asked = used if db.auth else {request.lease for request in requests if isinstance(request, Revoke)} - {0}
    # Most versions do not load a lease with a negative ID at their start, so they cannot name its keys.
    if len(asked) > MAX_LEASES or min(used, default=0) < 0:
        return None
    reads = tuple(_reads(operations, db.revision))
    return PendingWrites(db, commit, version, tuple(kept), auth, reads, tuple(sorted(asked)), bool(used))


def flattened(requests: Iterable[Request | Operation]) -> Iterator[Request | Operation]:
    for request in requests:
        yield request
        if isinstance(request, Txn):
            yield from flattened((*request.success, *request.failure))


def _reads(operations: list[Request | Operation], revision: int) -> Iterator[str]:
    """Yield the transactions that read every key on which these operations depend."""
    compares = [compare for txn in operations if isinstance(txn, Txn) for compare in txn.compares]
    puts = [operation for operation in operations if isinstance(operation, Put)]
    # If a range has more keys left than were put, one of those that are listed shows that it was not deleted.
    limit = f"--keys-only --limit={len(puts) + 1}"
    gets = [_get(limit, operation.key, operation.end) for operation in operations if isinstance(operation, Delete)]
    # The last answer about a key counts, so those that include its lease come last.
    gets += [_get(WITH_LEASES, compare.key, compare.end) for compare in compares if compare.target != VALUE]
    gets += [_get(WITH_LEASES, put.key, b"") for put in puts if put.keeps_value or put.keeps_lease]
    gets = [get for get in dict.fromkeys(gets) if get]
    for at in range(0, len(gets), _OPERATIONS):
        yield "\t".join(gets[at : at + _OPERATIONS])
    # Values can be large, so each has a transaction of its own.
    values = (_get(f"--rev={revision}", compare.key, compare.end) for compare in compares if compare.target == VALUE)
    yield from filter(None, dict.fromkeys(values))


def _get(options: str, key: bytes, end: bytes) -> str:
    """Return a read in a transaction; empty if it cannot match. etcd refuses to read the empty key, and has none."""
    if not key and not end:
        return ""
    quoted = ("".join(f"\\x{byte:02x}" for byte in bound) for bound in (key or b"\0", end) if bound)
    return f"get {options} -- " + " ".join(f'"{bound}"' for bound in quoted)
