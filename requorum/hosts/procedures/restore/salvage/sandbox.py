"""Let a host's etcd replay WAL entries on a copy of a base, and return the result as a snapshot.

The member's files are not touched, and the copies are removed from the host whether or not the replay succeeds.
"""

from collections.abc import Iterable, Iterator, Sequence
from contextlib import contextmanager, suppress
from pathlib import Path, PurePosixPath
from typing import BinaryIO

from requorum.common import progress
from requorum.common.problems import Problem
from requorum.common.shell import assign, call, sh, shell_script
from requorum.common.text import size
from requorum.etcd.snapshot import Snapshot
from requorum.etcd.storage.wal.log import Entry
from requorum.etcd.storage.wal.sandbox_log import NAME, PEERS, SEGMENT, SandboxLog, write_sandbox_log
from requorum.hosts.changes import sandbox, sandbox_restore
from requorum.hosts.diagnosis.preflight.requirements import check_sandbox
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.procedures.restore.preflight import check_versions
from requorum.hosts.procedures.restore.trial import SANDBOX_EXTRA, Upload, sandbox_programs
from requorum.offline.salvage.advice import Advice
from requorum.offline.salvage.sandbox import FLAGS, RESULT, Sandbox, require
from requorum.remote import LocalDiskFullError, Remote, RemoteError, harmless
from requorum.remote.probes.disk import MEASURE, Room
from requorum.remote.probes.space import Place, check_room
from requorum.remote.watch import STALL_SECONDS, WATCH, watch_read

_IDLE_MEMORY = 100_000_000
DIRECTORY = "etcd-scratch-replay"
"""The working directory in the backup directory. It has one name, so that a later run removes a killed run's."""


class HostSandbox(Sandbox):
    """A sandbox on a host, which keeps its copies in the directory `parent`. Raises SnapshotError if it cannot run there.

    `wrote` is the release that wrote the entries. An older etcd is refused.
    """

    def __init__(self, remote: Remote, facts: HostFacts, parent: PurePosixPath, advice: Advice, wrote: str) -> None:
        require(check_sandbox(facts, "replays the WAL"))
        super().__init__(facts.name, facts.machine.etcd_version, advice)
        self._remote, self._facts, self._parent, self._wrote = remote, facts, parent, wrote

    def _write_log(self, wal: BinaryIO, base: Snapshot | None, entries: Iterable[Entry]) -> SandboxLog:
        return write_sandbox_log(wal, entries, is_restored=base is not None)

    def _apply(self, base: Snapshot | None, wal: BinaryIO, log: SandboxLog, seconds: int, to: Path) -> str:
        try:
            with self._working_directory(base.size if base else 0, log.size) as work:
                length, errors = self._run_etcd(work, base, wal, log, seconds)
                script = watch_read("Fetch the replayed database", length, sh(t"cat {work / RESULT}"))
                sha256 = self._remote.fetch(script, to, seconds=STALL_SECONDS, size=length)
                with to.open("ab") as file:  # the checksum that `snapshot save` would append
                    file.write(bytes.fromhex(sha256))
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
        script = sh(t"""#: measure the free space and memory for a replay
{cleanup_script(work):raw}{MEASURE:raw}
measure {parent} && echo $missing $free $inodes $memory""")
        result = remote.run(harmless(script), seconds=STALL_SECONDS)
        if result.exit != 0:
            raise self._failure(result.stderr)
        missing, free, inodes, free_inodes, memory = map(int, result.stdout.split())
        disk = Room.from_counts(free, inodes, free_inodes)
        require(check_capacity(facts.name, parent, base_size, wal_size, disk=disk, memory=memory))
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
    host: str, directory: PurePosixPath, base_size: int, wal_size: int, *, disk: Room, memory: int
) -> list[Problem]:
    """Return why a host's free `disk` and `memory` are too small for a replay. A negative `memory` is unknown."""
    # The base exists twice until it is restored. A record can then take twice as much room as its entry.
    needed = base_size + wal_size + max(base_size, 2 * wal_size) + SANDBOX_EXTRA
    problems = check_room(
        "replay-no-space", Place(host, str(directory), disk), needed, "replaying the WAL in a sandbox"
    )
    # etcd holds an index of the keys and the whole WAL in memory.
    if 0 <= memory < (needed := base_size // 4 + 2 * wal_size + _IDLE_MEMORY):
        summary = f"{size(memory)} of memory is available, and replaying the WAL in a sandbox needs {size(needed)}."
        problems.append(Problem("replay-no-memory", host, summary, "Free memory on this host, then rerun."))
    return problems


def cleanup_script(work: PurePosixPath, parents: Sequence[PurePosixPath] = ()) -> str:
    """Return the script that stops the sandbox, and removes the working directory and those `parents` that are empty."""
    empty = "".join(sh(t"\nrmdir {parent} 2>/dev/null || :") for parent in parents)
    return sh(t"""#: remove the sandbox of a replay
{sandbox.STOP:raw}
scratch=$(readlink -m {work})/sandbox
clean && rm -rf --one-file-system -- {work} || exit 1{empty:raw}""")


def replay_script(facts: HostFacts, work: PurePosixPath, base: Snapshot | None, log: SandboxLog, seconds: int) -> str:
    """Return the script that replays the WAL on its standard input, and leaves the database as RESULT in `work`.

    It consumes the copy of the base in `work`. etcd gets `seconds` more than a sandbox usually does. If memory runs out,
    the kernel kills the sandbox before the host's member.

    Only the database shows whether the replay is complete, because newer versions exit with an error even then.
    """
    version = facts.machine.etcd_version
    steps = [
        sandbox.prepare('"$work/sandbox"', '"$owner"', version, seconds),
        "make_replay_expendable",
        call("receive_replay_wal", log.size) + " || return 1",
        _restore(base, work, log.token) if base else "",
        f'replay_received_wal {SEGMENT} "$work/{RESULT}"',
    ]
    lines = [
        "#: replay the WAL in a sandbox",
        WATCH,
        sandbox_restore.define_functions(version),
        shell_script("hosts/procedures/restore/salvage/replay.sh"),
        sh(t"work=$(readlink -m {work})"),
        # The sandbox runs as the owner of the data directory, or as root if there is none.
        assign(owner=f"{facts.conf.data_dir}/.") + '[ -d "$owner" ] || owner=/',
        f"run_replaying_etcd() {{\n{sandbox.run_to_end(FLAGS)}\n}}",
        "replay() {",
        *steps,
        "}",
        "replay",
    ]
    return "\n".join(lines)


def _restore(base: Snapshot, work: PurePosixPath, token: str) -> str:
    """Return shell code that restores the base in the sandbox. The upload has already verified its checksum."""
    path, cluster = str(base.path_in(work)), ",".join(f"{name}={url}" for name, url in PEERS.items())
    identity = f"--name {NAME} --initial-cluster {cluster} --initial-cluster-token {token}"
    identity += f" --initial-advertise-peer-urls {PEERS[NAME]}"
    restore = sandbox_restore.restore(path, identity=identity, title="Restore the base in a sandbox", size=base.size)
    return sh(t'{restore:raw}\nrm "$scratch/log" {path} || return 1')
