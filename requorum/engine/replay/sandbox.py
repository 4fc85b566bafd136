"""Let a host's etcd replay WAL entries on a copy of a base, and return the result as a snapshot.

Invariant: a result is returned only if etcd has applied every entry and has reached the predicted revision. The member's
files are not touched, and the copies are removed from the host whether or not the replay succeeds.
"""

from __future__ import annotations

import re
import tempfile
from collections.abc import Iterable, Iterator
from contextlib import contextmanager, suppress
from dataclasses import replace
from pathlib import Path, PurePosixPath
from shlex import quote
from typing import BinaryIO

from requorum import progress
from requorum.audit.text import size
from requorum.backups.snapshot_file import SnapshotError, read_file, read_local
from requorum.changes import sandbox
from requorum.changes.replay import DIRECTORY, RESULT, capacity_script, cleanup_script, replay_script
from requorum.diagnosis.preflight.requirements import check_sandbox
from requorum.diagnosis.restore.versions import check_versions
from requorum.engine.snapshots.trial import SANDBOX_EXTRA, Upload, sandbox_programs
from requorum.etcd.snapshot import Snapshot
from requorum.etcd.storage.backend import read_db
from requorum.etcd.storage.errors import DataError
from requorum.etcd.storage.wal.log import Entry
from requorum.etcd.storage.wal.sandbox_log import SandboxLog, write_sandbox_log
from requorum.facts.host import HostFacts
from requorum.problems import Problem
from requorum.remote import LocalDiskFullError, Remote, RemoteError, harmless
from requorum.remote.recording import recorded_errors
from requorum.remote.watch import STALL_SECONDS, watch_read

_ENTRIES_PER_SECOND = 200
"""The lowest rate at which etcd is assumed to apply entries."""
_IDLE_MEMORY = 100_000_000
_STACK_TRACE = re.compile(r',"stacktrace":"[^"]*"')
_ALTERNATIVES = "choose an earlier revision with `--to-revision`, or restore a snapshot with `--restore` alone."


def replay(
    remote: Remote,
    facts: HostFacts,
    backup_directory: PurePosixPath,
    base: Snapshot | None,
    entries: Iterable[Entry],
    revision: int,
    into: Path,
    *,
    key_count: int | None = None,
) -> Snapshot:
    """Replay entries in a sandbox on one host.

    Args:
        remote: The host.
        facts: Its facts.
        backup_directory: Where it has room for the copies.
        base: The database to begin with, or None for an empty one.
        entries: The entries to apply. Those that the base has applied are skipped.
        revision: The revision that etcd must reach.
        into: A temporary directory on the control node, which receives the result.
        key_count: The number of keys that must then exist, if it is known.

    Returns:
        The result, with the members and the Raft index of the original history. The file has those of the sandbox.

    Raises:
        SnapshotError: The replay is impossible on this host, has failed, or differs from the prediction.
        LocalDiskFullError, OSError: The control node has no room for the WAL or the result.
    """
    _require(check_sandbox(facts, "replays the WAL"))
    applied, path = base.consistent_index if base else 0, into / RESULT
    try:
        with tempfile.TemporaryFile(dir=into) as wal:
            log = write_sandbox_log(wal, _above(applied, entries), is_restored=base is not None)
            with _working_directory(remote, facts, backup_directory, base.size if base else 0, log.size) as work:
                length, errors = _run_etcd(remote, facts, work, base, wal, log)
                _fetch(remote, work / RESULT, length, path)
        if log.sandbox_id not in read_local(path, read_db()).removed:
            raise _failure(facts, f"etcd stopped before the last entry.\n{errors}")
    except LocalDiskFullError:
        raise
    except RemoteError as error:
        raise _failure(facts, error.found, error.advice) from None
    except DataError as error:
        raise _failure(facts, str(error)) from None
    result = read_file(path, f"replayed to revision {revision}")
    _require(check_result(facts, result, revision, key_count))
    return replace(
        result,
        modified_at=None,
        consistent_index=log.last_index or applied,
        member_ids=log.member_ids.union(base.member_ids if base else ()),
    )


def _above(index: int, entries: Iterable[Entry]) -> Iterator[Entry]:
    """Yield the entries above an index. Raises DataError at a gap, which their new indexes would hide from etcd."""
    with progress.task("Prepare the WAL for the sandbox", unit="entries") as task:
        for expected, entry in enumerate((one for one in entries if one.index > index), index + 1):
            if entry.index != expected:
                raise DataError(f"expected the entry {expected} of the WAL, found {entry.index}")
            task.advance(1)
            yield entry


