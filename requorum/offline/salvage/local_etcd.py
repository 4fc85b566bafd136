"""Replay a WAL with an etcd on this machine, without privileges and without etcd's other programs.

Invariant: that etcd knows no network address. Its own URLs and its peer's are Unix sockets in a private directory, and the
old members are removed from its copy of the database before it starts.
"""

import os
import platform
import re
import shutil
import signal
import subprocess
import time
from collections import deque
from collections.abc import Iterable
from contextlib import suppress
from copy import copy
from pathlib import Path
from typing import BinaryIO

from requorum.common import progress
from requorum.common.problems import Problem
from requorum.etcd.snapshot import Snapshot
from requorum.etcd.storage.backend import read_db, user_key
from requorum.etcd.storage.detach import Plan, plan_detachment
from requorum.etcd.storage.errors import DataError
from requorum.etcd.storage.wal.log import Entry
from requorum.etcd.storage.wal.sandbox_log import NAME, PEERS, SEGMENT, SandboxLog, trial_entries, write_sandbox_log
from requorum.offline.backups.file_types import BLOCK
from requorum.offline.backups.key_store import KeyValue, SnapshotStore, hash_name
from requorum.offline.backups.snapshot_file import FileImage, SnapshotError, read_local
from requorum.offline.salvage.advice import Advice
from requorum.offline.salvage.sandbox import FLAGS, RESULT, ReplayError, Sandbox
from requorum.remote import temp_directory

_REPLAY_SECONDS = 60
"""How long etcd may run, apart from the time that its database and its WAL need."""
_PEERS = {name: f"unix://{name}:0" for name in PEERS}
"""etcd takes `HOST:PORT` as the name of a socket in its working directory."""
_DATABASE = "member/snap/db"
_POLL_SECONDS = 0.05
_CLIENTS = "unix://clients:0"
_FATAL = re.compile(r"panic|fatal|C \|")
_ENVIRONMENT = {"ETCD_UNSUPPORTED_ARCH": "arm64"} if platform.machine() == "aarch64" else {}
"""Without this, etcd 3.4 does not start on ARM."""


def find_etcd(program: str, advice: Advice) -> LocalSandbox | None:
    """Return the sandbox for a program's name or path; None unless that is an etcd that runs."""
    if (executable := shutil.which(program)) is None:
        return None
    path = os.path.abspath(executable)
    try:
        done = subprocess.run(
            [path, "--version"], input=b"", capture_output=True, env=_environment(), timeout=30, check=False
        )
    except OSError, subprocess.TimeoutExpired:
        return None
    version = re.search(rb"^etcd Version: (\d+\.\d+\.\d+)", done.stdout, re.MULTILINE)
    return LocalSandbox(path, version[1].decode(), advice) if version else None


class LocalSandbox(Sandbox):
    def __init__(self, program: str, version: str, advice: Advice) -> None:
        super().__init__("", version, advice)
        self.program = program
        self._is_trial = False

    def verify_snapshot(self, result: Snapshot) -> None:
        """Let etcd load a copy of a database, and raise SnapshotError unless it has that revision and accepts a write.

        etcd then deletes every key that it has loaded, which shows the keys that it would serve.
        """
        reason = "It refused a write, or has other keys or revisions."
        trial = copy(self)
        trial._is_trial = True
        try:
            with temp_directory() as into, progress.task("Try the snapshot in a sandbox"):
                trial._replay_to(into / RESULT, result, trial_entries(result.consistent_index))
                with (into / RESULT).open("rb") as file, suppress(DataError):
                    if has_passed_trial(SnapshotStore(FileImage(file)), result):
                        return
        except ReplayError as error:
            reason = error.reason or reason
        summary = f"A copy of the snapshot does not work with etcd {self.version}.\n{reason}"
        remedy = f"Add the path of another copy of the data, or {self._advice.alternatives}"
        raise SnapshotError(Problem("replay-failed", "", summary, remedy))

    def _write_log(self, wal: BinaryIO, base: Snapshot | None, entries: Iterable[Entry]) -> SandboxLog:
        return write_sandbox_log(wal, entries, is_restored=False, peers=_PEERS)

    def _apply(self, base: Snapshot | None, wal: BinaryIO, log: SandboxLog, seconds: int, to: Path) -> str:
        with temp_directory() as work:
            database, segment = work / _DATABASE, work / "member/wal" / SEGMENT
            for path in (database, segment):
                path.parent.mkdir(mode=0o700, parents=True)
            with progress.task("Copy the data to the sandbox"), segment.open("wb") as file:
                shutil.copyfileobj(wal, file)
                if base:
                    shutil.copyfile(base.local_path, database)
                    os.truncate(database, base.size - base.size % BLOCK)
                    edit_file(database, plan_detachment())
            with progress.task(f"Replay {log.count:,} WAL entries"):
                errors = self._run(work, _REPLAY_SECONDS + seconds, log.sandbox_id)
            if not database.exists():
                raise self._failure(errors)
            edit_file(database, plan_detachment())  # before 3.5, a restore would keep the sandbox's peer
            shutil.move(database, to)
        return errors

    def _run(self, work: Path, seconds: int, sandbox_id: int) -> str:
        """Run etcd until it has removed itself. Newer versions exit with an error even then."""
        with (work / "log").open("w+", errors="replace") as log:
            etcd = subprocess.Popen(
                [self.program, *sandbox_flags(str(work))],
                cwd=work,
                env=_environment(),
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                start_new_session=True,
            )
            try:
                code = _wait_for_removal(etcd, work, sandbox_id, seconds) if self._is_trial else etcd.wait(seconds)
            except subprocess.TimeoutExpired:
                raise self._failure(f"etcd did not finish within {seconds} s.") from None
            finally:
                with suppress(ProcessLookupError):
                    os.killpg(etcd.pid, signal.SIGKILL)  # the program may be a script that has started etcd
                etcd.wait()
            if code == -signal.SIGKILL:
                raise self._failure("etcd was killed, perhaps for lack of memory.")
            log.seek(0)
            return select_errors(list(deque(log, maxlen=2000)))


