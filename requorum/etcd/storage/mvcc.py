"""A model of how etcd applies WAL entries to its key-value store, used for predictions.

Source: etcd's etcdserver/apply.go, mvcc/kvstore_txn.go and lease/lessor.go, 3.2 to 3.7. In this model only an entry
ends a lease. Leases that a leader expires by its clock end later, at higher revisions.
"""

from collections.abc import Callable, Iterable, Iterator, MutableMapping
from dataclasses import dataclass, field, replace
from typing import NamedTuple

from requorum.etcd.storage.errors import DataError
from requorum.etcd.storage.key_order import KeyOrder, prefix_end
from requorum.etcd.storage.requests import (
    Auth,
    Compact,
    Compare,
    Delete,
    Grant,
    Operation,
    Put,
    Range,
    Request,
    Revoke,
    SetAlarm,
    Txn,
)
from requorum.etcd.versions import Capabilities

NOSPACE, CORRUPT = 1, 2
MAX_LEASE_SECONDS = 9_000_000_000
MOD_REVISION = 2
"""A value of `Compare.target`."""
EQUAL = 0
"""A value of `Compare.result`."""
VALUE = 3
"""The target of a comparison on a key's value."""


class Key(NamedTuple):
    """A key's create_revision, mod_revision, version and lease (0 for none)."""

    created: int
    changed: int
    version: int
    lease: int


@dataclass
class Keyspace:
    """The store at its newest revision. `values` has only the values that a transaction may compare.

    After the first request, only `apply` may change `keys`, because it keeps indexes of them.
    """

    revision: int
    compacted: int
    keys: MutableMapping[bytes, Key]
    leases: set[int] = field(default_factory=set)
    alarms: set[tuple[int, int]] = field(default_factory=set)
    values: dict[bytes, bytes] = field(default_factory=dict)
    wants_value: Callable[[bytes], bool] = lambda key: False
    _order: KeyOrder | None = field(default=None, init=False, repr=False, compare=False)
    _attached: dict[int, set[bytes]] | None = field(default=None, init=False, repr=False, compare=False)

    def load_record(self, revision: int, name: bytes, key: Key | None, value: bytes) -> None:
        """Add the next record of a database. `key` is None for a deletion."""
        if key is None:
            self.keys.pop(name, None)
            self.values.pop(name, None)
        else:
            self.keys[name] = key
            if self.wants_value(name):
                self.values[name] = value

    def keys_of(self, lease: int) -> list[bytes]:
        if self._attached is None:
            self._attached = {}
            for name, key in self.keys.items():
                self._move(name, 0, key.lease)
        return list(self._attached.get(lease, ()))

    def _move(self, name: bytes, old_lease: int, new_lease: int) -> None:
        if self._attached is None or old_lease == new_lease:
            return
        if old_lease:
            self._attached[old_lease].remove(name)
            if not self._attached[old_lease]:
                del self._attached[old_lease]
        if new_lease:
            self._attached.setdefault(new_lease, set()).add(name)

    def apply(self, request: Request, etcd: Capabilities) -> None:
        """Apply one request as that version of etcd does. Raises DataError if its effect cannot be predicted."""
        if isinstance(request, Auth) and request.enables:
            raise DataError("authentication is enabled in the WAL, so the effect of writes cannot be predicted")
        if isinstance(request, SetAlarm):
            change = self.alarms.add if request.raised else self.alarms.discard
            change((request.member_id, request.kind))
        elif any(kind == CORRUPT for _, kind in self.alarms):
            return  # etcd refuses every write, compaction and lease change until the alarm is disarmed.
        elif isinstance(request, Compact):
            if self.compacted < request.revision <= self.revision:
                self.compacted = request.revision
        elif isinstance(request, Grant):
            if not self._is_out_of_space and request.lease and request.seconds <= MAX_LEASE_SECONDS:
                self.leases.add(request.lease)
        elif isinstance(request, Revoke):
            if request.lease in self.leases:
                self.leases.discard(request.lease)
                self._delete(self.keys_of(request.lease))
        elif isinstance(request, Put):
            if not self._is_out_of_space and self._may_put(request):
                self.revision += 1
                self._put(request)
        elif isinstance(request, Delete):
            self._delete(list(self._range(request.key, request.end)))
        elif isinstance(request, Txn):
            self._txn(request, etcd)

    @property
    def _is_out_of_space(self) -> bool:
        return any(kind == NOSPACE for _, kind in self.alarms)

    def _may_put(self, put: Put) -> bool:
        if (put.keeps_value or put.keeps_lease) and put.key not in self.keys:
            return False
        return not put.lease or put.lease in self.leases

    def _put(self, put: Put) -> None:
        old = self.keys.get(put.key)
        lease = old.lease if put.keeps_lease and old else put.lease
        created, version = (old.created, old.version + 1) if old else (self.revision, 1)
        self.keys[put.key] = Key(created, self.revision, version, lease)
        self._move(put.key, old.lease if old else 0, lease)
        if old is None and self._order is not None:
            self._order.add(put.key)
        if not put.keeps_value and self.wants_value(put.key):
            self.values[put.key] = put.value

    def _delete(self, keys: list[bytes]) -> None:
        if keys:
            self.revision += 1
            self._drop(keys)

    def _drop(self, keys: list[bytes]) -> None:
        for key in keys:
            self._move(key, self.keys.pop(key).lease, 0)
            self.values.pop(key, None)

    def _range(self, key: bytes, end: bytes) -> Iterator[bytes]:
        if not end:
            return iter([key] if key in self.keys else [])
        if self._order is None:
            self._order = KeyOrder(self.keys)
        return iter(self._order.between(key, None if end == b"\0" else end))

    def _txn(self, txn: Txn, etcd: Capabilities) -> None:
        operations = list(self._chosen_operations(as_replayed(txn, etcd)))
        if self._is_out_of_space and _has_put(txn, nested=etcd.counts_nested_puts):
            return
        for operation in operations:
            if isinstance(operation, Put) and not self._may_put(operation):
                return
            if (
                isinstance(operation, Range)
                and operation.revision
                and not self.compacted <= operation.revision <= self.revision
            ):
                return
        self.revision += 1
        changed = False
        for operation in operations:
            if isinstance(operation, Put):
                if (operation.keeps_value or operation.keeps_lease) and operation.key not in self.keys:
                    raise DataError("a transaction deletes a key, then keeps its value or lease: this crashes etcd")
                self._put(operation)
                changed = True
            elif isinstance(operation, Delete):
                deleted = list(self._range(operation.key, operation.end))
                self._drop(deleted)
                changed = changed or bool(deleted)
        if not changed:
            self.revision -= 1

    def _chosen_operations(self, txn: Txn) -> Iterator[Operation]:
        """Yield the operations that run. Every comparison, including nested ones, sees the state before the transaction."""
        for operation in txn.success if all(self._is_satisfied(compare) for compare in txn.compares) else txn.failure:
            if isinstance(operation, Txn):
                yield from self._chosen_operations(operation)
            else:
                yield operation

    def _is_satisfied(self, compare: Compare) -> bool:
        keys = list(self._range(compare.key, compare.end))
        if not keys:
            return compare.target != VALUE and evaluate(compare, Key(0, 0, 0, 0), b"")
        return all(evaluate(compare, self.keys[key], self.values.get(key, b"")) for key in keys)


