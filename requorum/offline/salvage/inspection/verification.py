"""Verify a snapshot file, and describe the result as `requorum verify` shows it."""

from collections.abc import Callable, Sequence
from pathlib import Path

from requorum.audit.integrity.verify import Status
from requorum.common import invocation
from requorum.common.problems import Problem
from requorum.common.shell import sh
from requorum.common.text import plural
from requorum.etcd.snapshot import Snapshot
from requorum.offline.backups.database_file import NO_META
from requorum.offline.backups.snapshot_file import (
    NO_CHECKSUM,
    SnapshotError,
    damaged,
    describe,
    open_database,
    require_intact,
)
from requorum.offline.salvage.inputs import open_inputs

Row = tuple[str, str]
"""A label and a text."""
RestoreTest = Callable[[Snapshot], tuple[list[Problem], str]]
"""Returns the problems of a test that has failed, or the description of one that has passed."""

_DAMAGE_CODES = ("snapshot-damaged", "snapshot-rejected")
_HEADLINES = {
    Status.INTACT: "The snapshot {path} matches its checksum, and every record is readable.",
    Status.DAMAGED: "The snapshot {path} is damaged. Do not restore it.",
    Status.UNSEALED: "Every record of {path} is readable, but it has no checksum to verify.",
    Status.UNUSABLE: "{path} could not be checked completely.",
}


def verify_file(path: Path, identities: Sequence[Path], try_restore: RestoreTest | None) -> tuple[Status, list[Row]]:
    """Return the result for a snapshot file, which may be packed or encrypted, and the rows that describe it."""
    label = str(path)
    inspect = ("next", invocation.subcommand(sh(t"inspect {label}")))
    try:
        with open_inputs([path], identities) as (source, *others):
            if source.unopened:
                raise SnapshotError(source.unopened[0])
            if others or source.database is None:
                return Status.UNUSABLE, [inspect, (Status.UNUSABLE.name, f"{path} is not a single snapshot.")]
            try:
                with open_database(source.database, label, for_restore=bool(try_restore)) as database:
                    if database.damage == NO_META:  # `open_inputs` has recognized it as a database
                        raise damaged(label, "its first pages are unreadable")
                    require_intact(database, source.database, label)
            finally:
                source.require_unchanged()
            revision = database.summary.revision if database.summary else 0
            rows = [("snapshot", describe_data(revision, database.key_count, database.etcd_version))]
            if not database.has_checksum:
                rows.append(("note", f"{label} {NO_CHECKSUM}"))
            if try_restore:
                problems, result = try_restore(describe(database, source.database, label))
                failure = [*describe_problems(problems), ("error", "The restore test did not pass.")]
                rows += [("restored", result)] if result else failure
    except SnapshotError as error:
        rows = describe_problems([error.problem])
    status = status_of(rows)
    if status is Status.INTACT and not database.has_checksum:
        status, rows = Status.UNSEALED, [*rows, inspect]
    return status, [*rows, (status.name, _HEADLINES[status].format(path=path))]


def status_of(rows: list[Row]) -> Status:
    labels = {label for label, _ in rows}
    return Status.DAMAGED if "mismatch" in labels else Status.UNUSABLE if "error" in labels else Status.INTACT


def describe_data(revision: int, keys: int, version: str) -> str:
    return f"revision {revision}, {plural(keys, 'key')}" + (f", etcd {version}" if version else "")


def describe_problems(problems: Sequence[Problem]) -> list[Row]:
    label = "mismatch" if all(problem.code in _DAMAGE_CODES for problem in problems) else "error"
    rows = [(label, f"{problem.host}: {problem.summary}" if problem.host else problem.summary) for problem in problems]
    return [*rows, *(("next", problem.remedy) for problem in problems)]
