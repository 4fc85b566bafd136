"""Summarize the tail: the WAL entries above both the commit index and the database's consistent index.

`--force-new-cluster` discards these uncommitted entries.
"""

from collections import Counter
from collections.abc import Iterable
from dataclasses import dataclass

from requorum.common.text import name_some
from requorum.etcd.storage.errors import DataError
from requorum.etcd.storage.key_order import prefix_end
from requorum.etcd.storage.requests import (
    V2,
    Auth,
    Compact,
    Delete,
    Grant,
    Operation,
    Put,
    Request,
    Revoke,
    SetAlarm,
    Txn,
    key_text,
    read_request,
)
from requorum.etcd.storage.wal.conf_change import ConfChange
from requorum.etcd.storage.wal.log import Entry

SHOWN = 10
"""The number of keys that are listed by name. The rest are only counted."""

NO_END = b"\0"
"""The end of a range without an upper bound."""

_LABELS: dict[type, str] = {
    Put: "put",
    Delete: "deletion",
    Txn: "transaction",
    Compact: "compaction",
    Grant: "lease grant",
    Revoke: "lease revocation",
    SetAlarm: "alarm",
    Auth: "change of users or roles",
    V2: "v2 request",
}
_NO_KEYS = "entry without keys"
_LOGIN = "login"
_AUTH_READ = "read of authentication settings"


@dataclass(frozen=True, slots=True)
class Tail:
    """A summary of the uncommitted entries for the operator. It has key names, never values."""

    first: int
    last: int
    kinds: tuple[tuple[str, int], ...] = ()
    """The number of entries of each kind."""
    keys: tuple[str, ...] = ()
    """The first keys that are written. For a transaction, those of both branches are included."""
    more: int = 0
    """The number of further keys."""
    changes: tuple[ConfChange, ...] = ()
    unread: str = ""
    """Why an entry could not be decoded; empty if all could."""

    @property
    def count(self) -> int:
        return self.last - self.first + 1

    @property
    def is_read_only(self) -> bool:
        """Whether no entry changes a key, a lease, a user or anything else that a snapshot has."""
        return all(label in (_NO_KEYS, _LOGIN, _AUTH_READ) for label, _ in self.kinds)

    @property
    def writes(self) -> int:
        """The number of entries that may raise the revision."""
        labels = {"unreadable entry", *(_LABELS[kind] for kind in (Put, Delete, Txn, Revoke))}
        return sum(count for label, count in self.kinds if label in labels)

    @property
    def description(self) -> str:
        if not self.count:
            return "no WAL entries"
        which = f"{self.first}" if self.count == 1 else f"{self.first} to {self.last}"
        entries = "WAL entry" if self.count == 1 else "WAL entries"
        text = f"{self.count} {entries} ({which}): " + ", ".join(f"{n} × {kind}" for kind, n in self.kinds)
        if self.keys:
            text += f"; keys: {name_some(self.keys, total=len(self.keys) + self.more)}"
        if self.changes:
            text += "; membership changes: " + ", ".join(f"{c.kind} {c.name or f'{c.node_id:x}'}" for c in self.changes)
        return text


def read_tail(entries: Iterable[Entry], above: int, last: int, changes: Iterable[ConfChange]) -> Tail:
    kinds: Counter[str] = Counter()
    named: dict[str, None] = {}
    seen: set[int] = set()
    unread = ""
    for entry in entries:
        if entry.type:
            kinds["membership change"] += 1
            continue
        try:
            request = read_request(entry.data)
        except DataError as error:
            unread = unread or f"WAL entry {entry.index}: {error}"
            kinds["unreadable entry"] += 1
            continue
        kinds[_label_of(request)] += 1
        for name in _written_keys(request):
            if len(named) < SHOWN:
                named[name] = None
            seen.add(hash(name))
    return Tail(
        first=above + 1,
        last=max(above, last),
        kinds=tuple(kinds.most_common()),
        keys=tuple(named),
        more=len(seen) - len(named),
        changes=tuple(change for change in changes if change.index > above),
        unread=unread,
    )


def _label_of(request: Request) -> str:
    if isinstance(request, Auth):
        if request.what in ("auth enable", "auth disable"):
            return request.what
        if request.what == "authenticate":
            return _LOGIN
        if not request.is_change:
            return _AUTH_READ
    return _LABELS.get(type(request), _NO_KEYS)


def _written_keys(request: Request | Operation) -> Iterable[str]:
    """Yield the keys and key ranges that a request may write."""
    if isinstance(request, Put):
        yield key_text(request.key)
    elif isinstance(request, Delete):
        if not request.end:
            yield key_text(request.key)
        elif request.end == (prefix_end(request.key) or NO_END):
            yield f"{key_text(request.key)}*"
        else:
            yield f"{key_text(request.key)} to {key_text(request.end) if request.end != NO_END else 'the last key'}"
    elif isinstance(request, Txn):
        for operation in (*request.success, *request.failure):
            yield from _written_keys(operation)
    elif isinstance(request, V2) and not request.path.startswith("/0/"):
        yield f"{request.path} (v2)"
