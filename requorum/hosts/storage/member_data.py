"""Read a member's WAL and database from the control node. Neither has to fit in memory."""

import os
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, replace
from functools import cached_property
from pathlib import Path
from typing import BinaryIO

from requorum.common.shell import call, sh
from requorum.etcd.storage import raft_snapshot
from requorum.etcd.storage.backend import Db, read_db
from requorum.etcd.storage.data_dir import Crash, DataDir, inspect_data, may_have_missed_user_keys, unreadable
from requorum.etcd.storage.errors import DataError
from requorum.etcd.storage.expected_state import Prediction, predict
from requorum.etcd.storage.key_digests import KeyDigests, read_digests
from requorum.etcd.storage.replayed import ExpectedState, pending_writes, read_leases
from requorum.etcd.storage.startup import Startup, is_self_contained
from requorum.etcd.storage.wal.log import Entry, Log, LogEnd
from requorum.etcd.versions import capabilities
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.facts.shell import CTL
from requorum.hosts.facts.state.wal_files import SHA256
from requorum.hosts.storage import wal_cache
from requorum.offline.backups.key_store import SnapshotStore
from requorum.offline.backups.snapshot_file import FileImage
from requorum.remote import LocalDiskFullError, Remote, RemoteError, harmless, temp_directory, transfer
from requorum.remote.answers import parse_answer
from requorum.remote.client import BULK_BYTES
from requorum.remote.probes.database import read_database
from requorum.remote.watch import with_watch

SEGMENTS = 2
"""How many of the newest WAL segments are fetched first. The very newest may not contain an entry yet."""
LIMIT = 1 << 30
"""No older segments are fetched once this many bytes have arrived."""
_SMALL_ENTRY = 300
"""The bytes that a short write takes in the WAL."""


def read_data(remote: Remote, wal: str, snap: str, db: Db | DataError, version: str = "") -> DataDir:
    """Return a member's data: the database that was already read, and the part of the WAL that it has not applied.

    `wal` is the WAL directory. `snap` is the directory of the database and the Raft snapshots.
    `version` is that of the etcd which would start on this data, if it is known.
    Raises RemoteError if the WAL cannot be fetched.
    """
    newest = SEGMENTS
    applied = (db.consistent_index or 0) if isinstance(db, Db) else 0
    written = _estimate_written(db) if isinstance(db, Db) else 0
    while True:
        with wal_cache.segments(remote, wal, newest, written, applied=applied) as (segments, scan):
            data = inspect_data(segments, db, scan)
            if may_have_missed_user_keys(segments, data):
                applied = 0
                continue
            is_exhausted = len(segments) < newest or sum(len(content) for _, content in segments) >= LIMIT
        files = _MemberFiles(remote, wal, snap, version)
        if (log := data.log) is None:
            return data
        if data.db is not None and not data.has_bootstrap_entries:
            data = replace(data, raft=raft_snapshot.newest(files.listing, data.last_committed))
        if is_exhausted or not (log.needs_more or data.unread_entries or data.lacks_changes):
            startup = None if data.error else files.predict_startup(log, data.consistent_index or 0)
            if startup and (obstacle := startup.find_obstacle()):
                return _with_obstacle(data, startup, obstacle) if files.is_still_at(startup.applied) else data
            if is_exhausted or not (startup and startup.falls_back_to_unread):
                return data
        newest *= 2


def _estimate_written(db: Db) -> int:
    return max(db.size, (db.consistent_index or 0) * _SMALL_ENTRY)


def read_settled(read: Callable[[], DataDir], *, is_in_use: bool = True) -> DataDir:
    """Read a data directory. Failures are reported in `error`, except that LocalDiskFullError is raised.

    One that etcd may be using is read again after an error, because a file looks damaged in the middle of a write.
    """
    try:
        data_dir = read()
        for _ in range(5 if data_dir.busy else 1):
            data_dir = read() if data_dir.error and is_in_use else data_dir
        return data_dir
    except LocalDiskFullError:
        raise
    except RemoteError as error:
        return replace(unreadable(str(error), unread=True), may_be_disk_fault=error.may_be_disk_fault)


