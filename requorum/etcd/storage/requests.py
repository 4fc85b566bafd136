"""Decode the request in a WAL entry: etcd's InternalRaftRequest, as written by 3.2 to 3.7.

Source: etcdserverpb/raft_internal.proto and rpc.proto. A v2 entry is a plain etcdserverpb.Request.
"""

from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field

from requorum.etcd.storage.auth_store import name_in
from requorum.etcd.storage.bootstrap import V2_METHODS
from requorum.etcd.storage.errors import DataError
from requorum.etcd.storage.protobuf import Message, parse, signed
from requorum.etcd.storage.wal.log import Entry


@dataclass(frozen=True, slots=True)
class Range:
    """A read at a revision (0 for the newest). It matters only inside a transaction."""

    revision: int
    key: bytes = b""
    end: bytes = b""


@dataclass(frozen=True, slots=True)
class Put:
    """A write of one key. `lease` is 0 for none. `keeps_value` and `keeps_lease` are etcd's ignore_value and ignore_lease."""

    key: bytes
    value: bytes
    lease: int
    keeps_value: bool
    keeps_lease: bool
    returns_old: bool = False
    """etcd's prev_kv, which needs the permission to read."""


@dataclass(frozen=True, slots=True)
class Delete:
    """A deletion of one key, or of the range up to `end`. A single NUL as `end` means all keys from `key` on."""

    key: bytes
    end: bytes
    returns_old: bool = False


@dataclass(frozen=True, slots=True)
class Compare:
    """One condition of a transaction."""

    key: bytes
    end: bytes
    target: int
    """0: version, 1: create_revision, 2: mod_revision, 3: value, 4: lease."""
    result: int
    """0: equal, 1: greater, 2: less, 3: not equal."""
    number: int
    value: bytes
    has_operand: bool = field(default=True, compare=False)
    """The request has the number or value. etcd's own client always sends it, even if it is zero."""


@dataclass(frozen=True, slots=True)
class Txn:
    """A transaction. It runs `success` if all `compares` are true, and otherwise `failure`."""

    compares: tuple[Compare, ...]
    success: tuple[Operation, ...]
    failure: tuple[Operation, ...]


@dataclass(frozen=True, slots=True)
class Compact:
    revision: int


@dataclass(frozen=True, slots=True)
class Grant:
    lease: int
    seconds: int


@dataclass(frozen=True, slots=True)
class Revoke:
    lease: int


@dataclass(frozen=True, slots=True)
class SetAlarm:
    """An alarm is raised or disarmed. `kind` is 1 for NOSPACE and 2 for CORRUPT."""

    raised: bool
    member_id: int
    kind: int


@dataclass(frozen=True, slots=True)
class Auth:
    """A request about users, roles or authentication. `enables` is true for `auth enable`."""

    what: str
    enables: bool
    body: bytes = field(default=b"", repr=False, compare=False)
    """The encoded request. It may contain a password."""

    @property
    def is_change(self) -> bool:
        """Whether it can change anything. etcd also writes logins, and reads of users and roles, to the WAL."""
        return not self.what.endswith(("authenticate", "status", "get", "list"))


@dataclass(frozen=True, slots=True)
class Sender:
    """Who sent a request, and at which revision of the users and roles. Both are empty without a login."""

    user: str = ""
    auth_revision: int = 0


@dataclass(frozen=True, slots=True)
class V2:
    """A v2 request. etcd also uses these itself, for member attributes and the cluster version."""

    method: str
    path: str


@dataclass(frozen=True, slots=True)
class Other:
    """A request that changes no key, such as an empty entry, a lease checkpoint or a cluster version update."""

    what: str


type Operation = Range | Put | Delete | Txn
type Request = Put | Delete | Txn | Compact | Grant | Revoke | SetAlarm | Auth | V2 | Other

_AUTH = {
    1000: "auth enable", 1011: "auth disable", 1012: "authenticate", 1013: "auth status",
    1100: "user add", 1101: "user delete", 1102: "user get", 1103: "user password", 1104: "user grant role",
    1105: "user revoke role", 1106: "user list", 1107: "role list", 1200: "role add", 1201: "role delete",
    1202: "role get", 1203: "role grant permission", 1204: "role revoke permission",
}  # fmt: skip
_OTHER = {
    3: "read",
    11: "lease checkpoint",
    1300: "cluster version",
    1301: "member's attributes",
    1302: "downgrade",
    9900: "downgrade test",
}


