"""Compare the data that etcd changes without raising the revision: users, roles and leases.

Invariant: equal revisions do not show that two copies have the same data. `survival.records.Contents` therefore
compares these too.

Users and roles have a revision of their own, which a restore keeps. Leases have none, and end by themselves, so a
difference in them counts only against a copy that is known to be the earlier one.
"""

from collections.abc import Generator, Iterable, Mapping
from dataclasses import dataclass, field, replace

from requorum.etcd.storage.auth_store import AuthStore, read_auth_store
from requorum.etcd.storage.backend import find_remote_buckets, read_db
from requorum.etcd.storage.bolt_pages import HEAD
from requorum.etcd.storage.bolt_reader import Range, Reader
from requorum.etcd.storage.mvcc import Keyspace
from requorum.etcd.storage.permissions import Gate
from requorum.etcd.storage.requests import Auth, Grant, Revoke, possible_writes, read_request, read_sender
from requorum.etcd.storage.wal.stretch import Stretch
from requorum.etcd.versions import NEWEST_REHEARSED, capabilities

USERS = "changes of users or roles"
LEASES = "changes of leases"

_BUCKETS = (b"authUsers", b"authRoles", b"lease")


@dataclass(frozen=True)
class Keyless:
    """The users, roles and leases of one copy, with what is needed to tell whether another copy is later."""

    auth: AuthStore
    """The users and roles, even if authentication is disabled."""
    is_auth_enabled: bool
    leases: frozenset[int] = field(repr=False)
    index: int
    """The last Raft entry that it includes."""
    member_ids: frozenset[int]
    revision: int
    """The revision of the database."""
    later_writes: int = 0
    """How many of the entries that it includes beyond the database may raise the revision."""

    @property
    def is_empty(self) -> bool:
        """Whether there is no user, role or lease."""
        return not (self.auth.users or self.auth.roles or self.leases)

    def after(self, stretches: Iterable[Stretch]) -> Keyless:
        """Return the state after those entries of a WAL that follow it without a gap. Raises DataError."""
        enabled = self.auth if self.is_auth_enabled else None
        gate = Gate(Keyspace(1, 0, {}), enabled, capabilities(NEWEST_REHEARSED), dormant=self.auth)
        leases = set(self.leases)
        index = self.index
        later_writes = self.later_writes
        for stretch in stretches:
            if stretch.first > index + 1:
                break
            for entry in stretch.between(index + 1, stretch.last):
                index = entry.index
                if entry.type:
                    continue
                request = read_request(entry.data)
                later_writes += any(possible_writes(request))
                if isinstance(request, Auth):
                    gate.apply(request, read_sender(entry.data))
                elif isinstance(request, Grant):
                    leases.add(request.lease)
                elif isinstance(request, Revoke):
                    leases.discard(request.lease)
        return replace(
            self,
            auth=gate.auth or gate.dormant or self.auth,
            is_auth_enabled=gate.auth is not None,
            leases=frozenset(leases),
            index=index,
            later_writes=later_writes,
        )


UNWRITTEN = Keyless(
    AuthStore(1, {}, {}), is_auth_enabled=False, leases=frozenset(), index=0, member_ids=frozenset(), revision=1
)
"""The state before the first entry of a new cluster."""


@dataclass(frozen=True)
class AuthLoss:
    """The users and roles whose changes are lost. A change such as a new password leaves both empty."""

    users: tuple[str, ...] = ()
    roles: tuple[str, ...] = ()


def read_keyless() -> Generator[list[Range], list[bytes], Keyless]:
    """Read the users, roles and leases of a database. The protocol is that of `read_db`."""
    db = yield from read_db()
    [head] = yield [(0, HEAD)]
    reader = Reader(head)
    buckets = yield from find_remote_buckets(reader)
    items = yield from reader.items({name: buckets[name] for name in _BUCKETS if name in buckets})
    users = [value for _, _, value in items.get(b"authUsers", [])]
    roles = [value for _, _, value in items.get(b"authRoles", [])]
    leases = [int.from_bytes(key, "big", signed=True) for _, key, _ in items.get(b"lease", [])]
    return Keyless(
        auth=read_auth_store(db.auth_revision, users, roles),
        is_auth_enabled=db.auth_enabled,
        leases=frozenset(leases),
        index=db.consistent_index or 0,
        member_ids=frozenset(member.id for member in db.members).union(db.removed),
        revision=db.revision,
    )


def find_lacking(kept: Keyless | None, other: Keyless | None, *, may_have_parted: bool = False) -> str:
    """Return what `kept` lacks of `other`, as a noun phrase; empty if it lacks nothing, or if either is unknown.

    Args:
        may_have_parted: `kept` may have continued without the last entries of `other`, so its index shows nothing.
    """
    if kept is None or other is None:
        return ""
    lacking = []
    if lacks_users(kept, other):
        lacking.append(USERS)
    if kept.leases != other.leases and _may_be_later(other, kept, may_have_parted=may_have_parted):
        lacking.append(LEASES)
    return " and ".join(lacking)


def lacks_users(kept: Keyless, other: Keyless) -> bool:
    """Return whether `other` has a change of users or roles that `kept` never had."""
    if other.auth.revision != kept.auth.revision:
        return other.auth.revision > kept.auth.revision
    if other.auth.grants != kept.auth.grants:  # Each has made other changes.
        return True
    return other.is_auth_enabled and not kept.is_auth_enabled  # Only `auth enable` leaves the revision as it is.


def find_auth_loss(kept: Keyless, other: Keyless) -> AuthLoss | None:
    """Return the users and roles that differ; None unless `kept` lacks a change of `other`."""
    if not (kept.auth.users or kept.auth.roles or other.auth.users or other.auth.roles):
        return None
    if not lacks_users(kept, other):
        return None
    kept_users, kept_roles = kept.auth.grants
    other_users, other_roles = other.auth.grants
    return AuthLoss(_list_differing(kept_users, other_users), _list_differing(kept_roles, other_roles))


def _list_differing(kept: Mapping[str, object], other: Mapping[str, object]) -> tuple[str, ...]:
    return tuple(name for name in sorted({*kept, *other}) if kept.get(name) != other.get(name))


def _may_be_later(other: Keyless, kept: Keyless, *, may_have_parted: bool) -> bool:
    if kept.revision > other.revision + other.later_writes or kept.auth.revision > other.auth.revision:
        return False
    if kept.member_ids.isdisjoint(other.member_ids):  # A restore lies between them, and begins the indexes again.
        return False
    return may_have_parted or other.index > kept.index
