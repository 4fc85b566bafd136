"""The model of etcd's permission checks. tests/real_etcd/test_permissions.py compares it with real etcd."""

import bcrypt
import pytest

from requorum.etcd.storage.auth_store import READ, READ_WRITE, WRITE, AuthStore, Permission, User
from requorum.etcd.storage.mvcc import Key, Keyspace
from requorum.etcd.storage.permissions import Gate
from requorum.etcd.storage.requests import Auth, Delete, Put, Range, Request, Revoke, Sender, Txn
from requorum.etcd.versions import capabilities

GRANTS = (Permission(READ_WRITE, b"a", b"b"), Permission(WRITE, b"b", b"c"), Permission(READ, b"x", b"\0"))
STORE = AuthStore(5, {"root": User(frozenset({"root"})), "app": User(frozenset({"app"}))}, {"app": GRANTS})
ROOT, APP = Sender("root", 5), Sender("app", 5)


def put(key: bytes, lease: int = 0) -> Put:
    return Put(key, b"", lease, False, False)


def writes(*requests: tuple[Request, Sender], version: str = "3.5.16") -> int:
    gate = Gate(Keyspace(2, 0, {b"z": Key(2, 2, 1, 7)}, leases={7}), STORE, capabilities(version))
    for request, sender in requests:
        gate.apply(request, sender)
    return gate.store.revision - 2


@pytest.mark.parametrize(
    ("kind", "key", "end", "expected"),
    [
        (WRITE, b"a1", b"c", True),
        (READ, b"a1", b"c", False),
        (WRITE, b"c", b"", False),
        (WRITE, b"a", b"\0", False),
        (READ, b"y", b"\0", True),
        (READ, b"a", b"y", False),
    ],
)
def test_a_range_must_be_covered_without_gaps(kind: int, key: bytes, end: bytes, expected: bool) -> None:
    assert STORE.is_permitted("app", kind, key, end) is expected


def test_refused_writes_have_no_effect() -> None:
    assert writes((put(b"a"), APP), (put(b"q"), ROOT)) == 2
    assert (
        writes((put(b"q"), APP), (put(b"a"), Sender()), (put(b"a"), Sender("root", 4)), (Delete(b"z", b""), APP)) == 0
    )
    assert writes((Txn((), (put(b"a"),), (put(b"q"),)), APP)) == 0


def test_a_change_of_roles_outdates_earlier_logins_only_if_it_succeeds() -> None:
    new, existing = Auth("role add", False, b"\n\x03new"), Auth("role add", False, b"\n\x03app")
    assert writes((new, ROOT), (put(b"a"), APP)) == 0
    assert writes((new, ROOT), (put(b"a"), Sender("app", 6))) == 1
    assert writes((new, APP), (existing, ROOT), (put(b"a"), APP)) == 1


@pytest.mark.parametrize(
    ("request_", "permits", "refuses"),
    [
        (Revoke(7), "3.2.32", "3.3.0"),
        (Txn((), (Txn((), (put(b"q"),), ()),), ()), "3.5.27", "3.5.28"),
        (Txn((), (put(b"a", lease=7),), ()), "3.4.43", "3.4.44"),
        (Txn((), (Range(0, b"q"), put(b"a")), ()), "3.6.14", "3.7.0"),
    ],
)
def test_checks_that_later_versions_added(request_: Request, permits: str, refuses: str) -> None:
    assert (writes((request_, APP), version=permits), writes((request_, APP), version=refuses)) == (1, 0)


def test_passwords() -> None:
    user = User(password_hash=bcrypt.hashpw(b"p" * 72, bcrypt.gensalt(4)))
    assert (user.has_password(b"p" * 80), user.has_password(b"p"), User().has_password(b"p")) == (True, False, False)
    assert "$2" not in repr(user)
