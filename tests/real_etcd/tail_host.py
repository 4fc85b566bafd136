"""Treat this machine as the host of a stopped member, and commit its uncommitted WAL entries with Requorum's code."""

import hashlib
import subprocess
from dataclasses import dataclass, replace
from pathlib import Path, PurePosixPath
from typing import BinaryIO

from requorum.etcd.storage.backend import Db, read_image
from requorum.etcd.storage.data_dir import DataDir
from requorum.etcd.storage.errors import DataError
from requorum.etcd.storage.expected_state import Prediction
from requorum.etcd.storage.replayed import PendingWrites
from requorum.hosts.changes.wal import CommitWal, VerifyOnCopy
from requorum.hosts.diagnosis.assessment.survivor import candidates
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.operations.backup import BackupPaths
from requorum.hosts.operations.etcd import commit_wal
from requorum.hosts.storage.member_data import compute_expected_state, predict_keys, read_data
from requorum.remote import RemoteError
from requorum.remote.watch import with_watch
from requorum.run.change import ChangeFailedError
from tests.real_etcd.tail_cluster import Etcd
from tests.unit.builders import conf, facts
from tests.unit.local_shell import StreamsByFetch

PREDICTED, NOTHING, REFUSED, UNLIKE = "as predicted", "nothing to keep", "refused", "MISMATCH"


@dataclass(frozen=True)
class CommandResult:
    exit: int
    stdout: str
    stderr: str
    truncated: bool = False
    command: str = ""


class LocalHost(StreamsByFetch):
    """The part of Remote that committing a WAL needs. Its scripts cannot see this machine's other processes.

    `around` is a command prefix for each script.
    """

    name = "etcd-0.example.com"

    def __init__(self, etcd: Etcd, around: tuple[str, ...] = ()) -> None:
        self._path, self._around = etcd.path, around

    def run(
        self,
        script: str,
        *,
        seconds: float = 60,
        change: bool = False,
        clients_data: bool = False,
        stdin: bytes = b"",
        file: BinaryIO | None = None,
    ) -> CommandResult:
        isolated = ("unshare", "--mount", "--pid", "--fork", "--mount-proc", "--kill-child")
        no_unit = "systemctl() { :; }\n"  # hide this machine's own etcd unit, if it has one
        words = [*self._around, *isolated, "bash", "-c", no_unit + with_watch(script)]
        environment = {"PATH": self._path, "LC_ALL": "C"}
        done = subprocess.run(
            words,
            input=None if file else stdin.decode(),
            stdin=file,
            capture_output=True,
            text=True,
            timeout=seconds,
            check=False,
            env=environment,
        )
        return CommandResult(done.returncode, done.stdout, done.stderr)

    def fetch(self, script: str, to: Path, *, seconds: float, size: int = 0) -> str:
        with to.open("wb") as stream:
            words = ["bash", "-c", script]
            done = subprocess.run(words, stdout=stream, stderr=subprocess.PIPE, timeout=seconds, check=False)
        if done.returncode:
            raise RemoteError(self.name, expected="exit code 0", found=done.stderr.decode().strip(), advice="none")
        digest = hashlib.sha256()
        with to.open("rb") as fetched:
            while block := fetched.read(1 << 20):
                digest.update(block)
        return digest.hexdigest()


@dataclass(frozen=True)
class Outcome:
    """The result for one disk image: the number of entries `kept` above the commit index, or why that failed."""

    kept: int
    prediction: Prediction | None
    refused: str = ""
    unlike: str = ""
    is_partial: bool = False
    """The sandbox was asked only for the changes. `prediction` is always from the whole database."""

    @property
    def word(self) -> str:
        if self.unlike:
            return UNLIKE
        return REFUSED if self.refused else PREDICTED if self.prediction else NOTHING

    @property
    def description(self) -> str:
        return f"{self.word}: {self.unlike or self.refused or f'{self.kept} kept, partial={self.is_partial}, {self.prediction}'}"


def facts_of(data: Path) -> HostFacts:
    return facts(0, conf=conf(0, ETCD_DATA_DIR=str(data)))


def read(host: LocalHost, one: HostFacts) -> DataDir:
    db: Db | DataError
    try:
        db = read_image((Path(one.conf.data_dir) / "member/snap/db").read_bytes())
    except DataError as error:
        db = error
    return read_data(host, one.conf.wal_dir, one.conf.snap_dir, db, one.machine.etcd_version)  # type: ignore[arg-type]


def kept(etcd: Etcd, data: Path, around: tuple[str, ...] = ()) -> Outcome:
    """Commit an image's uncommitted WAL entries as the runbook does: read, predict, verify on a copy, append."""
    host, one = LocalHost(etcd, around), facts_of(data)
    one = replace(one, machine=replace(one.machine, etcd_version=etcd.version))
    found = read(host, one)
    if found.error:
        return Outcome(0, None, refused=found.error)
    [candidate] = candidates([replace(one, data=found)], keep_tail=True)
    if candidate.refusal:
        return Outcome(0, None, refused=candidate.refusal)
    if not found.has_tail:
        return Outcome(0, None)
    commit = found.last_keepable_index
    place = BackupPaths(PurePosixPath(f"{data}.backup"), "r1", None)
    try:
        prediction = predict_keys(host, one, found, commit)  # type: ignore[arg-type]
        proof = compute_expected_state(host, one, found, commit)  # type: ignore[arg-type]
        for change in commit_wal(one, found, place, whole=True, proof=proof):
            if isinstance(change, VerifyOnCopy | CommitWal):  # no unit runs this etcd, so there is none to fence
                change.do(host)
    except RemoteError as error:
        return Outcome(0, None, refused=error.found)
    except DataError as error:
        return Outcome(0, None, refused=str(error))
    except ChangeFailedError as error:
        return Outcome(0, None, unlike=str(error))
    return Outcome(commit - (found.commit or 0), prediction, is_partial=isinstance(proof.prediction, PendingWrites))
