"""The leases, alarms, users and roles of a rescue, which also decide whether etcd refused a write."""

from __future__ import annotations

import base64
import hashlib
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass
from typing import Literal

import bcrypt

from requorum.etcd.storage.auth_store import ROOT, AuthStore, read_auth_store
from requorum.etcd.storage.backend import ALARMS
from requorum.etcd.storage.mvcc import CORRUPT, MAX_LEASE_SECONDS, Keyspace
from requorum.etcd.storage.permissions import Gate
from requorum.etcd.storage.protobuf import encode, encode_field, parse
from requorum.etcd.storage.requests import Auth, Grant, Request, Sender, SetAlarm, read_sender
from requorum.etcd.storage.wal.log import Entry
from requorum.etcd.versions import Capabilities
from requorum.offline.salvage.rescue.anchors import Outline, puts_of
from requorum.offline.salvage.rescue.tree import Tree

AUTH_BUCKETS = frozenset({b"auth", b"authUsers", b"authRoles"})


@dataclass
class _Probe(Keyspace):
    """Notes whether a `Gate` lets a request pass."""

    has_passed: bool = False
    find_keys: Callable[[int], list[bytes]] = lambda lease: []

    def apply(self, request: Request, etcd: Capabilities) -> None:
        self.has_passed = True

    def keys_of(self, lease: int) -> list[bytes]:
        return self.find_keys(lease)


