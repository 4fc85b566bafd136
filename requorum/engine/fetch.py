"""A member's log and database, brought here: into files that are mapped, so that neither has to fit into the memory."""

from __future__ import annotations

import base64
import gzip
import hashlib
import os
import shlex
import shutil
import sys
import zlib
from collections.abc import Generator, Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import replace
from mmap import ACCESS_READ
from pathlib import Path
from typing import BinaryIO, TypeVar

from requorum.etcd.storage import raft_snapshot
from requorum.etcd.storage.backend import Db, read_db
from requorum.etcd.storage.bolt_reader import Range
from requorum.etcd.storage.data_dir import DataDir, inspect_data
from requorum.etcd.storage.errors import DataError
from requorum.etcd.storage.expected_state import ExpectedState, predict
from requorum.etcd.storage.raft_snapshot import ConfState
from requorum.etcd.storage.wal.decode import Content, Padded
from requorum.etcd.storage.wal.log import Log, read_entries
from requorum.facts import wal_files
from requorum.facts.host import HostFacts
from requorum.remote import Remote, RemoteError, temp_directory

Found = TypeVar("Found")

SEGMENTS = 2
"""So many of the newest segments are read first: one that was just begun may hold no entry yet."""
SEGMENT_SECONDS = 300
"""So long a segment of 64 MB may take: what comes later was not read, and stops the run."""
LIMIT = 1 << 30
"""No older segments are fetched once so many bytes of them are here."""


def read_database(remote: Remote, snap: str, reader: Generator[list[Range], list[bytes], Found]) -> Found:
    """What `reader` finds in the database below this folder; of that only the blocks that it asks for are sent.

    Raises DataError where the database cannot be read, RemoteError where the host does not answer.
    """
    path = f"{snap}/db"
    flags = "iflag=skip_bytes,count_bytes bs=64K status=none"
    wanted = next(reader)
    while True:
        lines = [f"dd if={shlex.quote(path)} skip={at} count={size} {flags} | base64 -w0; echo" for at, size in wanted]
        answer = remote.run("set -e -o pipefail\n" + "\n".join(lines), seconds=60, clients_data=True)
        if answer.exit != 0:
            raise DataError(f"{path} cannot be read: {answer.stderr.strip()}")
        blocks = [base64.b64decode(line) for line in answer.stdout.split("\n")[: len(wanted)]]
        try:
            wanted = reader.send(blocks)
        except StopIteration as end:
            found: Found = end.value
            return found


def read_data(remote: Remote, wal: str, snap: str, db: Db | DataError) -> DataDir:
    """A member's data: its database as it was read, and as much of its log as the database does not hold.

    `wal` and `snap` are the folders of its log, and of its database and Raft's snapshots.
    Raises RemoteError where the log cannot be brought here.
    """
    newest = SEGMENTS
    while True:
        with _fetched_log(remote, wal, newest) as segments:
            data = inspect_data(segments, db)
            whole = len(segments) < newest or sum(len(content) for _, content in segments) >= LIMIT
        if data.log is not None and data.db is not None and not data.begins_at_founders:
            data = replace(data, raft=_raft_list(remote, snap, data.settled))
        if whole or data.log is None or not (data.log.needs_more or data.unseen or data.lacks_changes):
            return replace(data, error=data.error or _cannot_start(remote, snap, data))
        newest *= 2


def _raft_list(remote: Remote, snap: str, settled: int) -> ConfState | None:
    """Raft's own member list in its newest snapshot; None where there is none. Raises RemoteError."""
    answer = remote.run(raft_snapshot.command(snap), seconds=60, clients_data=True)
    return raft_snapshot.newest(answer.stdout, settled)


def _cannot_start(remote: Remote, snap: str, data: DataDir) -> str:
    """Why etcd cannot start on a database that is behind its log's newest snapshot; empty where it can.

    An older copy of the database was put back; or etcd before 3.3.21 and 3.4.8 has died between the record of a snapshot that
    it had received and the snapshot's file. Raises RemoteError.
    """
    log, held = data.log, data.consistent_index
    if log is None or held is None or log.snapshot_index <= held:
        return ""
    answer = remote.run(raft_snapshot.command(snap), seconds=60, clients_data=True)
    received = log.snapshot_index + 1 == (log.first_index or log.last_index + 1)
    missing = raft_snapshot.missing(answer.stdout, log.snapshot_term, log.snapshot_index, received=received)
    if answer.exit or not missing:
        return ""
    try:  # A living etcd may have made this snapshot, or taken that file, since its database was read.
        held = read_database(remote, snap, read_db()).consistent_index or 0
    except DataError:
        return ""
    if held >= log.snapshot_index:
        return ""
    return (
        f"its database (member/snap/db) ends at entry {held}, and its log goes on from the snapshot {log.snapshot_index}: "
        f"expected {missing} in {snap}, found none that can be read; etcd cannot start"
    )


