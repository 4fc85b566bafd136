"""Find the damage in a member's database that only `inspect` sees, such as a value that differs from its WAL.

Invariant: no recovery finishes with data that `inspect` calls damaged. Small data is inspected here, before the verdict is
final. That would prolong the outage with large data, which `recovery/survivor_damage.py` inspects beside the joins.
"""

from concurrent.futures import wait
from contextlib import ExitStack
from contextvars import copy_context
from dataclasses import dataclass, replace
from pathlib import Path, PurePosixPath

from requorum.common.threads import start_daemon
from requorum.etcd.storage.errors import DataError
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.storage import wal_cache
from requorum.hosts.storage.member_data import fetch_database
from requorum.offline.backups.snapshot_file import SnapshotError, as_clause
from requorum.remote import LocalDiskFullError, Remote, RemoteError, temp_directory
lazy from requorum.offline.backups.unpack import Unpacker
lazy from requorum.offline.salvage.input_files import map_segment
lazy from requorum.offline.salvage.inspection.member import find_database_damage

SMALL_BYTES = 8 << 20
"""A database and a WAL of this size together are fetched and inspected in a fraction of a second."""
_ALL_SEGMENTS = 1 << 20


def find_damage(remote: Remote, database: str, wal_dir: str, size: int = 0, *, is_copy: bool = False) -> str:
    """Fetch a database and its whole WAL, and return what `inspect` finds wrong with the keys; empty if nothing.

    `size` estimates the bytes in the WAL. With `is_copy`, nothing writes to the database, so both are fetched at once.
    Raises RemoteError, and DataError if the files do not arrive whole.
    """
    with temp_directory() as directory:
        fetching = start_daemon(copy_context().run, fetch_database, remote, database, directory)
        if not is_copy:
            fetching.result()  # This comes first, so that the WAL has all of its writes.
        try:
            with wal_cache.segments(remote, wal_dir, _ALL_SEGMENTS, size, is_private=True) as (segments, _):
                image = fetching.result()
                if not segments or not image.stat().st_size:  # An empty answer is neither damage nor a confirmation.
                    raise DataError(f"nothing has arrived of {database} or of {wal_dir}")
                return find_database_damage(image, segments)
        except Exception:
            wait([fetching])  # It still needs its directory, and the journal.
            raise


@dataclass(frozen=True, slots=True)
class Packed:
    """A file or a directory in a fetched archive."""

    archive: Path
    name: str


def find_damage_in_archives(database: Packed, wal_dir: Packed) -> str:
    """Return `find_damage` for a backup that has been fetched. Raises LocalDiskFullError and DataError."""
    with temp_directory() as directory, ExitStack() as opened:
        image = directory / "db"

        def select(name: str, _head: bytes) -> Path | None:
            path = PurePosixPath(name)
            if path == PurePosixPath(database.name):
                return image
            is_segment = path.parent == PurePosixPath(wal_dir.name) and path.suffix == ".wal"
            return directory / path.name if is_segment else None

        try:
            for archive in {database.archive, wal_dir.archive}:
                Unpacker(archive.name, select).extract(archive, "Unpack the backup")
        except SnapshotError as error:
            raise DataError(str(error)) from error
        segments = [(path.name, map_segment(path, opened)) for path in sorted(directory.glob("*.wal"))]
        if not segments or not image.exists():
            raise DataError(f"{database.archive.name} lacks the database or the WAL")
        return find_database_damage(image, segments)


def needs_early_inspection(facts: HostFacts) -> bool:
    """Return whether a member that does not serve has data that seems intact, and is small enough to inspect at once."""
    data = facts.data
    if data is None or data.log is None or data.db is None:
        return False
    if data.is_damaged or data.unwritten or facts.database_damage is not None:
        return False
    full_segments = int(data.log.end.segment.partition("-")[0], 16)
    return data.db.size + full_segments * wal_cache.SEGMENT_BYTES + data.log.end.offset <= SMALL_BYTES


def inspect_member(remote: Remote, facts: HostFacts) -> HostFacts:
    """Return a member's facts with the result of an inspection, if that succeeds. Raises LocalDiskFullError."""
    database = f"{facts.conf.snap_dir}/db"
    try:
        damage = find_damage(remote, database, facts.conf.wal_dir)
        if damage and facts.processes and damage != find_damage(remote, database, facts.conf.wal_dir):
            return facts  # A file looks damaged in the middle of a write.
    except LocalDiskFullError:
        raise
    except RemoteError, DataError:
        return facts  # It is tried again beside the joins, when a failure no longer keeps the cluster down.
    return with_damage(facts, damage)


def with_damage(facts: HostFacts, damage: str) -> HostFacts:
    """Return a member's facts with the result of `find_damage`."""
    data = facts.data
    if damage and data and not data.error:
        data = replace(data, error=f"its database (member/snap/db) is damaged: {as_clause(damage)}")
    return replace(facts, data=data, database_damage=damage)