class ClusterState:
    """The small buckets of the newest root, completed from other pages and brought up to date from the WAL."""

    def __init__(self, trees: Sequence[Tree], outlines: Sequence[Outline], etcd: Capabilities) -> None:
        newest = sorted(trees, key=lambda one: (not one.database.is_backup, one.root.applied), reverse=True)
        self.tree = next((one for one in newest if one.root.page), newest[0])
        root = self.tree.root
        self.applied, self.damaged = root.applied, set(root.damaged)
        self.buckets = {name: dict(items) for name, items in root.buckets.items()}
        for name in root.damaged:
            self._complete(name, newest)
        if outlines and outlines[0].stretch.needs_no_base and outlines[0].stretch.last >= self.applied:
            replayed = {*AUTH_BUCKETS, b"lease", b"alarm"}
            self.buckets |= {name: {} for name in replayed}
            self.applied, self.damaged = 0, self.damaged - replayed
        revision = int.from_bytes(self.buckets[b"auth"].get(b"authRevision", b"")[:8], "big") or 1
        users = read_auth_store(revision, self.buckets[b"authUsers"].values(), self.buckets[b"authRoles"].values())
        is_on = self.buckets[b"auth"].get(b"authEnabled") == b"\1"
        self._probe = _Probe(0, 0, {})
        self._gate = Gate(self._probe, users if is_on else None, etcd, users)
        self._alarms = {(one.number(1), one.number(2)) for one in map(parse, self.buckets[b"alarm"])}
        self._leases: dict[int, bool] = {}
        self._stored_leases = dict(self.buckets[b"lease"])
        self._granted = {lease for one in outlines for lease in one.granted}
        rules = [rule for one in outlines for rule in one.rules if rule[0] <= self.applied]
        switches = [(at, one.enables) for at, one in rules if isinstance(one, Auth) and one.what.startswith("auth ")]
        # The root has only the outcome of these entries, so the rules for the writes before them are unknown.
        self._alarms_since = max((at for at, one in rules if isinstance(one, SetAlarm)), default=0)
        self._auth_since = max((at for at, one in rules if isinstance(one, Auth) and (is_on or switches)), default=0)
        self._is_seen_off = False

    def _complete(self, name: bytes, trees: Sequence[Tree]) -> None:
        roots = [*(one.root for one in trees), *(root for one in trees for root in one.roots)]
        whole = next((one for one in roots if name not in one.damaged), None)
        if whole and whole.applied == self.applied:
            self.buckets[name] = dict(whole.buckets[name])
            self.damaged.remove(name)
            return
        for items in [whole.buckets[name] if whole else {}, *(one.loose_items.get(name, {}) for one in trees)]:
            self.buckets[name] = items | self.buckets[name]

    @property
    def alarms(self) -> frozenset[str]:
        return frozenset(ALARMS[kind] for _, kind in self._alarms if kind in ALARMS)

    @property
    def _users(self) -> AuthStore:
        return self._gate.auth or self._gate.dormant or AuthStore(1, {}, {})

    def admit(self, entry: Entry, request: Request, find_keys: Callable[[int], list[bytes]]) -> bool | None:
        """Apply a request that changes no key. Return whether etcd accepted any other; None if that is unknown."""
        if isinstance(request, Auth | SetAlarm):
            self._is_seen_off &= not (isinstance(request, Auth) and request.enables)
            if entry.index > self.applied and isinstance(request, Auth):
                self._change_auth(entry, request)
            elif entry.index > self.applied and isinstance(request, SetAlarm):
                (self._alarms.add if request.raised else self._alarms.discard)((request.member_id, request.kind))
            return False
        if self._alarms and entry.index > self._alarms_since:
            needs_space = isinstance(request, Grant) or any(puts_of(request))
            if needs_space or any(kind == CORRUPT for _, kind in self._alarms):
                return False
        if isinstance(request, Grant) and request.lease and request.seconds <= MAX_LEASE_SECONDS:
            self.grant(request.lease, request.seconds)
        if entry.index < max(self._alarms_since, self._auth_since):
            return None
        if self.damaged & AUTH_BUCKETS and (self._gate.auth or b"auth" in self.damaged):
            return self._is_seen_off or read_sender(entry.data).user == ROOT or None
        self._probe.has_passed, self._probe.find_keys = False, find_keys
        self._gate.apply(request, read_sender(entry.data) if self._gate.auth else Sender())
        return self._probe.has_passed

    def note_accepted(self, entry: Entry) -> None:
        """Note that a put has a record. If it had no user, authentication was off."""
        self._is_seen_off = self._is_seen_off or not read_sender(entry.data).user

    def has_lease(self, lease: int, index: int) -> bool | None:
        """Return whether a lease exists at an entry; None if that is unknown."""
        if lease in self._leases:
            return self._leases[lease]
        if _lease_name(lease) in self.buckets[b"lease"]:
            return index > self.applied or lease not in self._granted or None
        is_reliable = b"lease" not in self.damaged and not (self.applied and self.tree.is_stale)
        return False if index > self.applied and is_reliable else None

    def is_revoked(self, lease: int, revision: int) -> bool:
        """Return whether a lease that existed at a revision is known to have ended."""
        return revision <= self.tree.root.compacted and self.has_lease(lease, self.applied + 1) is False

    def grant(self, lease: int, seconds: int) -> None:
        """Add a lease, unless it exists."""
        self._leases[lease] = True
        self.buckets[b"lease"].setdefault(_lease_name(lease), encode(lease % (1 << 64), max(1, seconds)))

    def revoke(self, lease: int) -> None:
        self._leases[lease] = False
        self.buckets[b"lease"].pop(_lease_name(lease), None)

    def skip_entries(self, last: int) -> None:
        self._is_seen_off = False
        if last > self.applied:
            self.damaged.add(b"lease")
        elif b"lease" not in self.damaged:  # the root is newer than the entries so far
            self.buckets[b"lease"], self._leases = dict(self._stored_leases), {}

    def settle_auth(self, *, is_current: bool) -> Literal["on", "off", "unknown"]:
        """Store and return the authentication switch. `is_current` says that no change of it can have been missed."""
        is_on = self._gate.auth is not None and self._users.is_root(ROOT)
        self.buckets[b"auth"] |= {
            b"authEnabled": bytes([is_on]),
            b"authRevision": self._users.revision.to_bytes(8, "big"),
        }
        if self._gate.auth:
            return "on" if is_on else "unknown"
        return "off" if self._is_seen_off or (is_current and not self.damaged & AUTH_BUCKETS) else "unknown"

    def _change_auth(self, entry: Entry, request: Auth) -> None:
        before = self._users
        self._gate.apply(request, read_sender(entry.data))
        after, body = self._users, parse(request.body)
        if after.revision == before.revision:
            return
        users, roles = self.buckets[b"authUsers"], self.buckets[b"authRoles"]
        for items, gone in ((users, before.users.keys() - after.users), (roles, before.roles.keys() - after.roles)):
            for name in gone:
                del items[_encoded(name)]
        for name, user in after.users.items():
            if user is before.users.get(name):
                continue
            old = parse(users.get(_encoded(name), b""))
            options, secret = body.bytes(3) if request.what == "user add" else old.bytes(4), old.bytes(2)
            if request.what in ("user add", "user password") and not parse(options).number(1):
                secret = _hash_password(body.bytes(2), body.bytes(4 if request.what == "user add" else 3), entry)
            granted = b"".join(encode_field(3, one) for one in sorted(map(_encoded, user.roles)))
            users[_encoded(name)] = encode(_encoded(name), secret) + granted + encode_field(4, options)
        for name, permissions in after.roles.items():
            if permissions != before.roles.get(name):
                listed = (encode(one.kind, one.key, one.end) for one in sorted(permissions, key=lambda one: one.key))
                roles[_encoded(name)] = encode(_encoded(name)) + b"".join(encode_field(2, one) for one in listed)


def _hash_password(plain: bytes, hashed: bytes, entry: Entry) -> bytes:
    """Return the hash that etcd stores. Before 3.5, the entry has only the password itself."""
    if hashed:
        with suppress(ValueError):
            return base64.b64decode(hashed)
        return b""
    # The salt comes from the request's ID, so that the same files always give the same result.
    request = parse(parse(entry.data).bytes(100)).number(1)
    salt = hashlib.sha256(b"%d %d" % (request, entry.index)).hexdigest()[:21]
    return bcrypt.hashpw(plain[:72], f"$2a$10${salt}.".encode())


def _encoded(name: str) -> bytes:
    return name.encode(errors="surrogateescape")


def _lease_name(lease: int) -> bytes:
    return lease.to_bytes(8, "big", signed=True)
