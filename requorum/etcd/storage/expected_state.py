"""Predict what the survivor will contain once its WAL is committed: its database plus the entries not yet applied."""

import base64
import gzip
import hashlib
import json
import zlib
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass, field
from functools import cached_property
from typing import Any

from requorum.etcd.storage.auth_store import AuthStore, read_auth_store
from requorum.etcd.storage.backend import Db, read_buckets, read_image, revision_of
from requorum.etcd.storage.bolt_reader import Image
from requorum.etcd.storage.errors import DataError, GapError
from requorum.etcd.storage.mvcc import NOSPACE, Key, Keyspace, compared_ranges
from requorum.etcd.storage.permissions import Gate
from requorum.etcd.storage.protobuf import decode_key_value
from requorum.etcd.storage.requests import key_text, read_request
from requorum.etcd.storage.v2_keys import first_differences
from requorum.etcd.storage.wal.log import Entry
from requorum.etcd.versions import NEWEST_REHEARSED, capabilities

ALARMS = {"NOSPACE": NOSPACE, "CORRUPT": 2}


@dataclass(frozen=True)
class Prediction:
    revision: int
    keys: Mapping[bytes, Key] = field(repr=False, compare=False)
    auth: AuthStore | None = field(default=None, compare=False)
    """The users and roles, if authentication is enabled at that revision. A user that an entry has changed has no password."""

    @cached_property
    def sha256(self) -> str:
        digest = hashlib.sha256()
        for name in sorted(self.keys):
            digest.update(repr((name, self.keys[name])).encode())
        return digest.hexdigest()

    def __repr__(self) -> str:
        return f"Prediction(revision={self.revision}, {len(self.keys)} keys, sha256={self.sha256})"

    def differences(self, revision: int, actual: Mapping[bytes, Key]) -> list[str]:
        """Return how a store at a revision differs from the prediction; empty if it matches.

        Leases may have expired since etcd started. Each expired lease adds one revision and removes its keys.
        """
        if revision < self.revision:
            return [f"the revision is {revision}, {self.revision} was predicted"]
        missing = self.keys.keys() - actual.keys()
        expired_leases = {self.keys[name].lease for name in missing} - {0}
        expired = {name for name, key in self.keys.items() if key.lease in expired_leases}
        if revision - self.revision != len(expired_leases):
            expired_leases, expired = set(), set()
        problems = [f"the key {key_text(n)} is missing" for n in sorted(missing - expired)]
        problems += [
            f"the key {key_text(n)} is unexpected" for n in sorted(actual.keys() - (self.keys.keys() - expired))
        ]
        problems += [
            f"the key {key_text(n)} has {actual[n]}, {self.keys[n]} was predicted"
            for n in sorted(self.keys.keys() & actual.keys())
            if actual[n] != self.keys[n]
        ]
        if not problems and revision - self.revision != len(expired_leases):
            problems.append(f"the revision is {revision}, {self.revision} was predicted")
        return first_differences(problems)


def predict(image: Image, entries: Iterable[Entry], commit: int, version: str = "") -> Prediction:
    """Return what the store contains once the WAL is applied up to the index `commit`.

    `image` is the database. `entries` are those not yet applied to it, in order; they are iterated twice. `version`
    is that of the etcd which will apply them, since permission checks differ. Raises DataError for damaged data, and for
    entries whose effect cannot be predicted.
    """
    db = read_image(image)
    applied = db.consistent_index or 0
    ranges = tuple(compared_ranges(read_request(e.data) for e in entries if applied < e.index <= commit and not e.type))
    store = read_keyspace(image, lambda key: any(key in key_range for key_range in ranges))
    return apply_entries(store, db, entries, commit, version, read_users_and_roles(image))


def apply_entries(
    store: Keyspace, db: Db, entries: Iterable[Entry], commit: int, version: str, dormant: AuthStore | None = None
) -> Prediction:
    """Apply the entries that `db` lacks to `store`, which has its keys. See `Gate.dormant`. Raises as `predict` does."""
    applied = db.consistent_index or 0
    gate = Gate(store, db.auth, capabilities(version or NEWEST_REHEARSED), dormant)
    last = applied
    try:
        for entry in gate.replay((entry for entry in entries if entry.index <= commit), applied):
            last = entry.index
    except GapError as error:
        raise DataError(f"{error}: older segments are needed") from None
    except DataError as error:
        raise DataError(f"WAL entry {last + 1}: {error}") from None
    if last < commit:
        raise DataError(f"expected the WAL to reach entry {commit}, found {last} as the last one")
    return Prediction(store.revision, store.keys, gate.auth)


