"""Putting files back, with real bash and files. The etcd is a fake: a `sleep` that has a database and a WAL open."""

import shutil
import signal
import subprocess
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

import pytest

from requorum.hosts.changes.put_back import PutBackOpenFiles
from requorum.run.change import Change

OPEN = {"snap/db": "database", "wal/0-0.wal": "first", "wal/1-9.wal": "second"}
ALL = {**OPEN, "snap/2-5.snap": "snapshot"}


def write(directory: Path, files: dict[str, str]) -> None:
    for name, text in files.items():
        (directory / name).parent.mkdir(parents=True, exist_ok=True)
        (directory / name).write_text(text, encoding="utf-8")


def read(directory: Path) -> dict[str, str]:
    return {str(path.relative_to(directory)): path.read_text(encoding="utf-8") for path in directory.glob("*/*")}


def status(process: subprocess.Popen[bytes]) -> list[str]:
    return Path(f"/proc/{process.pid}/stat").read_text(encoding="utf-8").split()


def apply(change: Change, before: str = "") -> subprocess.CompletedProcess[str]:
    script = f"{before}\n{change.script()}"
    return subprocess.run(["bash", "-c", script], capture_output=True, text=True, timeout=60, check=False)


@pytest.fixture
def member(tmp_path: Path) -> Path:
    write(path := tmp_path / "etcd data/member", ALL)
    return path


@pytest.fixture
def fake_etcd(member: Path) -> Iterator[subprocess.Popen[bytes]]:
    files = [(member / name).open("rb") for name in OPEN]
    with subprocess.Popen(["sleep", "120"], pass_fds=[file.fileno() for file in files]) as process:
        for file in files:
            file.close()
        yield process
        process.kill()


@pytest.fixture
def change(member: Path, fake_etcd: subprocess.Popen[bytes]) -> PutBackOpenFiles:
    data = str(member.parent)
    return PutBackOpenFiles("h", data, f"{member}/wal", f"{data}/aside", fake_etcd.pid, int(status(fake_etcd)[21]))


@pytest.mark.parametrize(
    ("fault", "expected"),
    [('rm -r "$PWD"', OPEN), ("mv member old", ALL), ("rm -r member/wal", ALL), ("rm member/snap/db", ALL)],
)
def test_open_files_are_put_back_once(
    member: Path, fake_etcd: subprocess.Popen[bytes], change: Change, fault: str, expected: dict[str, str]
) -> None:
    subprocess.run(["bash", "-c", fault], cwd=member.parent, check=True)
    assert [apply(change).stdout for _ in "12"] == ["requorum: done\n", "requorum: already applied\n"]
    assert (read(member), fake_etcd.poll()) == (expected, -signal.SIGKILL)


def test_files_in_the_way_are_kept_and_not_mixed_in(member: Path, change: PutBackOpenFiles) -> None:
    shutil.rmtree(member)
    write(member, other := {"snap/db": "a", "snap/1-1.snap": "b", "wal/7-7.wal": "c"})
    assert apply(change).returncode == 0
    assert (read(member), read(Path(change.aside))) == (OPEN, other)


def test_process_continues_if_the_copy_fails(member: Path, fake_etcd: subprocess.Popen[bytes], change: Change) -> None:
    shutil.rmtree(member)
    assert apply(change, "ulimit -c 0 -f 0").returncode == 1
    assert status(fake_etcd)[2] in "RS"
    assert (apply(change).returncode, read(member)) == (0, OPEN)


def test_reused_process_id_is_left_alone(fake_etcd: subprocess.Popen[bytes], change: PutBackOpenFiles) -> None:
    assert "has exited" in apply(replace(change, started=1)).stderr
    assert status(fake_etcd)[2] in "RSD"