def _wait_for_removal(etcd: subprocess.Popen[bytes], work: Path, sandbox_id: int, seconds: int) -> int | None:
    """Wait like `etcd.wait`, but return None as soon as etcd has saved its own removal, which is the last entry.

    etcd waits a second before it exits. A trial does not need that exit, because it discards the database.
    """
    deadline = time.monotonic() + seconds
    while etcd.poll() is None:
        with suppress(DataError):  # etcd is writing to it
            if sandbox_id in read_local(work / _DATABASE, read_db()).removed:
                return None
        if time.monotonic() > deadline:
            raise subprocess.TimeoutExpired(etcd.args, seconds)
        time.sleep(_POLL_SECONDS)
    return etcd.returncode


def has_passed_trial(tried: SnapshotStore, snapshot: Snapshot) -> bool:
    """Return whether etcd has written one key to a snapshot, and has then deleted exactly its keys. Raises DataError.

    Only these two revisions are read, because the earlier ones have been checked in the snapshot.
    """
    if tried.db.revision != snapshot.revision + 2:
        return False
    last_revision = tried.db.revision.to_bytes(8, "big")
    deleted = 0
    names_hash = 0
    for _, name, record in tried.records_backwards():
        if name < last_revision or name[17:] != b"t":  # the record before the deletions
            written = KeyValue.of(record)
            if written.mod_revision != snapshot.revision + 1:
                return False
            if written.version == 1:  # The snapshot does not have that key.
                deleted -= 1
                names_hash -= hash_name(written.key)
            return deleted == snapshot.key_count and names_hash == snapshot.names_hash
        deleted += 1
        names_hash += hash_name(user_key(record))
    return False


def sandbox_flags(data_dir: str) -> list[str]:
    """Return the flags of a sandbox whose working directory is its data directory."""
    return [
        "--name", NAME, "--data-dir", data_dir,
        "--listen-client-urls", _CLIENTS, "--advertise-client-urls", _CLIENTS,
        "--listen-peer-urls", _PEERS[NAME], "--initial-advertise-peer-urls", _PEERS[NAME],
        "--initial-cluster", f"{NAME}={_PEERS[NAME]}", *FLAGS.split(),
    ]  # fmt: skip


def select_errors(log: list[str]) -> str:
    """Return the fatal errors among the lines of a sandbox's log, or else its last lines."""
    return "".join([*filter(_FATAL.search, log)][:5] or log[-3:])


def _environment() -> dict[str, str]:
    """Return an environment without etcd's settings and without proxies."""
    return {name: os.environ[name] for name in ("PATH", "HOME") if name in os.environ} | _ENVIRONMENT


def edit_file(database: Path, plan: Plan) -> None:
    """Make the edits in a copy of a database. Raises OSError and DataError."""
    edits = read_local(database, plan)
    with database.open("r+b") as file:
        for offset, data in edits:
            os.pwrite(file.fileno(), data, offset)