def read_request(data: bytes) -> Request:
    """Decode the data of a normal entry (type 0). Raises DataError for an unknown request."""
    if not data:
        return Other("a leader's first entry")
    message = parse(data)
    v2 = _v2_of(message)
    if v2 is not None:
        return v2
    fields = message.repeated
    if 4 in fields:
        return _put(message.bytes(4))
    if 5 in fields:
        return _delete(message.bytes(5))
    if 6 in fields:
        return _txn(message.bytes(6))
    if 7 in fields:
        return Compact(signed(parse(message.bytes(7)).number(1)))
    if 8 in fields:
        grant = parse(message.bytes(8))
        return Grant(signed(grant.number(2)), signed(grant.number(1)))
    if 9 in fields:
        return Revoke(signed(parse(message.bytes(9)).number(1)))
    if 10 in fields:
        alarm = parse(message.bytes(10))
        if alarm.number(1) == 0:
            return Other("alarm list")
        return SetAlarm(alarm.number(1) == 1, alarm.number(2), alarm.number(3))
    if 2 in fields:
        return _v2(message.bytes(2)) or Other("v2")
    for number in fields:
        if number in _AUTH:
            return Auth(_AUTH[number], number == 1000, message.bytes(number))
        if number in _OTHER:
            return Other(_OTHER[number])
    raise DataError(f"expected a request that etcd 3.2 to 3.7 writes, found the fields {sorted(fields)}")


def read_requests(entries: Iterable[Entry]) -> Iterator[Request]:
    """Decode the entries that are not membership changes. Raises DataError."""
    return (read_request(entry.data) for entry in entries if not entry.type)


def read_sender(data: bytes) -> Sender:
    """Decode the header of a normal entry. Raises DataError if it is malformed."""
    header = parse(parse(data).bytes(100))
    return Sender(name_in(header, 2), header.number(3))


def key_text(key: bytes) -> str:
    return key.decode(errors="backslashreplace")


def possible_writes(request: Request | Operation) -> Iterator[Put | Delete]:
    """Yield every change that a request can make, whichever way its conditions turn out."""
    if isinstance(request, Put | Delete):
        yield request
    elif isinstance(request, Revoke):
        yield Delete(b"", b"\0")
    elif isinstance(request, Txn):
        for operation in (*request.success, *request.failure):
            yield from possible_writes(operation)


def is_write(request: Request) -> bool:
    """Return whether a request may change keys, users, roles or leases. Only the keys raise the revision."""
    if isinstance(request, Auth):
        return request.is_change
    return isinstance(request, Grant) or any(possible_writes(request))


def _v2(data: bytes) -> V2 | None:
    try:
        return _v2_of(parse(data))
    except DataError:
        return None


def _v2_of(message: Message) -> V2 | None:
    """Return the v2 request in a message, or None. In a v2 request, field 2 is a method name instead of a message."""
    if message.bytes(2) not in V2_METHODS or (message.bytes(3) and not message.bytes(3).startswith(b"/")):
        return None
    return V2(message.bytes(2).decode(), message.bytes(3).decode(errors="replace"))


def _put(data: bytes) -> Put:
    put = parse(data)
    returns_old, keeps_value, keeps_lease = (bool(put.number(tag)) for tag in (4, 5, 6))
    return Put(put.bytes(1), put.bytes(2), signed(put.number(3)), keeps_value, keeps_lease, returns_old)


def _delete(data: bytes) -> Delete:
    message = parse(data)
    return Delete(message.bytes(1), message.bytes(2), bool(message.number(3)))


_MAX_DEPTH = 200
"""etcd limits the nesting of transactions to `--max-txn-ops`, which is 128 by default."""


def _txn(data: bytes, depth: int = 0) -> Txn:
    if depth > _MAX_DEPTH:
        raise DataError(f"expected at most {_MAX_DEPTH} levels of nested transactions, found more")
    txn = parse(data)
    return Txn(
        tuple(_compare(parse(compare)) for compare in txn.repeated.get(1, ())),
        tuple(_operation(parse(operation), depth) for operation in txn.repeated.get(2, ())),
        tuple(_operation(parse(operation), depth) for operation in txn.repeated.get(3, ())),
    )


_NUMBER_FIELDS = {0: 4, 1: 5, 2: 6, 4: 8}
"""For each target of a comparison, the field with the number to compare with."""


def _compare(message: Message) -> Compare:
    target = message.number(2)
    number = signed(message.number(_NUMBER_FIELDS[target])) if target in _NUMBER_FIELDS else 0
    has_operand = _NUMBER_FIELDS[target] in message.numbers if target in _NUMBER_FIELDS else 7 in message.repeated
    return Compare(
        message.bytes(3), message.bytes(64), target, message.number(1), number, message.bytes(7), has_operand
    )


def _operation(message: Message, depth: int) -> Operation:
    fields = message.repeated
    if 2 in fields:
        return _put(message.bytes(2))
    if 3 in fields:
        return _delete(message.bytes(3))
    if 4 in fields:
        return _txn(message.bytes(4), depth + 1)
    if 1 in fields:
        read = parse(message.bytes(1))
        return Range(signed(read.number(4)), read.bytes(1), read.bytes(2))
    raise DataError(f"expected a read, a write or a deletion in a transaction, found the fields {sorted(fields)}")
