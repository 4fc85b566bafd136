"""Show that a member has the same data as a database file, without transferring either.

The member hashes its own store. The file's hash was saved when it was copied, or else a sandbox etcd computes it on the
file's host. This can only confirm. After any other result, the caller fetches the file and compares the keys.
"""

from __future__ import annotations

import json
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from dataclasses import dataclass

from requorum import progress
from requorum.changes.backup import saved_hash
from requorum.changes.snapshot_trial import checksum_query, hash_script, hashkv_query
from requorum.engine.comparisons.member_hash import hash_keys, hash_store, page_bounds, require_revision
from requorum.engine.snapshots.store import with_bump_record
from requorum.engine.survey.surveyor import UnexpectedOutputError
from requorum.etcd.storage.backend import Db
from requorum.facts.api import Hash, parse_hash
from requorum.facts.host import HostFacts
from requorum.facts.key_pages import encode_bounds
from requorum.remote import Remote, RemoteError, harmless
from requorum.remote.watch import watch_read

SMALL_BYTES = 2 << 20
"""A database up to this size is fetched sooner than a sandbox starts."""


@dataclass(frozen=True)
class DatabaseFile:
    """A database on a host, which etcd is not writing to."""

    remote: Remote
    facts: HostFacts
    path: str
    db: Db
    scratch: str
    """The sandbox directory."""

    def saved_hash(self) -> Hash | None:
        """Return the hash that etcd reported while this file was copied from under it, if any. Raises RemoteError."""
        said = self.remote.run(harmless(saved_hash(self.path)), seconds=30).stdout
        with suppress(ValueError, LookupError, TypeError):
            if json.loads(said)[0]["HashKV"]["header"]["revision"] == self.db.revision:
                return parse_hash(said)
        return None

    def ask(self, query: str, stdin: bytes = b"") -> str:
        """Return the answer of a sandbox etcd on a copy of the file; empty if it fails. Raises RemoteError."""
        script = hash_script(self.facts, self.path, self.db, self.scratch, query)
        watched = harmless(watch_read("Hash the copy", 0, script))
        result = self.remote.run(
            watched, seconds=progress.seconds_for(self.db.size, base=120), stdin=stdin, change=True
        )
        return result.stdout if result.exit == 0 else ""


def has_same_hash(remote: Remote, facts: HostFacts, file: DatabaseFile, bumped_to: int = 0) -> bool:
    """Return whether hashes show that a member has the file's keys, values and leases at the file's revision.

    `bumped_to` is the member's revision that corresponds to the file's, if the member's data is that file with a bump.
    """
    if file.db.size <= SMALL_BYTES:
        return False
    revision = bumped_to or file.db.revision
    try:
        require_revision(remote, revision)
        found = _compare_hashkv(remote, facts, file, bumped_to)
        return _compare_checksums(remote, facts, file, revision) if found is None else found
    except (RemoteError, ValueError):
        return False


def _compare_hashkv(remote: Remote, facts: HostFacts, file: DatabaseFile, bumped_to: int) -> bool | None:
    """Compare by etcd's own hash, which depends on the last compaction. Return None if it does not apply."""
    db = file.db
    if not (facts.supports_hash and file.facts.supports_hash):
        return None
    try:
        served = hash_store(remote, facts, bumped_to or db.revision, or_current=False)
    except UnexpectedOutputError:
        return None
    if served.compact_revision < db.compact_revision:
        return None
    earlier = None if bumped_to else file.saved_hash()
    if earlier and (earlier.value, earlier.compact_revision) == (served.value, served.compact_revision):
        return True
    saved = parse_hash(file.ask(hashkv_query(db, db.revision if bumped_to else served.compact_revision)))
    # Only `snapshot restore` adds a record for its bump.
    if served.value == saved.value or (bumped_to and served.value == with_bump_record(saved.value, bumped_to)):
        return True
    return None if bumped_to else False  # A bump replaces the record of an earlier one.


def _compare_checksums(remote: Remote, facts: HostFacts, file: DatabaseFile, revision: int) -> bool:
    bounds = page_bounds(remote, facts)
    with ThreadPoolExecutor(max_workers=1) as pool:
        served = pool.submit(hash_keys, remote, facts, revision, bounds)
        saved = file.ask(checksum_query(file.db), encode_bounds(bounds))
        return saved.split()[:1] == [str(served.result().value)]
