"""Build the users, roles and leases of a database."""

from requorum.etcd.storage.auth_store import AuthStore, User
from requorum.etcd.storage.keyless import Keyless


def keyless(*, users="a", leases=(), index=99, members=(1, 2, 3), revision=50, is_enabled=True) -> Keyless:
    """Return the state after one user was added for each letter."""
    auth = AuthStore(len(users) + 1, dict.fromkeys(users, User()), {})
    return Keyless(auth, is_enabled, frozenset(leases), index, frozenset(members), revision)