@contextmanager
def _working_directory(
    remote: Remote, facts: HostFacts, parent: PurePosixPath, base_size: int, wal_size: int
) -> Iterator[PurePosixPath]:
    """Yield a path for the copies, if the host has room for them. Remove it and any new parent afterwards."""
    work = parent / DIRECTORY
    result = remote.run(harmless(capacity_script(work)), seconds=STALL_SECONDS)
    if result.exit != 0:
        raise _failure(facts, result.stderr)
    missing, disk, memory = map(int, result.stdout.split())
    _require(check_capacity(facts.name, parent, base_size, wal_size, disk=disk << 10, memory=memory << 10))
    try:
        yield work
    finally:
        with suppress(RemoteError):
            remote.run(harmless(cleanup_script(work, work.parents[:missing])), seconds=STALL_SECONDS)


def check_capacity(
    host: str, directory: PurePosixPath, base_size: int, wal_size: int, *, disk: int, memory: int
) -> list[Problem]:
    """Return why a host's free `disk` and `memory` are too small for a replay. A negative `memory` is unknown."""
    problems = []
    # The base exists twice until it is restored. A record can then take twice as much room as its entry.
    if disk < (needed := base_size + wal_size + max(base_size, 2 * wal_size) + SANDBOX_EXTRA):
        summary = f"{directory} has {size(disk)} free, and needs {size(needed)} to replay the WAL in a sandbox."
        remedy = "Free space there, or set `backup.directory` to a directory on a larger disk."
        problems.append(Problem("replay-no-space", host, summary, remedy))
    # etcd holds an index of the keys and the whole WAL in memory.
    if 0 <= memory < (needed := base_size // 4 + 2 * wal_size + _IDLE_MEMORY):
        summary = f"{size(memory)} of memory is available, and replaying the WAL in a sandbox needs {size(needed)}."
        problems.append(Problem("replay-no-memory", host, summary, "Free memory on this host, then rerun."))
    return problems


def _run_etcd(
    remote: Remote, facts: HostFacts, work: PurePosixPath, base: Snapshot | None, wal: BinaryIO, log: SandboxLog
) -> tuple[int, str]:
    """Replay the WAL in the file `wal`. Return the size of the result, and etcd's errors."""
    wal.flush()
    wal.seek(0)
    seconds = int(progress.seconds_for(log.size + (base.size if base else 0), base=log.count // _ENTRIES_PER_SECOND))
    with sandbox_programs(remote, facts) as (current, adapt):
        if base:
            _require(check_versions(base, [current]))
            Upload(remote, base, work).send()
        script = harmless(adapt(replay_script(current, work, base, log, seconds)))
        with progress.task(f"Replay {log.count:,} WAL entries", facts.name):
            result = remote.run(script, seconds=2 * (sandbox.SECONDS + seconds) + 60, change=True, file=wal)
    if result.exit != 0:
        raise _failure(current, result.stderr.strip() or f"exit code {result.exit}")
    return int(result.stdout), result.stderr


def _fetch(remote: Remote, source: PurePosixPath, length: int, to: Path) -> None:
    """Fetch a database, and append its checksum as `snapshot save` does."""
    script = watch_read("Fetch the replayed database", length, f"cat {quote(str(source))}")
    sha256 = remote.fetch(script, to, seconds=STALL_SECONDS, size=length)
    with to.open("ab") as file:
        file.write(bytes.fromhex(sha256))


def check_result(facts: HostFacts, result: Snapshot, revision: int, key_count: int | None) -> list[Problem]:
    """Return a problem if the result of a replay differs from the prediction."""
    if result.revision == revision and key_count in (None, result.key_count):
        return []
    keys = "" if key_count is None else f" with {key_count} keys"
    summary = (
        f"etcd {facts.machine.etcd_version} replayed the WAL to revision {result.revision} with {result.key_count} keys, "
        f"but Requorum had predicted revision {revision}{keys}. The result is not used."
    )
    return [Problem("replay-differs", facts.name, summary, f"Report this as a bug. To continue, {_ALTERNATIVES}")]


def _failure(facts: HostFacts, error: str, remedy: str = "") -> SnapshotError:
    reason = recorded_errors(_STACK_TRACE.sub("", error)).strip()[:1500]
    summary = f"The WAL could not be replayed in a sandbox with etcd {facts.machine.etcd_version}.\n{reason}"
    remedy = remedy or f"If the message points to this host, correct that and rerun. Otherwise {_ALTERNATIVES}"
    return SnapshotError(Problem("replay-failed", facts.name, summary, remedy))


def _require(problems: list[Problem]) -> None:
    if problems:
        raise SnapshotError(problems[0])