def empty_keyspace(db: Db, wanted: Callable[[bytes], bool]) -> Keyspace:
    """Return a store with the revision and alarms of a database, but none of its keys or leases."""
    alarms = {(alarm.member_id, ALARMS[alarm.kind]) for alarm in db.alarms if alarm.kind in ALARMS}
    return Keyspace(db.revision, db.compact_revision, {}, alarms=alarms, wants_value=wanted)


def read_keyspace(image: Image, wanted: Callable[[bytes], bool]) -> Keyspace:
    """Load a complete database at its newest revision, with the values of the `wanted` keys. Raises DataError."""
    store = empty_keyspace(read_image(image), wanted)
    load_keys(image, store)
    return store


def load_keys(image: Image, store: Keyspace) -> None:
    """Fill an empty store with the keys and leases of a database. Raises DataError."""
    buckets = read_buckets(image)
    store.leases.update(int.from_bytes(item, "big", signed=True) for item, _ in buckets.get(b"lease", ()))
    earlier = 0
    for item, record in buckets.get(b"key", ()):
        main, tombstone = revision_of(item)
        if not earlier <= main <= store.revision:
            raise DataError(f"expected revisions in order up to {store.revision}, found {main} after {earlier}")
        earlier = main
        name, created, _, version, value, lease = decode_key_value(record)
        # `snapshot restore --bump-revision` leaves a record without a name, which clients do not see.
        store.load_record(main, name, Key(created, main, version, lease) if name and not tombstone else None, value)


def read_users_and_roles(image: Image | None) -> AuthStore:
    """Return the users and roles of a base, even if authentication is disabled. etcd begins at their revision 1."""
    if image is None:
        return AuthStore(1, {}, {})
    buckets = read_buckets(image)
    state, users, roles = (dict(buckets.get(name, ())) for name in (b"auth", b"authUsers", b"authRoles"))
    return read_auth_store(int.from_bytes(state.get(b"authRevision", b""), "big") or 1, users.values(), roles.values())


WITH_LEASES = "--keys-only --sort-by=VALUE"
"""The options of `etcdctl get` for everything about the keys except their values.

etcd 3.7 answers a plain `--keys-only` from its index, which has no leases. Sorting makes it load the whole range, whatever
the `--limit`.
"""

PACKED = "gzip -1 | base64 -w0"
"""A shell filter that compresses a key listing. Uncompressed, about 400,000 keys exceed the limit on command output."""


def unpacked(output: str) -> str:
    """Decompress the output of `PACKED`. Raises ValueError if it is malformed."""
    try:
        return gzip.decompress(base64.b64decode(output, validate=True)).decode()
    except (ValueError, OSError, EOFError, zlib.error) as error:
        raise ValueError(f"expected compressed keys in JSON, found {output[:200]!r} ({error})") from None


def key_in(item: Any) -> tuple[bytes, Key]:
    """Decode a key-value in etcdctl's JSON. That of a deletion has only its name and revision."""
    created, version, lease = (int(item.get(name, 0)) for name in ("create_revision", "version", "lease"))
    return base64.b64decode(item["key"]), Key(created, int(item["mod_revision"]), version, lease)


def parse_pages(output: str) -> tuple[int, dict[bytes, Key]]:
    """Return the revision and keys in the output of `sandbox.ALL_KEYS`. Raises ValueError."""
    keys: dict[bytes, Key] = {}
    try:
        first, *pages = output.splitlines()
        page: Any = {"more": True}
        for line in pages:
            answers = [answer for response in json.loads(line)["responses"] for answer in response["Response"].values()]
            keys.update(map(key_in, answers[0].get("kvs", ())))
            page = answers[-1]
        if page.get("more"):
            raise ValueError("the last page is missing")
        return int(json.loads(first)["header"]["revision"]), keys
    except (LookupError, TypeError, AttributeError, ValueError) as error:
        raise ValueError(f"expected pages of keys in JSON, found {output[:200]!r} ({error})") from None


def parse_keys(output: str) -> tuple[int, dict[bytes, Key]]:
    """Return the revision and keys in the output of `etcdctl get "" --prefix --keys-only -w json`. Raises ValueError."""
    try:
        answer = json.loads(output)
        return int(answer["header"]["revision"]), dict(map(key_in, answer.get("kvs", ())))
    except (KeyError, TypeError, AttributeError, ValueError) as error:
        raise ValueError(f"expected keys in JSON, found {output[:200]!r} ({error})") from None