@dataclass(frozen=True)
class _MemberFiles:
    """The files next to a member's database and WAL. They are read on demand, which may raise RemoteError."""

    remote: Remote
    wal: str
    snap: str
    version: str

    @cached_property
    def listing(self) -> str:
        """The output of `raft_snapshot.command`. An incomplete one would make intact data look damaged."""
        result = self.remote.run(raft_snapshot.command(self.snap, self.wal), seconds=60, clients_data=True)
        if result.exit != 0:
            expected, advice = f"a list of {self.snap} and {self.wal}", "Rerun."
            raise RemoteError(self.remote.name, expected=expected, found=result.stderr.strip(), advice=advice)
        return result.stdout

    def predict_startup(self, log: Log, applied: int) -> Startup | None:
        """Return how etcd would start; None if it starts whatever these files are."""
        etcd = capabilities(self.version)
        if is_self_contained(log, applied, etcd):
            return None
        return Startup(log, applied, etcd, self.listing.splitlines(), self._is_readable)

    def is_still_at(self, applied: int) -> bool:
        """Return whether the database has not advanced. Otherwise a running etcd has changed the files during the read."""
        try:
            return (read_database(self.remote, self.snap, read_db()).consistent_index or 0) == applied
        except DataError:
            return False

    def _is_readable(self, name: str) -> bool:
        if (content := raft_snapshot.whole_file(self.listing, name)) is not None:
            return raft_snapshot.has_valid_checksum(len(content), content)
        try:
            if name.endswith(".db"):
                read_database(self.remote, self.snap, read_db(), name)
                return True
        except DataError:
            return False
        path = f"{self.snap}/{name}"
        try:
            with _open_fetched(self.remote, path) as file:
                size, blocks = os.fstat(file.fileno()).st_size, iter(lambda: file.read(1 << 20), b"")
                return raft_snapshot.has_valid_checksum(size, next(blocks, b""), blocks)
        except DataError as error:  # the transfer has failed, which says nothing about the file
            raise RemoteError(self.remote.name, expected=path, found=str(error), advice="Rerun.") from None


def _with_obstacle(data: DataDir, startup: Startup, obstacle: str) -> DataDir:
    """Mark data on which etcd cannot start. It can still be compared with other data, unless its database is too old."""
    newest = max(startup.log.snapshot_index, startup.snapshot_index)
    if startup.applied >= newest:
        return replace(data, crash=Crash(obstacle, is_predicted=True))
    error = (
        f"its database (member/snap/db) ends at entry {startup.applied}, before Raft snapshot {newest}; "
        f"etcd cannot start, because {obstacle}"
    )
    return replace(data, error=error)


def compute_expected_state(
    remote: Remote, facts: HostFacts, data: DataDir, commit: int, added: Sequence[Entry] = ()
) -> ExpectedState:
    """Return what a sandbox etcd must show after a stopped member's WAL has been committed up to index `commit`.

    The entries in `added` will be appended first. The database is fetched only in the rare cases that `pending_writes` lists.
    Raises DataError if no prediction is possible, and RemoteError if the WAL or the database cannot be fetched.
    """
    # The hash comes first. If the WAL then changes, either the read or the host's check of the hash fails.
    sha256 = _hash_records(remote, facts.conf.wal_dir, data.log.end) if data.log else ""
    with _unapplied(remote, facts, data, commit) as read:
        unapplied = replace(read, entries=_Extended(read.entries, added)) if added else read
        snap, _, name = unapplied.database.rpartition("/")
        db = read_database(remote, snap, read_db(), name)
        pending = pending_writes(db, unapplied.entries, commit, facts.machine.etcd_version)
        if pending is not None and pending.uses_leases:
            pending = replace(pending, leases=read_database(remote, snap, read_leases(), name))
        return ExpectedState(sha256, pending or _predict(remote, facts, unapplied, commit))


