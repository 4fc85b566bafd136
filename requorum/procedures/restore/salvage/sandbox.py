"""Let a host's etcd replay WAL entries on a copy of a base, and return the result as a snapshot.

The member's files are not touched, and the copies are removed from the host whether or not the replay succeeds.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path, PurePosixPath
from shlex import quote
from typing import BinaryIO

from requorum import progress
from requorum.audit.text import size
from requorum.changes import sandbox
from requorum.diagnosis.preflight.requirements import check_sandbox
from requorum.etcd.snapshot import Snapshot
from requorum.etcd.storage.wal.log import Entry
from requorum.etcd.storage.wal.sandbox_log import SandboxLog, write_sandbox_log
from requorum.facts.host import HostFacts
from requorum.problems import Problem
from requorum.procedures.restore.salvage.scripts import (
    DIRECTORY,
    RESULT,
    capacity_script,
    cleanup_script,
    replay_script,
)
from requorum.procedures.restore.snapshots.trial import SANDBOX_EXTRA, Upload, sandbox_programs
from requorum.procedures.restore.versions import check_versions
from requorum.remote import LocalDiskFullError, Remote, RemoteError, harmless
from requorum.remote.watch import STALL_SECONDS, watch_read
from requorum.salvage.advice import RECOVERY, Advice
from requorum.salvage.sandbox import Sandbox, require

_IDLE_MEMORY = 100_000_000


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
    advice: Advice = RECOVERY,
    wrote: str = "",
) -> Snapshot:
    """Run `Sandbox.replay` on a host, which keeps the copies in `backup_directory`.

    `wrote` is the release that wrote the entries. An older etcd is refused.
    """
    require(check_sandbox(facts, "replays the WAL"))
    return _HostSandbox(remote, facts, backup_directory, advice, wrote).replay(base, entries, revision, into, key_count)


class _HostSandbox(Sandbox):
    def __init__(
        self, remote: Remote, facts: HostFacts, parent: PurePosixPath, advice: Advice, wrote: str = ""
    ) -> None:
        super().__init__(facts.name, facts.machine.etcd_version, advice)
        self._remote, self._facts, self._parent, self._wrote = remote, facts, parent, wrote

    def _write_log(self, wal: BinaryIO, base: Snapshot | None, entries: Iterable[Entry]) -> SandboxLog:
        return write_sandbox_log(wal, entries, is_restored=base is not None)

    def _apply(self, base: Snapshot | None, wal: BinaryIO, log: SandboxLog, seconds: int, to: Path) -> str:
        try:
            with self._working_directory(base.size if base else 0, log.size) as work:
                length, errors = self._run_etcd(work, base, wal, log, seconds)
                _fetch(self._remote, work / RESULT, length, to)
        except LocalDiskFullError:
            raise
        except RemoteError as error:
            raise self._failure(error.found, error.advice) from None
        return errors

    @contextmanager
    def _working_directory(self, base_size: int, wal_size: int) -> Iterator[PurePosixPath]:
        """Yield a path for the copies, if the host has room for them. Remove it and any new parent afterwards."""
        remote, facts, parent = self._remote, self._facts, self._parent
        work = parent / DIRECTORY
        result = remote.run(harmless(capacity_script(work)), seconds=STALL_SECONDS)
        if result.exit != 0:
            raise self._failure(result.stderr)
        missing, disk, memory = map(int, result.stdout.split())
        require(check_capacity(facts.name, parent, base_size, wal_size, disk=disk << 10, memory=memory << 10))
        try:
            yield work
        finally:
            with suppress(RemoteError):
                remote.run(harmless(cleanup_script(work, work.parents[:missing])), seconds=STALL_SECONDS)

    def _run_etcd(
        self, work: PurePosixPath, base: Snapshot | None, wal: BinaryIO, log: SandboxLog, seconds: int
    ) -> tuple[int, str]:
        """Replay the WAL in the file `wal`. Return the size of the result, and etcd's errors."""
        remote, facts = self._remote, self._facts
        with sandbox_programs(remote, facts) as (current, adapt):
            self.version = current.machine.etcd_version
            require(self.check_release(self._wrote))
            if base:
                require(check_versions(base, [current]))
                Upload(remote, base, work).send()
            script = harmless(adapt(replay_script(current, work, base, log, seconds)))
            with progress.task(f"Replay {log.count:,} WAL entries", facts.name):
                result = remote.run(script, seconds=2 * (sandbox.SECONDS + seconds) + 60, change=True, file=wal)
        if result.exit != 0:
            raise self._failure(result.stderr.strip() or f"exit code {result.exit}")
        return int(result.stdout), result.stderr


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


def _fetch(remote: Remote, source: PurePosixPath, length: int, to: Path) -> None:
    """Fetch a database, and append its checksum as `snapshot save` does."""
    script = watch_read("Fetch the replayed database", length, f"cat {quote(str(source))}")
    sha256 = remote.fetch(script, to, seconds=STALL_SECONDS, size=length)
    with to.open("ab") as file:
        file.write(bytes.fromhex(sha256))
