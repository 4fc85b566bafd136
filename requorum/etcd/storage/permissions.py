"""A model of etcd's permission checks, used for predictions.

etcd checks permissions when it applies an entry, so the WAL also contains the writes that it refused.
Source: etcd's etcdserver/apply_auth.go and auth/store.go.
"""

from collections.abc import Iterable, Iterator
from dataclasses import dataclass, replace

from requorum.etcd.storage.auth_store import READ, ROOT, WRITE, AuthStore, User, name_in, read_permission
from requorum.etcd.storage.mvcc import Keyspace, as_replayed
from requorum.etcd.storage.protobuf import parse
from requorum.etcd.storage.requests import (
    Auth,
    Delete,
    Operation,
    Put,
    Range,
    Request,
    Revoke,
    Sender,
    Txn,
    read_request,
    read_sender,
)
from requorum.etcd.storage.wal.log import Entry, entries_above
from requorum.etcd.versions import Capabilities


@dataclass
class Gate:
    """Applies requests to a keyspace, except for those that etcd refuses."""

    store: Keyspace
    auth: AuthStore | None
    """None while authentication is disabled."""
    etcd: Capabilities
    dormant: AuthStore | None = None
    """The users and roles while authentication is disabled. Without them, `auth enable` cannot be predicted."""

    def replay(self, entries: Iterable[Entry], applied: int) -> Iterator[Entry]:
        """Apply the entries above an index, and yield each once it has taken effect. Raises DataError."""
        for entry in entries_above(applied, entries):
            if not entry.type:
                self.apply(read_request(entry.data), read_sender(entry.data) if self.auth else Sender())
            yield entry

    def apply(self, request: Request, sender: Sender) -> None:
        """Apply one request if its sender is permitted to. Raises DataError if its effect cannot be predicted."""
        if self.auth is None and self.dormant and isinstance(request, Auth):
            self.dormant = _changed(self.dormant, request, protected=None)
            if request.enables and self.dormant.is_root(ROOT):
                self.auth = self.dormant
        elif self.auth is None:
            self.store.apply(request, self.etcd)
        elif isinstance(request, Auth):
            if not self.auth.is_root(sender.user):
                return
            if request.what == "auth disable":
                self.dormant = self.dormant and replace(self.auth, revision=self.auth.revision + 1)
                self.auth = None
            else:
                self.auth = _changed(self.auth, request, protected=ROOT)
        elif _Check(self.store, self.auth, self.etcd, sender).is_permitted(request):
            self.store.apply(request, self.etcd)


@dataclass(frozen=True)
class _Check:
    store: Keyspace
    auth: AuthStore
    etcd: Capabilities
    sender: Sender

    def is_permitted(self, request: Request | Range) -> bool:
        if isinstance(request, Put):
            may_read = not request.returns_old or self._may(READ, request.key)
            return self._may(WRITE, request.key) and may_read and self._may_use_lease(request.lease)
        if isinstance(request, Delete):
            may_read = not request.returns_old or self._may(READ, request.key, request.end)
            return self._may(WRITE, request.key, request.end) and may_read
        if isinstance(request, Revoke):
            return self._may_use_lease(request.lease)
        if isinstance(request, Range):
            return self._may(READ, request.key, request.end)
        if isinstance(request, Txn):
            return self._may_run(as_replayed(request, self.etcd))
        return True

    def _may_run(self, txn: Txn) -> bool:
        """Check both branches, whichever of them runs."""
        may_compare = all(self._may(READ, compare.key, compare.end) for compare in txn.compares)
        return may_compare and all(map(self._may_include, (*txn.success, *txn.failure)))

    def _may_include(self, operation: Operation) -> bool:
        if isinstance(operation, Txn):
            return not self.etcd.checks_nested_txn or self._may_run(operation)
        if isinstance(operation, Put) and not self.etcd.checks_txn_put_options:
            return self._may(WRITE, operation.key)
        return self.is_permitted(operation)

    def _may_use_lease(self, lease: int) -> bool:
        if not lease or not self.etcd.checks_lease_keys:
            return True
        # An expired lease is revoked as root. There can be many, so do not search the keys for each.
        if self.auth.is_root(self.sender.user) and self.sender.auth_revision >= self.auth.revision:
            return True
        return all(self._may(WRITE, name) for name in self.store.keys_of(lease))

    def _may(self, kind: int, key: bytes, end: bytes = b"") -> bool:
        is_current = self.sender.auth_revision >= max(1, self.auth.revision)
        return is_current and self.auth.is_permitted(self.sender.user, kind, key, end)


def _changed(auth: AuthStore, request: Auth, *, protected: str | None) -> AuthStore:
    """Return the users and roles after root's request. One that fails or only reads does not raise the revision.

    `protected` is the name of the user and of the role that cannot be removed.
    """
    what, fields, users, roles = request.what, parse(request.body), dict(auth.users), dict(auth.roles)
    name, role = name_in(fields, 1), name_in(fields, 2)
    user = users.get(name)
    if what == "user add" and name and user is None:
        users[name] = User()
    elif what == "user delete" and user and name != protected:
        del users[name]
    elif what == "user password" and user:
        users[name] = User(user.roles)
    elif what == "user grant role" and user and role not in user.roles and (role in roles or role == ROOT):
        users[name] = User(user.roles | {role})
    elif what == "user revoke role" and user and role in user.roles and (name, role) != (protected, protected):
        users[name] = User(user.roles - {role})
    elif what == "role add" and name and name not in roles:
        roles[name] = ()
    elif what == "role delete" and name in roles and name != protected:
        del roles[name]
        users = {user_name: User(account.roles - {name}) for user_name, account in users.items()}
    elif what == "role grant permission" and name in roles:
        new = read_permission(fields.bytes(2))
        roles[name] = (*(grant for grant in roles[name] if (grant.key, grant.end) != (new.key, new.end)), new)
    elif what == "role revoke permission" and name in roles:
        roles[name] = tuple(
            grant for grant in roles[name] if (grant.key, grant.end) != (fields.bytes(2), fields.bytes(3))
        )
        if roles[name] == auth.roles[name]:
            return auth
    else:
        return auth
    return AuthStore(auth.revision + 1, users, roles)
