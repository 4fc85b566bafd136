"""The leases, alarms, users and roles of a rescue, which also decide whether etcd refused a write."""

import base64
import hashlib
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass
from enum import Enum, auto
from typing import Literal

import bcrypt

from requorum.etcd.storage.auth_store import ROOT, AuthStore, User, read_auth_store
from requorum.etcd.storage.backend import ALARMS
from requorum.etcd.storage.mvcc import CORRUPT, MAX_LEASE_SECONDS, Keyspace
from requorum.etcd.storage.permissions import Gate
from requorum.etcd.storage.protobuf import Message, encode, encode_field, parse
from requorum.etcd.storage.requests import Auth, Grant, Request, Sender, SetAlarm, read_sender
from requorum.etcd.storage.wal.log import Entry
from requorum.etcd.versions import Capabilities
from requorum.offline.salvage.rescue.anchors import Outline, puts_of
from requorum.offline.salvage.rescue.tree import Tree

AUTH_BUCKETS = frozenset({b"auth", b"authUsers", b"authRoles"})


class Admission(Enum):
    """Whether the alarms and the permissions let etcd apply a request. The WAL also has the requests that it refused."""

    ACCEPTED = auto()
    REFUSED = auto()
    UNKNOWN = auto()


class LeaseStatus(Enum):
    EXISTS = auto()
    ABSENT = auto()
    UNKNOWN = auto()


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
        newest = sorted(trees, key=lambda tree: (not tree.database.is_backup, tree.root.applied), reverse=True)
        self.tree = next((tree for tree in newest if tree.root.page), newest[0])
        """The newest database that has a readable root. A member's own is preferred to a backup."""
        root = self.tree.root
        self.applied = root.applied
        """The index of the last entry that the buckets included before the replay."""
        self.damaged = set(root.damaged)
        self.buckets = {name: dict(items) for name, items in root.buckets.items()}
        for name in root.damaged:
            self._complete(name, newest)
        if outlines and outlines[0].stretch.needs_no_base and outlines[0].stretch.last >= self.applied:
            # The WAL has every change that the root has, so it can rebuild these buckets even if they are damaged.
            replayed = {*AUTH_BUCKETS, b"lease", b"alarm"}
            self.buckets |= {name: {} for name in replayed}
            self.damaged -= replayed
            self.applied = 0

        revision = int.from_bytes(self.buckets[b"auth"].get(b"authRevision", b"")[:8], "big") or 1
        users = read_auth_store(revision, self.buckets[b"authUsers"].values(), self.buckets[b"authRoles"].values())
        is_on = self.buckets[b"auth"].get(b"authEnabled") == b"\1"
        self._probe = _Probe(0, 0, {})
        self._gate = Gate(self._probe, users if is_on else None, etcd, users)
        self._is_seen_off = False
        """etcd has accepted a write without a user, and authentication cannot have been enabled since."""
        self._alarms = {(alarm.number(1), alarm.number(2)) for alarm in map(parse, self.buckets[b"alarm"])}
        """The member and the kind of each alarm that is raised."""

        self._leases: dict[int, LeaseStatus] = {}
        """The leases that the entries so far have granted or revoked."""
        self._stored_leases = dict(self.buckets[b"lease"])
        self._granted: set[int] = set()
        """The leases that any entry grants."""
        rules: dict[int, Auth | SetAlarm] = {}
        for outline in outlines:
            self._granted |= outline.granted
            rules.update((index, rule) for index, rule in outline.rules if index <= self.applied)

        # The root has only the outcome of these entries, so the rules for the writes before them are unknown.
        self._alarms_since = max((index for index, rule in rules.items() if isinstance(rule, SetAlarm)), default=0)
        self._auth_since = 0
        auth_changes = {index: rule for index, rule in rules.items() if isinstance(rule, Auth)}
        was_switched = any(change.what.startswith("auth ") for change in auth_changes.values())
        if is_on or was_switched:  # Users and roles do not matter if authentication was off all the time.
            self._auth_since = max(auth_changes, default=0)

    def _complete(self, name: bytes, trees: Sequence[Tree]) -> None:
        """Fill a damaged bucket from other roots and from free pages."""
        roots = [tree.root for tree in trees]
        for tree in trees:
            roots += tree.roots
        whole = next((root for root in roots if name not in root.damaged), None)
        if whole and whole.applied == self.applied:
            # That root includes the same entries, so its bucket is an exact copy.
            self.buckets[name] = dict(whole.buckets[name])
            self.damaged.remove(name)
            return
        # Any other copy may be outdated. It only adds items, and the bucket still counts as damaged.
        if whole:
            self.buckets[name] = whole.buckets[name] | self.buckets[name]
        for tree in trees:
            self.buckets[name] = tree.loose_items.get(name, {}) | self.buckets[name]

    @property
    def alarms(self) -> frozenset[str]:
        return frozenset(ALARMS[kind] for _, kind in self._alarms if kind in ALARMS)

    @property
    def _users(self) -> AuthStore:
        return self._gate.auth or self._gate.dormant or AuthStore(1, {}, {})

    def change_rules(self, entry: Entry, request: Auth | SetAlarm) -> None:
        """Apply a request about authentication or alarms."""
        if isinstance(request, Auth) and request.enables:
            self._is_seen_off = False
        if entry.index <= self.applied:
            return  # The buckets include it already, and repeating it could undo a later change.
        if isinstance(request, Auth):
            self._change_auth(entry, request)
        elif request.raised:
            self._alarms.add((request.member_id, request.kind))
        else:
            self._alarms.discard((request.member_id, request.kind))

    def admit(self, entry: Entry, request: Request, find_keys: Callable[[int], list[bytes]]) -> Admission:
        """Return whether etcd accepted a request, and apply it if it grants a lease. `find_keys` lists a lease's keys."""
        if self._alarms and entry.index > self._alarms_since and self._is_refused_by_alarm(request):
            return Admission.REFUSED
        # A grant needs no permission, but etcd rejects the ID 0 and a TTL that is too long.
        if isinstance(request, Grant) and request.lease and request.seconds <= MAX_LEASE_SECONDS:
            self.grant(request.lease, request.seconds)
        if entry.index < max(self._alarms_since, self._auth_since):
            return Admission.UNKNOWN  # The rules have changed since this entry, and only the later ones are known.
        may_be_on = self._gate.auth is not None or b"auth" in self.damaged
        if may_be_on and self.damaged & AUTH_BUCKETS:
            # The permissions may be incomplete. Checking them could drop a write that etcd accepted.
            if self._is_seen_off or read_sender(entry.data).user == ROOT:
                return Admission.ACCEPTED
            return Admission.UNKNOWN
        self._probe.has_passed = False
        self._probe.find_keys = find_keys
        self._gate.apply(request, read_sender(entry.data) if self._gate.auth else Sender())
        return Admission.ACCEPTED if self._probe.has_passed else Admission.REFUSED

    def _is_refused_by_alarm(self, request: Request) -> bool:
        """Return whether the raised alarms refuse a request. NOSPACE still allows deletions, and CORRUPT does not."""
        needs_space = isinstance(request, Grant) or any(puts_of(request))
        return needs_space or any(kind == CORRUPT for _, kind in self._alarms)

    def note_accepted(self, entry: Entry) -> None:
        """Note that a put has a record. If it had no user, authentication was off."""
        self._is_seen_off = self._is_seen_off or not read_sender(entry.data).user

    def look_up_lease(self, lease: int, index: int) -> LeaseStatus:
        """Return whether a lease exists at the entry with this index."""
        if lease in self._leases:
            return self._leases[lease]
        is_before_root = index <= self.applied
        if _lease_name(lease) in self.buckets[b"lease"]:
            if is_before_root and lease in self._granted:
                # The root may have it only from a later entry, or a client may have used the same ID twice.
                return LeaseStatus.UNKNOWN
            return LeaseStatus.EXISTS
        if is_before_root:
            return LeaseStatus.UNKNOWN  # It may have ended between this entry and the root.
        if b"lease" in self.damaged:
            return LeaseStatus.UNKNOWN  # It may be on a lost page, or in a lost entry.
        if self.applied and self.tree.is_stale:
            return LeaseStatus.UNKNOWN  # The bucket was read from pages that may be older than the lease.
        return LeaseStatus.ABSENT

    def has_lease(self, lease: int) -> bool:
        """Return whether a lease is known to exist now."""
        return self.look_up_lease(lease, self.applied + 1) is LeaseStatus.EXISTS

    def is_revoked(self, lease: int, revision: int) -> bool:
        """Return whether a lease that existed at a revision is known to have ended."""
        if revision > self.tree.root.compacted:
            return False  # The root may be older than that revision, and lack the lease for that reason.
        return self.look_up_lease(lease, self.applied + 1) is LeaseStatus.ABSENT

    def grant(self, lease: int, seconds: int) -> None:
        """Add a lease, unless it exists."""
        self._leases[lease] = LeaseStatus.EXISTS
        self.buckets[b"lease"].setdefault(_lease_name(lease), encode(lease % (1 << 64), max(1, seconds)))

    def revoke(self, lease: int) -> None:
        self._leases[lease] = LeaseStatus.ABSENT
        self.buckets[b"lease"].pop(_lease_name(lease), None)

    def skip_entries(self, last: int) -> None:
        """Note that the entries after the last applied one, up to this index, are not in the WAL."""
        self._is_seen_off = False  # One of them may have enabled authentication.
        if last > self.applied:
            self.damaged.add(b"lease")  # The root lacks their grants and revocations too.
        elif b"lease" not in self.damaged:
            # The root is newer than the entries so far. Their grants would bring back leases that have ended since.
            self.buckets[b"lease"] = dict(self._stored_leases)
            self._leases = {}

    def settle_auth(self, *, is_current: bool) -> Literal["on", "off", "unknown"]:
        """Store and return the authentication switch. `is_current` says that no change of it can have been missed."""
        # If the user root is lost, nobody could administer a cluster that has authentication enabled.
        is_on = self._gate.auth is not None and self._users.is_root(ROOT)
        self.buckets[b"auth"] |= {
            b"authEnabled": bytes([is_on]),
            b"authRevision": self._users.revision.to_bytes(8, "big"),
        }
        if self._gate.auth:
            return "on" if is_on else "unknown"
        if self._is_seen_off:
            return "off"
        if not is_current:
            return "unknown"  # The root may be from before authentication was enabled.
        if self.damaged & AUTH_BUCKETS:
            return "unknown"  # The switch may be lost, or the user root, without whom `auth enable` seems to fail.
        return "off"

    def _change_auth(self, entry: Entry, request: Auth) -> None:
        """Apply a request to the users and roles, and store those that it changes."""
        before = self._users
        self._gate.apply(request, read_sender(entry.data))
        after = self._users
        body = parse(request.body)
        if after.revision == before.revision:
            return  # The request was refused, or changed no user or role.
        users = self.buckets[b"authUsers"]
        roles = self.buckets[b"authRoles"]
        for name in before.users.keys() - after.users:
            del users[_encoded(name)]
        for name in before.roles.keys() - after.roles:
            del roles[_encoded(name)]
        for name, user in after.users.items():
            # The gate does not model passwords, so a user with a new one is another object that may be equal.
            if user is not before.users.get(name):
                self._store_user(_encoded(name), user, request.what, body, entry)
        for name, permissions in after.roles.items():
            if permissions == before.roles.get(name):
                continue
            fields = [encode(_encoded(name))]
            for permission in sorted(permissions, key=lambda permission: permission.key):
                fields.append(encode_field(2, encode(permission.kind, permission.key, permission.end)))
            roles[_encoded(name)] = b"".join(fields)

    def _store_user(self, name: bytes, user: User, what: str, body: Message, entry: Entry) -> None:
        """Store an authpb.User. It keeps its password and options, unless the request in `body` sets them."""
        users = self.buckets[b"authUsers"]
        old = parse(users.get(name, b""))
        secret = old.bytes(2)
        options = body.bytes(3) if what == "user add" else old.bytes(4)
        if what in ("user add", "user password"):
            has_no_password = parse(options).number(1)
            if not has_no_password:
                hashed = body.bytes(4 if what == "user add" else 3)
                secret = _hash_password(body.bytes(2), hashed, entry)
        granted = b"".join(encode_field(3, role) for role in sorted(map(_encoded, user.roles)))
        users[name] = encode(name, secret) + granted + encode_field(4, options)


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
