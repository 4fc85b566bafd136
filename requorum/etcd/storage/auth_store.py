"""etcd's users, roles and permissions, as stored in the buckets `auth`, `authUsers` and `authRoles`.

Source: etcd's authpb/auth.proto, auth/store.go and auth/range_perm_cache.go.
"""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field

import bcrypt

from requorum.etcd.storage.protobuf import Message, parse

ROOT = "root"
"""The name of the role that may do everything, and of the user that always has it."""
READ, WRITE, READ_WRITE = 0, 1, 2

_BCRYPT_BYTES = 72
"""bcrypt ignores the rest of a longer password."""


@dataclass(frozen=True, slots=True)
class User:
    """A user's roles and password hash. The hash must never be shown or recorded."""

    roles: frozenset[str] = frozenset()
    password_hash: bytes = field(default=b"", repr=False)

    def has_password(self, password: bytes) -> bool:
        """Return whether etcd would accept this password. A user that was added with `--no-password` has none."""
        try:
            return bcrypt.checkpw(bytes(password[:_BCRYPT_BYTES]), self.password_hash)
        except ValueError:
            return False


@dataclass(frozen=True, slots=True)
class Permission:
    """Access to one key, or to the range up to `end`. A single NUL as `end` means all keys from `key` on."""

    kind: int
    key: bytes
    end: bytes


@dataclass(frozen=True, slots=True)
class AuthStore:
    """The users and roles of a cluster that has authentication enabled."""

    revision: int
    """Raised by every change. etcd refuses a request that was authenticated at an older one."""
    users: Mapping[str, User] = field(repr=False, hash=False)
    roles: Mapping[str, tuple[Permission, ...]] = field(repr=False, hash=False)

    @property
    def grants(self) -> tuple[Mapping[str, object], Mapping[str, object]]:
        """Who may do what, for comparisons. It has no password hashes: before 3.5, each member salts them itself."""
        roles_of_user = {name: user.roles for name, user in self.users.items()}
        permissions_of_role = {name: frozenset(permissions) for name, permissions in self.roles.items()}
        return roles_of_user, permissions_of_role

    def is_root(self, user: str) -> bool:
        return user in self.users and ROOT in self.users[user].roles

    def is_permitted(self, user: str, kind: int, key: bytes, end: bytes = b"") -> bool:
        """Return whether a user may READ or WRITE a key, or every key of a range."""
        if self.is_root(user):
            return True
        roles = self.users[user].roles if user in self.users else ()
        granted = [grant for role in roles for grant in self.roles.get(role, ()) if grant.kind in (kind, READ_WRITE)]
        covered, last = key, _exclusive_end(key, end)
        for grant in sorted(granted, key=lambda grant: grant.key):  # adjacent permissions add up
            until = _exclusive_end(grant.key, grant.end)
            if grant.key > covered or (until is not None and until <= covered):
                continue
            if until is None or (last is not None and until >= last):
                return True
            covered = until
        return False


def _exclusive_end(key: bytes, end: bytes) -> bytes | None:
    """Return the first key after a range; None if it has no upper bound."""
    return None if end == b"\0" else end or key + b"\0"


def read_auth_store(revision: int, users: Iterable[bytes], roles: Iterable[bytes]) -> AuthStore:
    """Decode the values of the buckets `authUsers` and `authRoles`. Raises DataError."""
    return AuthStore(
        revision,
        {
            name_in(user, 1): User(frozenset(map(_name, user.repeated.get(3, ()))), user.bytes(2))
            for user in map(parse, users)
        },
        {name_in(role, 1): tuple(map(read_permission, role.repeated.get(2, ()))) for role in map(parse, roles)},
    )


def read_permission(data: bytes) -> Permission:
    """Decode an authpb.Permission. Raises DataError."""
    message = parse(data)
    return Permission(message.number(1), message.bytes(2), message.bytes(3))


def name_in(message: Message, tag: int) -> str:
    return _name(message.bytes(tag))


def _name(data: bytes) -> str:
    return data.decode(errors="surrogateescape")
