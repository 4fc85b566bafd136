"""Which hosts get the snapshot and the sandbox, and what a refusal leaves on them. The sandbox itself is a fake."""

import hashlib
import subprocess
from dataclasses import dataclass, replace
from pathlib import Path, PurePosixPath
from types import SimpleNamespace
from typing import BinaryIO, cast

import pytest

from requorum.etcd.snapshot import Snapshot
from requorum.hosts.procedures.restore import trial as snapshot_trial
from requorum.hosts.procedures.restore.trial import distribute_snapshot
from requorum.hosts.recovery.run import Run
from requorum.remote import ConnectionLostError
from requorum.remote.watch import with_watch
from tests.unit.builders import facts, machine, name
from tests.unit.local_shell import Said

CONTENT = b"snapshot" * 1000
DIRECTORY = "/the-backup-directory"
SERVED = Said(0, '{"count":5}', "")


@dataclass
class FakeHost:
    """Runs scripts with the local bash, with a backup directory of its own."""

    name: str
    directory: Path
    sandbox: Said = SERVED
    drops_uploads: bool = False
    sandboxes: int = 0
    uploads: int = 0

    def run(self, script: str, *, seconds: float, file: BinaryIO | None = None, change: bool = False) -> Said:
        if "unshare" in script:
            assert self.files(), "the sandbox needs the snapshot"
            self.sandboxes += 1
            return self.sandbox
        if file and self.drops_uploads:
            raise ConnectionLostError(self.name, expected="a result", found="the connection ended", advice="Rerun.")
        self.uploads += bool(file)
        command = ["bash", "-c", with_watch(script).replace(DIRECTORY, str(self.directory))]
        done = subprocess.run(command, stdin=file or subprocess.DEVNULL, capture_output=True, text=True, check=False)
        return Said(done.returncode, done.stdout, done.stderr)

    def files(self) -> list[bytes]:
        return [path.read_bytes() for path in self.directory.glob("*")]


@pytest.fixture
def hosts(tmp_path: Path) -> list[FakeHost]:
    return [FakeHost(name(n), tmp_path / name(n)) for n in range(3)]


def distribute(hosts: list[FakeHost], mode: str = "recovery") -> tuple[list[tuple[str, str]], list[str]]:
    """The last host has another etcd than the first two."""
    local = hosts[0].directory.with_name("local.db")
    local.write_bytes(CONTENT)
    snapshot = Snapshot("a.db", len(CONTENT), hashlib.sha256(CONTENT).hexdigest(), 9, 5, local_path=str(local))
    reached = {name(n): facts(n) for n in range(3)}
    reached[name(2)] = replace(reached[name(2)], machine=machine(2, etcd_version="3.4.30"))
    run = SimpleNamespace(
        mode=mode,
        current_diagnosis=SimpleNamespace(snapshot=snapshot, restore=None),
        reached=reached,
        remotes={host.name: host for host in hosts},
        hosts=lambda role: tuple(reached),
        inventory=SimpleNamespace(backup=SimpleNamespace(directory=PurePosixPath(DIRECTORY))),
    )
    problems, notes = distribute_snapshot(cast(Run, run))
    return [(problem.code, problem.host) for problem in problems], notes


def test_every_host_gets_the_file_once_and_every_version_a_sandbox(hosts: list[FakeHost]) -> None:
    problems, notes = distribute(hosts)
    assert (problems, len(notes)) == ([], 2)
    assert [(host.files(), host.sandboxes) for host in hosts] == [([CONTENT], 1), ([CONTENT], 0), ([CONTENT], 1)]
    assert distribute(hosts)[0] == []
    assert [host.uploads for host in hosts] == [1, 1, 1]


def test_a_host_without_a_sandbox_gets_the_file_last(hosts: list[FakeHost], monkeypatch: pytest.MonkeyPatch) -> None:
    send = snapshot_trial.Upload.send
    complete_before = {}

    def record_and_send(upload: snapshot_trial.Upload) -> None:
        complete_before[upload.remote.name] = [host.name for host in hosts if any(host.directory.glob("*.db"))]
        send(upload)

    monkeypatch.setattr(snapshot_trial.Upload, "send", record_and_send)
    assert distribute(hosts)[0] == []
    assert complete_before[name(1)] == [name(0), name(2)]


@pytest.mark.parametrize("sandbox", [Said(1, "", "panic: bad page"), Said(137, "", ""), Said(0, '{"count":4}', "")])
def test_a_rejected_snapshot_leaves_nothing(hosts: list[FakeHost], sandbox: Said) -> None:
    hosts[2].sandbox = sandbox
    assert distribute(hosts)[0] == [("snapshot-rejected", name(2))]
    assert not any(host.directory.exists() for host in hosts)


@pytest.mark.parametrize("failing", [0, 1])
def test_a_failed_upload_leaves_nothing(hosts: list[FakeHost], failing: int) -> None:
    hosts[failing].drops_uploads = True
    assert distribute(hosts)[0] == [("snapshot-upload-failed", name(failing))]
    assert not any(host.directory.exists() for host in hosts)


@pytest.mark.parametrize("mode", ["plan", "preconditions"])
def test_only_a_recovery_writes(hosts: list[FakeHost], mode: str) -> None:
    assert distribute(hosts, mode)[0] == []
    assert not any(host.directory.exists() or host.sandboxes for host in hosts)


def test_space_is_checked_before_any_upload(hosts: list[FakeHost], monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(snapshot_trial, "SANDBOX_EXTRA", 10**18)
    assert distribute(hosts)[0] == [("snapshot-no-space", name(0)), ("snapshot-no-space", name(2))]
    assert not any(host.uploads for host in hosts)