def compute_expected_state(remote: Remote, facts: HostFacts, data: DataDir, commit: int) -> ExpectedState:
    """Read the log and the database of a member that is stopped, and say what it holds with its log committed.

    Raises DataError where that cannot be said, RemoteError where they cannot be brought here.
    """
    log = data.log
    if log is None or data.consistent_index is None:
        raise DataError(data.error or "expected a log and a database, found none")
    snap = facts.conf.snap_dir
    _require_snapshot_held(remote, snap, log, data.consistent_index, commit)
    received = log.snapshot_index > data.consistent_index  # etcd takes this one at its start, in place of the other
    path = f"{snap}/{log.snapshot_index:016x}.snap.db" if received else f"{snap}/db"
    with temp_directory() as folder, ExitStack() as opened:
        image = fetch_database(remote, path, folder, snapshot=log.snapshot_index if received else 0)
        database = opened.enter_context(_mapped(image))
        newest = SEGMENTS
        while True:
            with _fetched_log(remote, facts.conf.wal_dir, newest) as segments:
                again, entries = read_entries(segments, data.consistent_index)
                if again.end != log.end or again.commit != log.commit:
                    raise DataError("the log has changed since it was read: is etcd running?")
                if (again.needs_more or again.first_index is None or again.first_index > entries_from(data)) and len(
                    segments
                ) == newest:
                    newest *= 2
                    continue
                content = dict(segments)[log.end.segment]
                return ExpectedState(_sha256(content, log.end.offset), predict(database, entries, commit))


def _require_snapshot_held(remote: Remote, snap: str, log: Log, held: int, commit: int) -> None:
    """Raise DataError where `commit` would confirm a snapshot beyond `held`, the database's last entry: etcd would panic."""
    index, term = max((one for one in log.unconfirmed if one[0] <= commit), default=(0, 0))
    if index <= held:
        return
    answer = remote.run(raft_snapshot.command(snap), seconds=60, clients_data=True)
    if raft_snapshot.missing(answer.stdout, term, index, received=False):
        raise DataError(
            f"its database (member/snap/db) ends at entry {held}, and its tail holds the snapshot {index}: with the tail "
            "committed etcd cannot start. If an older database was put there, put the log's own back"
        )


def fetch_database(remote: Remote, path: str, folder: Path, *, snapshot: int = 0) -> Path:
    """Bring a whole database here, into a folder: packed, as its backup was, for on a slow line nothing else gets through.

    `snapshot`: as for `_database_command`. Raises RemoteError, and DataError where it cannot be unpacked.
    """
    sent, image = folder / "db.gz", folder / "db"
    remote.fetch(_database_command(path, snapshot), sent, seconds=1800)
    try:
        with gzip.open(sent) as packed, image.open("wb") as file:
            shutil.copyfileobj(packed, file, 1 << 20)
    except (gzip.BadGzipFile, EOFError, zlib.error) as error:
        raise DataError(f"{path} was fetched, and cannot be unpacked here: {error}") from None
    return image


def _database_command(path: str, snapshot: int) -> str:
    """Sends a database; without the one of a received snapshot (its index, else 0) etcd would not start."""
    missing = f"the database is behind the snapshot {snapshot} of the log, and {path} is not there: etcd cannot start"
    guard = f"[ -f {shlex.quote(path)} ] || {{ echo {shlex.quote(missing)} >&2; exit 1; }}\n" if snapshot else ""
    return f"{guard}gzip -1 < {shlex.quote(path)}"


def entries_from(data: DataDir) -> int:
    """The first log entry that a prediction needs."""
    return max(data.consistent_index or 0, data.log.snapshot_index if data.log else 0) + 1


def unpack(stream: BinaryIO | gzip.GzipFile, folder: Path) -> list[tuple[Path, int]]:
    """The file of each segment in what `wal_files.command` printed, its zeros put back; and from which byte on they were.

    Raises ValueError for anything else, OSError where there is no room.
    """
    found: list[tuple[Path, int]] = []
    while line := stream.readline(wal_files.LINE):
        name, size, kept = wal_files.parse_line(line)
        path = folder / name
        with path.open("w+b") as file:  # where a file system cannot allot room (NFS), glibc does it, and reads for that
            left = kept
            while left and (block := stream.read(min(left, 1 << 20))):
                file.write(block)
                left -= len(block)
            if left:
                raise ValueError(f"expected {kept} of {size} bytes of {name}, found {kept - left}")
            file.truncate(size)
            if kept < size and sys.platform == "linux":
                # No hole: read through a mapping, in a full tmpfs, it ends Python (SIGBUS).
                os.posix_fallocate(file.fileno(), kept, size - kept)
        found.append((path, kept))
    return found


@contextmanager
def _fetched_log(remote: Remote, wal_dir: str, newest: int) -> Iterator[list[tuple[str, Content]]]:
    """The newest segments of a log, mapped for as long as this lasts. Raises RemoteError."""
    with temp_directory() as folder, ExitStack() as opened:
        sent = folder / "wal.gz"
        remote.fetch(wal_files.command(wal_dir, newest), sent, seconds=SEGMENT_SECONDS * newest)
        try:
            with gzip.open(sent) as stream:
                paths = unpack(stream, folder)
        except (gzip.BadGzipFile, EOFError, ValueError, zlib.error) as error:
            raise RemoteError(
                remote.name,
                expected=f"the newest {newest} segments of the log in {wal_dir}",
                found=str(error),
                advice="check that the WAL can be read (dmesg), and that no login script prints anything; then rerun",
            ) from None
        yield [(path.name, opened.enter_context(_mapped(path, kept))) for path, kept in paths]


@contextmanager
def _mapped(path: Path, zeros_from: int | None = None) -> Iterator[Content]:
    if not path.stat().st_size:
        yield b""
        return
    with path.open("rb") as file, Padded(file.fileno(), 0, access=ACCESS_READ) as content:
        content.zeros_from = len(content) if zeros_from is None else zeros_from
        yield content


def _sha256(content: Content, end: int) -> str:
    digest = hashlib.sha256()
    for at in range(0, end, 1 << 20):
        digest.update(content[at : min(end, at + (1 << 20))])
    return digest.hexdigest()