def _hash_records(remote: Remote, wal_dir: str, end: LogEnd) -> str:
    """Return the SHA-256 of the records in the newest segment. Raises RemoteError."""
    script = f"#: hash the WAL\nset -o pipefail{SHA256}{call('sha256_of', end.offset, f'{wal_dir}/{end.segment}')}"
    result = remote.run(harmless(script), seconds=wal_cache.STALL_SECONDS)
    return parse_answer(remote.name, result, str.strip, f"the checksum of {end.segment}")


def predict_keys(remote: Remote, facts: HostFacts, data: DataDir, commit: int, *, may_vote: bool = False) -> Prediction:
    """Predict every key of a member at index `commit`, from its whole database. It must be stopped, unless it `may_vote`.

    Raises as `compute_expected_state` does.
    """
    with _unapplied(remote, facts, data, commit, may_vote=may_vote) as unapplied:
        return _predict(remote, facts, unapplied, commit)


def stored_digests(remote: Remote, facts: HostFacts, revision: int = 0) -> KeyDigests | None:
    """Return `read_digests` for a member without quorum. Raises DataError and RemoteError.

    If its WAL is missing or does not fit its database, only the database is read.
    """
    data = facts.data
    if not ((data and data.db) or facts.db_only_revision):
        raise DataError(f"on {facts.name}, {data.description if data else 'there is no data'}")
    if data is None or data.error or data.log is None:
        with _open_fetched(remote, f"{facts.conf.snap_dir}/db") as file:
            return read_digests(FileImage(file), (), facts.machine.etcd_version, revision)
    with (
        _unapplied(remote, facts, data, data.log.last_index, may_vote=True) as unapplied,
        _open_fetched(remote, unapplied.database) as file,
    ):
        return read_digests(FileImage(file), unapplied.entries, facts.machine.etcd_version, revision)


@dataclass(frozen=True)
class _Extended:
    """A WAL's entries after others have been appended. As in etcd, those replace any with the same or a higher index."""

    entries: Iterable[Entry]
    added: Sequence[Entry]

    def __iter__(self) -> Iterator[Entry]:
        yield from (entry for entry in self.entries if entry.index < self.added[0].index)
        yield from self.added


@dataclass(frozen=True)
class _Unapplied:
    """The WAL entries that etcd will apply at its next start, and the database to which it will apply them."""

    entries: Iterable[Entry]
    database: str
    """The member's own, or a received snapshot with which etcd will replace it."""


@contextmanager
def _unapplied(
    remote: Remote, facts: HostFacts, data: DataDir, commit: int, *, may_vote: bool = False
) -> Iterator[_Unapplied]:
    """With `may_vote`, etcd may be running without a leader: its WAL then grows, but not by entries."""
    log = data.log
    if log is None or data.consistent_index is None:
        raise DataError(data.error or "expected a WAL and a database, found none")
    snap = facts.conf.snap_dir
    files = _MemberFiles(remote, facts.conf.wal_dir, snap, facts.machine.etcd_version)
    _require_snapshot_applied(files, log, data.consistent_index, commit)
    received = log.snapshot_index if log.snapshot_index > data.consistent_index else 0
    path = f"{snap}/{received:016x}.snap.db" if received else f"{snap}/db"
    if received and remote.run(sh(t"[ -f {path} ]"), seconds=60).exit:
        raise DataError(
            f"etcd cannot start: the database is behind snapshot {received} of the WAL, and {path} is missing"
        )
    newest, first_needed = SEGMENTS, max(data.consistent_index, log.snapshot_index) + 1
    written = _estimate_written(data.db) if data.db else 0
    while True:
        with wal_cache.segments(remote, files.wal, newest, written, applied=data.consistent_index) as (segments, scan):
            reread, entries = scan.read(segments, data.consistent_index)
            has_grown = reread.end != log.end or reread.commit != log.commit
            if (reread.last_term, reread.last_index) != data.last if may_vote else has_grown:
                raise DataError("the WAL has changed since it was read, so etcd may be running")
            is_short = reread.needs_more or reread.first_index is None or reread.first_index > first_needed
            if not is_short or len(segments) < newest:
                yield _Unapplied(entries, path)
                return
        newest *= 2


