"""Hash a running member's data, and show that it equals a database file without transferring either.

The member hashes its own store. The file's hash was saved when it was copied, or else a sandbox etcd computes it on the
file's host. This can only confirm. After any other result, the caller fetches the file and compares the keys.
"""

import json
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from dataclasses import dataclass

from requorum.common import progress
from requorum.common.wording import LogAdvice
from requorum.etcd.api.client import PROBE
from requorum.etcd.api.responses import Hash, parse_hash
from requorum.etcd.storage.backend import Db
from requorum.etcd.versions import capabilities
from requorum.hosts.changes.backup import saved_hash
from requorum.hosts.changes.sandbox_restore import checksum_query, hash_script, hashkv_query
from requorum.hosts.diagnosis.preflight.capacity import database_bytes
from requorum.hosts.facts.bump import ForcedCopy
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.facts.shell import CTL
from requorum.hosts.facts.state import key_pages
from requorum.hosts.facts.state.api import checksum_command, hash_command
from requorum.hosts.facts.state.key_pages import encode_bounds
from requorum.hosts.survey.comparisons.revision_hash import hash_at
from requorum.hosts.survey.errors import unexpected_answer
from requorum.offline.backups.key_store import with_bump_record
from requorum.remote import Remote, RemoteError, UnexpectedOutputError, harmless
from requorum.remote.answers import parse_answer
from requorum.remote.result import Result
from requorum.remote.watch import watch_read

COMPACTED = "revision has been compacted"

SMALL_BYTES = 2 << 20
"""A database up to this size is fetched sooner than a sandbox starts."""


class CompactedError(UnexpectedOutputError):
    """Members could not be compared, because a compaction overtook every attempt."""


def needs_test_key(version: str, size: int) -> bool:
    """Return whether a bumped database is compared by hashes only if its first write creates a test key (see `hash_at`)."""
    etcd = capabilities(version)
    return size > SMALL_BYTES and etcd.has_hashkv and not etcd.hashes_compacted_revision


def page_bounds(remote: Remote, facts: HostFacts) -> list[bytes]:
    """Return the keys at which the pages of a member's data begin. Raises RemoteError."""
    size = database_bytes(facts)
    if 0 < size <= key_pages.SMALLEST_PAGE:
        return []
    script = watch_read("Sample the keys", size, key_pages.sample_command(f"{facts.conf.snap_dir}/db"))
    result = remote.run(script, seconds=60)  # not recorded: the output consists of keys
    advice = "Check that grep supports -P. Then rerun."
    return parse_answer(facts.name, result, key_pages.parse_bounds, "a sample of keys", advice)


def require_revision(remote: Remote, revision: int) -> None:
    """Raise UnexpectedOutputError if the member has compacted a revision, or has not reached it."""
    result = remote.run(harmless(f"{CTL}ctl get {PROBE} --keys-only --rev={revision}"), seconds=30)
    if result.exit != 0:
        raise unexpected_answer(remote, f"the keys at revision {revision}", result.stderr)


def read_revision(remote: Remote) -> int:
    """Return the revision of a linearizable read. Raises RemoteError."""
    result = remote.run(f"{CTL}ctl get --consistency=l {PROBE} -w json", seconds=90)
    try:
        return int(json.loads(result.stdout)["header"]["revision"])
    except ValueError, LookupError, TypeError:
        raise unexpected_answer(remote, "the member's revision", result.stderr) from None


def count_keys(remote: Remote, facts: HostFacts, revision: int = 0) -> tuple[int, int] | None:
    """Return the number of keys at a revision, or now, and the member's present revision; None if it does not answer.

    etcd takes the number from its index.
    """
    seconds = int(progress.seconds_for(database_bytes(facts), base=20))
    command = f"{CTL}PATIENCE={seconds}s ctl get '' --prefix --keys-only --limit=1 --rev={revision} -w json"
    try:  # not recorded: the output has a key
        answer = json.loads(remote.run(command, seconds=seconds + 10).stdout)
        return int(answer.get("count", 0)), int(answer.get("header", {}).get("revision", 0))
    except RemoteError, ValueError, AttributeError:
        return None


def hash_store(remote: Remote, facts: HostFacts, revision: int, *, size: int = 0, or_current: bool = True) -> Hash:
    """Return etcd's own hash up to a revision. Raises RemoteError.

    `size` is that of the database, for a member that has joined since `facts` were read. `or_current` is that of
    `hash_command`.
    """
    seconds = int(progress.seconds_for(size or database_bytes(facts), base=60))
    command = harmless(hash_command(revision, seconds=seconds, or_current=or_current))
    with progress.task("Hash the data", facts.name):
        return _parse(facts, remote.run(command, seconds=2 * seconds + 30))


def hash_keys(remote: Remote, facts: HostFacts, revision: int, bounds: Sequence[bytes], *, size: int = 0) -> Hash:
    """Return a checksum of the keys at a revision. It is comparable only for the same bounds. Raises RemoteError.

    `size` is that of `hash_store`.
    """
    in_json = (size or database_bytes(facts)) * 4 // 3
    command = harmless(watch_read("Hash the keys", in_json, checksum_command(revision)))
    return _parse(facts, remote.run(command, seconds=120, stdin=key_pages.encode_bounds(bounds)))


def _parse(facts: HostFacts, result: Result) -> Hash:
    try:
        if result.exit != 0:
            raise ValueError(result.stderr.strip() or f"exit {result.exit}")
        return parse_hash(result.stdout)
    except ValueError as error:
        advice = LogAdvice(f"Check etcd's service log on {facts.name}:\n{facts.advisor.log_command(facts)}")
        raise UnexpectedOutputError(facts.name, expected="a hash", found=str(error), advice=advice) from None


@dataclass(frozen=True)
class DatabaseFile:
    remote: Remote
    facts: HostFacts
    path: str
    db: Db
    scratch: str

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
        is_same = _compare_hashkv(remote, facts, file, bumped_to)
        return _compare_checksums(remote, facts, file, revision) if is_same is None else is_same
    except RemoteError, ValueError:
        return False


def has_hashes_of_copy(remote: Remote, facts: HostFacts, file: DatabaseFile, copy: ForcedCopy) -> bool:
    """Return whether hashes show that the forced copy had the file's keys, and that the member has the copy's."""
    if copy.saved == copy.base:
        return has_same_hash(remote, facts, file, copy.bumped)
    if copy.base_hash is None or copy.hash is None:
        return False
    try:
        served = hash_at(remote, copy.bumped, database_bytes(facts))
        if served is None or served.value != copy.hash.value:
            return False
        return bool(_is_hash_of(file, copy.base_hash, 0))
    except RemoteError, ValueError:
        return False


def _compare_hashkv(remote: Remote, facts: HostFacts, file: DatabaseFile, bumped_to: int) -> bool | None:
    """Compare by etcd's own hash, which depends on the last compaction. Return None if it does not apply."""
    db = file.db
    if not (facts.supports_hash and file.facts.supports_hash):
        return None
    served = hash_at(remote, bumped_to or db.revision, database_bytes(facts))
    return _is_hash_of(file, served, bumped_to) if served else None


def _is_hash_of(file: DatabaseFile, served: Hash, bumped_to: int) -> bool | None:
    db = file.db
    if served.compact_revision < db.compact_revision:
        return None
    earlier = file.saved_hash()
    if earlier and earlier.value == served.value:  # Both cover the same records, whatever has been compacted.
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