@dataclass(frozen=True, slots=True)
class KeyRange:
    """The keys from `key` up to but excluding `end`. An empty `end` means only `key`; a single NUL means no upper bound."""

    key: bytes
    end: bytes

    @classmethod
    def of_prefix(cls, prefix: bytes) -> KeyRange:
        """Return the range that etcd's client requests for a prefix. It never includes the empty key."""
        return cls(prefix or b"\0", prefix_end(prefix) or b"\0")

    def __contains__(self, key: bytes) -> bool:
        if not self.end:
            return key == self.key
        return self.key <= key and (self.end == b"\0" or key < self.end)


def compared_ranges(requests: Iterable[Request | Operation]) -> Iterator[KeyRange]:
    """Yield the key ranges whose values any of these transactions compares."""
    for request in requests:
        if isinstance(request, Txn):
            yield from (KeyRange(c.key, c.end) for c in request.compares if c.target == VALUE)
            yield from compared_ranges((*request.success, *request.failure))


def as_replayed(txn: Txn, etcd: Capabilities) -> Txn:
    """Return what etcd checks and applies of a transaction for which no client waits.

    Before 3.7 it drops the top-level reads, though not nested ones (removeNeedlessRangeReqs). Such a read then does not
    fail the transaction, even if its revision is compacted or its sender may not read the key.
    """
    if etcd.ignores_missing_operand and not all(compare.has_operand for compare in txn.compares):
        txn = replace(
            txn, compares=tuple(compare if compare.has_operand else _as_equal(compare) for compare in txn.compares)
        )
    if etcd.checks_replayed_reads:
        return txn
    return replace(txn, success=_without_reads(txn.success), failure=_without_reads(txn.failure))


def _as_equal(compare: Compare) -> Compare:
    """Return a comparison that ends as if both sides were equal: only a test for equality succeeds."""
    if compare.result in (1, 2, 3):
        return replace(compare, target=0, result=2, number=0)  # No version is below 0.
    return replace(compare, result=4)  # An unknown operator always succeeds.


def _has_put(txn: Txn, *, nested: bool) -> bool:
    return any(
        isinstance(operation, Put) or (nested and isinstance(operation, Txn) and _has_put(operation, nested=True))
        for operation in (*txn.success, *txn.failure)
    )


def _without_reads(operations: tuple[Operation, ...]) -> tuple[Operation, ...]:
    return tuple(operation for operation in operations if not isinstance(operation, Range))


def evaluate(compare: Compare, key: Key, value: bytes) -> bool:
    """Return whether a key with this value satisfies a comparison. Raises DataError for an unknown one."""
    if compare.result > 3:
        return True  # etcd does not validate the operator, and an unknown one succeeds (compareKV).
    if compare.target == VALUE:
        sign = (value > compare.value) - (value < compare.value)
    else:
        number = {0: key.version, 1: key.created, 2: key.changed, 4: key.lease}.get(compare.target)
        if number is None:
            raise DataError(f"expected a compare of target 0 to 4, found {compare.target}")
        sign = (number > compare.number) - (number < compare.number)
    return (sign == 0, sign > 0, sign < 0, sign != 0)[compare.result]