def _predict(remote: Remote, facts: HostFacts, unapplied: _Unapplied, commit: int) -> Prediction:
    with _open_fetched(remote, unapplied.database) as file:
        return predict(FileImage(file), unapplied.entries, commit, facts.machine.etcd_version)


def _require_snapshot_applied(files: _MemberFiles, log: Log, applied: int, commit: int) -> None:
    """Raise DataError if `commit` would confirm a snapshot beyond the database's last applied entry: etcd would panic."""
    index, term = max((snapshot for snapshot in log.unconfirmed if snapshot[0] <= commit), default=(0, 0))
    if index <= applied:
        return
    startup = files.predict_startup(replace(log, commit=commit, snapshot_index=index, snapshot_term=term), applied)
    if startup and startup.find_obstacle():
        raise DataError(
            f"its database (member/snap/db) ends at entry {applied}, but its uncommitted WAL entries include snapshot {index}. "
            "etcd could not start if they were committed. If the database was replaced by an older one, restore the original."
        )


_SNAPSHOT = f"""{CTL}
snapshot() {{  # etcdctl writes only to a file, so a link leads into the pipe. It then fails to sync, after it has sent all.
  local links
  links=$(mktemp -d) && ln -s /dev/fd/3 "$links/db.part" || return
  {{ PATIENCE=24h ctl snapshot save "$links/db" 3>&1 > /dev/null 2>&1 < /dev/null; rm -rf "$links"; }} | send
}}"""


def fetch_database(remote: Remote, path: str, directory: Path, *, is_serving: bool = False) -> Path:
    """Download a whole database into a local directory, and return its path.

    A member that serves is asked for a snapshot, which takes no room on its host. Only the checksum shows that it is complete.
    Raises RemoteError, and DataError if what arrived cannot be decompressed.
    """
    image = directory / "db"
    functions, send = (_SNAPSHOT, "snapshot") if is_serving else ("", sh(t"send < {path}"))
    read = sh(t'rq_watch_read "Fetch the database" "$(stat -Lc %s {path})" {send:raw}')
    script = f"{transfer.SEND}{functions}\n{read}"
    remote.fetch(with_watch(script), image, seconds=wal_cache.STALL_SECONDS, size=BULK_BYTES)
    try:
        transfer.decode(image)
    except transfer.MALFORMED as error:
        raise DataError(f"{path} was fetched but cannot be decompressed: {error}") from None
    return image


@contextmanager
def _open_fetched(remote: Remote, path: str) -> Iterator[BinaryIO]:
    with temp_directory() as directory, fetch_database(remote, path, directory).open("rb") as file:
        yield file


@contextmanager
def fetched_store(remote: Remote, database: str) -> Iterator[SnapshotStore]:
    """Fetch a database that etcd is not writing to, and yield its store. Raises DataError and RemoteError."""
    with _open_fetched(remote, database) as file:
        yield SnapshotStore(FileImage(file))


@dataclass(frozen=True)
class VerifiedDatabase:
    revision: int
    key_count: int


def verify_database(remote: Remote, database: str) -> VerifiedDatabase:
    """Fetch a snapshot or a copied database, and check every page and record. Raises DataError and RemoteError."""
    with fetched_store(remote, database) as store:
        verified = store.verify()
        verified.pages.check_freelist()
        return VerifiedDatabase(store.db.revision, verified.key_count)
