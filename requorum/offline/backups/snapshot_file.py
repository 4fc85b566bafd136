"""Verify a snapshot file on the control node, and read what it contains. The file is never written to."""

from collections.abc import Generator, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import cast

from requorum.common import invocation
from requorum.common.problems import Problem
from requorum.common.shell import sh
from requorum.etcd.snapshot import Snapshot
from requorum.etcd.storage.auth_store import AuthStore
from requorum.etcd.storage.backend import Value, read_db, serve_image
from requorum.etcd.storage.bolt_reader import Range
from requorum.etcd.storage.errors import DataError
from requorum.offline.backups.database_file import NO_META, Database, inspect_database
from requorum.offline.backups.database_file import FileImage as FileImage
from requorum.offline.backups.key_store import Contents, SnapshotStore

ANOTHER_COPY = "Copy the file again from where it was saved, or restore another snapshot."
_SALVAGE = "Its keys are readable. `requorum salvage` writes them to a new snapshot."
NO_CHECKSUM = (
    "has no checksum: it is a copy of a member's database, not the output of `etcdctl snapshot save`. "
    "Every record is readable, but only its WAL can reveal a damaged value. Writes that were only in the WAL are missing."
)
SOURCES = (
    "Give `--restore` a file from `etcdctl snapshot save` or an archive of one, HOST:PATH for such a file on a host, "
    "a directory from `requorum backup`, or the `backup` directory of an earlier run."
)


class SnapshotError(Exception):
    def __init__(self, problem: Problem, *, offers_command: bool = False) -> None:
        super().__init__(problem)
        self.problem = problem
        self.offers_command = offers_command
        """The remedy has a command that reaches other data."""


def damaged(label: str, reason: str, remedy: str = ANOTHER_COPY) -> SnapshotError:
    """Return the error for a damaged snapshot. `reason` has no full stop."""
    return SnapshotError(Problem("snapshot-damaged", "", f"The snapshot {label} is damaged: {reason}.", remedy))


def unreadable(label: str, error: OSError) -> SnapshotError:
    summary = f"{label} cannot be read: {error.strerror or error}."
    return SnapshotError(Problem("snapshot-unreadable", "", summary, "Check its permissions and its disk, then rerun."))


@contextmanager
def open_store(snapshot: Snapshot, up_to: int = 0) -> Iterator[SnapshotStore]:
    """Yield the store of a snapshot that `read_file` has returned. Raises SnapshotError if it is no longer readable."""
    try:
        with open(snapshot.local_path, "rb") as file:
            yield SnapshotStore(FileImage(file), up_to)
    except OSError as error:
        raise unreadable(snapshot.label, error) from None
    except DataError as error:
        raise damaged(snapshot.label, f"it has changed since it was verified ({error})") from None


def read_local(path: Path | str, reader: Generator[list[Range], list[bytes], Value]) -> Value:
    """Run a reader, such as `read_db`, on a database without verifying it. Raises OSError and DataError."""
    with open(path, "rb") as file:
        return serve_image(reader, FileImage(file))


def read_file(path: Path, label: str, *, is_predicted: bool = False) -> Snapshot:
    """Judge a regular file, and describe it. Raises SnapshotError if it has any damage.

    With `is_predicted`, the caller knows which keys the file must have, so its free pages are not searched for lost ones.
    """
    with open_database(path, label) as database:
        require_intact(database, path, label, is_predicted=is_predicted)
        return describe(database, path, label)


def require_intact(database: Database, path: Path, label: str, *, is_predicted: bool = False) -> None:
    """Raise SnapshotError if a file has any damage. The arguments are those of `read_file`."""
    if database.damage == NO_META:
        summary = f"{label} is not an etcd v3 snapshot or database, or its first pages are damaged."
        raise SnapshotError(Problem("snapshot-not-a-database", "", summary, SOURCES))
    if fault := database.damage if is_predicted else database.find_fault(has_wal=False):
        raise damaged(label, as_clause(fault))
    if database.flaws:
        salvage = invocation.subcommand(sh(t"salvage {label} -o salvaged.db"))
        remedy = f"Its keys are readable. To write them to a new snapshot, run:\n  {salvage}"
        raise damaged(label, as_clause(database.flaws[0].sentence), remedy if label == str(path) else _SALVAGE)


@contextmanager
def open_database(path: Path, label: str, *, is_member: bool = False, for_restore: bool = True) -> Iterator[Database]:
    """Yield the judgment of a file. `describe` needs `for_restore`. Raises SnapshotError if it cannot be read."""
    try:
        with path.open("rb") as file:
            yield inspect_database(file, is_member=is_member, for_restore=for_restore, with_usage=False)
    except OSError as error:
        raise unreadable(label, error) from None
    except DataError as error:
        raise damaged(label, str(error)) from None


def as_clause(sentence: str) -> str:
    """Return a sentence in the form that follows a colon."""
    return sentence[0].lower() + sentence[1:].removesuffix(".")


def describe(database: Database, path: Path, label: str) -> Snapshot:
    """Describe a database without damage, which `open_database` has opened."""
    db = cast(SnapshotStore, database.store).db
    contents = cast(Contents, database.contents)
    return Snapshot(
        label=label,
        size=database.size,
        sha256=database.sha256,
        revision=db.revision,
        key_count=database.key_count,
        has_checksum=database.has_checksum,
        modified_at=path.stat().st_mtime,
        is_kubernetes=contents.is_kubernetes,
        is_k3s=contents.is_k3s,
        is_openshift=contents.is_openshift,
        patroni=contents.patroni,
        auth_enabled=db.auth_enabled,
        etcd_version=database.etcd_version,
        consistent_index=db.consistent_index or 0,
        member_ids=frozenset((*(member.id for member in db.members), *db.removed)),
        records_hash=contents.records_hash,
        live_hash=contents.live_hash,
        names_hash=contents.names_hash,
        last_record=contents.last_record,
        local_path=str(path.absolute()),
        notes=() if database.has_checksum else (f"{label} {NO_CHECKSUM}",),
    )


def read_users(snapshot: Snapshot) -> AuthStore | None:
    """Return the users and roles in a snapshot; None if it does not have authentication enabled."""
    return read_local(snapshot.local_path, read_db()).auth if snapshot.auth_enabled else None


def read_saved_snapshot(path: Path) -> Snapshot:
    """Verify and describe the output of `etcdctl snapshot save`. Raises DataError."""
    try:
        snapshot = read_file(path, path.name)
    except SnapshotError as error:
        raise DataError(error.problem.summary) from None
    if not snapshot.has_checksum:
        raise DataError("it does not end with etcd's checksum")
    return snapshot
