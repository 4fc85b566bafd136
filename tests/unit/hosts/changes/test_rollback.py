"""Restore a WAL, really run with bash. What etcd has written since the commit is never discarded."""

import os
import shlex
import struct
import subprocess
import time
from collections.abc import Iterator
from pathlib import Path

import pytest

from requorum.hosts.changes import wal
from requorum.hosts.changes.service import RunEtcd
from requorum.hosts.changes.wal import RestoreWal, wal_written_since
from requorum.hosts.facts.machine import system as machine
from requorum.hosts.facts.machine.system import COMMITTED
from requorum.run.change import ChangeFailedError
from tests.unit.builders import name
from tests.unit.local_shell import LocalShell, in_data_dir, stand_in

HOST = name(0)
SEGMENT, OFFSET, SIZE = "0000000000000001-0000000000000064.wal", 96, 4096
RECORDS = bytes(range(1, OFFSET + 1))


def record(body: bytes) -> bytes:
    """Return one frame as etcd writes it: the length, with the padding in its highest byte, and the body."""
    padding = -len(body) % 8
    length = len(body) | ((0x80 | padding) << 56 if padding else 0)
    return struct.pack("<Q", length) + body + bytes(padding)


@pytest.fixture
def shell(monkeypatch: pytest.MonkeyPatch) -> LocalShell:
    """Return a shell that sees no etcd process, whatever else runs on this machine."""
    monkeypatch.setattr(wal, "IS_RUNNING", "etcd_lives() { return 1; }\n")
    return LocalShell()


class Log:
    """A WAL whose newest segment has one appended record, and the saved original of that segment."""

    def __init__(self, directory: Path, body: bytes, *, since: bytes | None = None) -> None:
        self.wal, self.aside = directory / "member" / "wal", directory / "openshift-backup-requorum-r1" / "wal"
        self.wal.mkdir(parents=True, exist_ok=True)
        self.aside.mkdir(parents=True)
        self.saved = self.aside / f"{SEGMENT}.{OFFSET}"
        self.saved.write_bytes(RECORDS.ljust(SIZE, b"\0"))
        segment = self.wal / SEGMENT
        segment.write_bytes((RECORDS + record(body)).ljust(SIZE, b"\0"))
        known = subprocess.run(["stat", "-c", "%i %y", segment], capture_output=True, text=True, check=True)
        (self.aside / COMMITTED).write_text(known.stdout)
        if since is not None:
            time.sleep(0.01)  # one tick of the file system's clock
            segment.write_bytes((RECORDS + record(body) + since).ljust(SIZE, b"\0"))

    @property
    def change(self) -> RestoreWal:
        return RestoreWal(HOST, str(self.wal), str(self.aside))

    def written_since(self) -> str:
        script = wal_written_since(str(self.wal), str(self.aside))
        return subprocess.run(["bash", "-c", script], capture_output=True, text=True, check=True).stdout


@pytest.mark.parametrize("body", [b"\x08\x02 hard state", b"eight by", b"\x08\x02\x10\n\x00\x00"])
def test_the_original_segment_is_restored(tmp_path: Path, shell: LocalShell, body: bytes) -> None:
    log = Log(tmp_path, body)
    assert log.written_since() == ""
    assert log.change.do(shell)
    assert (log.wal / SEGMENT).read_bytes() == RECORDS.ljust(SIZE, b"\0")
    assert os.listdir(tmp_path) == ["member"]
    assert not log.change.do(shell)


@pytest.mark.parametrize("since", [record(b"a vote"), b""], ids=["a vote", "only a start"])
def test_a_wal_that_etcd_wrote_to_is_not_restored(tmp_path: Path, shell: LocalShell, since: bytes) -> None:
    """With pre-vote (3.5) a start writes no record, but still applies the committed entries to the database."""
    log = Log(tmp_path, b"hard state", since=since)
    before = (log.wal / SEGMENT).read_bytes()
    assert log.written_since() == f"{SEGMENT}\n"
    with pytest.raises(ChangeFailedError, match="etcd has written to these WAL segments"):
        log.change.do(shell)
    assert (log.wal / SEGMENT).read_bytes() == before
    assert log.saved.exists()


@pytest.fixture
def fast(tmp_path: Path) -> Iterator[Path]:
    """Yield a separate file system for the WAL, with `member/wal` as a symlink to it. Needs root."""
    directory, wal = tmp_path / "fast", tmp_path / "member" / "wal"
    directory.mkdir()
    done = subprocess.run(
        ["mount", "-t", "tmpfs", "-o", "size=1m", "fast", directory], capture_output=True, check=False
    )
    if done.returncode != 0:
        pytest.skip(f"cannot mount a file system here: {done.stderr.decode().strip()}")
    wal.parent.mkdir()
    wal.symlink_to(directory)
    yield directory
    subprocess.run(["umount", directory], check=True)


@pytest.mark.parametrize("cut", ["in the copy", 'sync "$new"', 'mv -fT "$new"', 'rm -f "$saved"'])
def test_a_wal_on_a_separate_disk_is_restored_atomically(
    tmp_path: Path, fast: Path, shell: LocalShell, cut: str
) -> None:
    """Regression: across file systems `mv` deletes the segment before copying, so a kill left a torn WAL."""
    log = Log(tmp_path, b"hard state")
    original, committed = log.saved.read_bytes(), (fast / SEGMENT).read_bytes()
    script = log.change.script()
    if cut == "in the copy":
        killed = f"ulimit -f 1\n{script}"  # in KiB: a process that writes a larger file is killed
    else:
        before, _, loop = script.rpartition("for saved in")
        assert cut in loop
        killed = f"{before}for saved in{loop.replace(cut, f'kill -9 $$; {cut}', 1)}"
    assert shell.run(f"bash -c {shlex.quote(killed)}", seconds=60).exit != 0
    assert (fast / SEGMENT).read_bytes() == (original if cut.startswith("rm") else committed)
    assert log.saved.read_bytes() == original
    assert log.written_since() == ""
    survey = in_data_dir(tmp_path, machine.command("/backup"))
    seen = machine.parse(shell.run(survey, seconds=30).stdout)
    assert (seen.saved_segment, seen.ran_after_commit) == (str(log.saved), ())
    assert log.change.do(shell)
    assert (fast / SEGMENT).read_bytes() == original
    assert (sorted(os.listdir(tmp_path)), os.listdir(fast)) == (["fast", "member"], [SEGMENT])


@pytest.mark.parametrize("exit_code", [0, 1])
def test_after_a_manual_restore_only_the_directory_is_removed(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, exit_code: int
) -> None:
    """Requorum advises that restore before a manual start. The WAL is then left alone, even if etcd is running."""
    monkeypatch.setattr(wal, "IS_RUNNING", f"etcd_lives() {{ return {exit_code}; }}\n")
    log = Log(tmp_path, b"hard state")
    log.saved.rename(log.wal / SEGMENT)
    assert log.written_since() == ""
    assert log.change.do(LocalShell())
    assert (os.listdir(tmp_path), os.listdir(log.wal)) == (["member"], [SEGMENT])


def test_a_different_or_missing_segment_is_reported(tmp_path: Path, shell: LocalShell) -> None:
    log = Log(tmp_path, b"hard state")
    (log.wal / SEGMENT).write_bytes((b"x" * OFFSET + record(b"hard state")).ljust(SIZE, b"\0"))
    assert log.written_since() == f"{SEGMENT}\n"
    (log.wal / SEGMENT).unlink()
    assert log.written_since() == f"{SEGMENT} (missing)\n"


def test_a_commit_interrupted_before_the_replacement_is_cleaned_up(tmp_path: Path, shell: LocalShell) -> None:
    """The segment and its saved original are still one file, and part of the new segment exists."""
    log = Log(tmp_path, b"hard state")
    (log.wal / SEGMENT).unlink()
    (log.wal / SEGMENT).hardlink_to(log.saved)
    (log.wal / "requorum.tmp").touch()
    (log.aside / COMMITTED).touch()
    assert log.written_since() == ""
    assert log.change.do(shell)
    assert (log.wal / SEGMENT).read_bytes() == RECORDS.ljust(SIZE, b"\0")
    assert (os.listdir(tmp_path), os.listdir(log.wal)) == (["member"], [SEGMENT])


def test_the_wal_is_not_restored_while_etcd_runs(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(wal, "IS_RUNNING", "etcd_lives() { return 0; }\n")
    log = Log(tmp_path, b"hard state")
    with pytest.raises(ChangeFailedError, match="etcd is running"):
        log.change.do(LocalShell())
    assert log.saved.exists()


def test_run_etcd_does_not_wait_for_a_leader(tmp_path: Path) -> None:
    """Without quorum, systemd reports `activating` for as long as etcd runs."""
    stand_in(
        tmp_path / "bin",
        "systemctl",
        f"""cd {tmp_path}
case "$*" in
  start*) touch started; (exec -a etcd sleep 5 >/dev/null 2>&1) & ;;
  *MainPID*) [ -e started ] && echo MainPID=7 || echo MainPID=0;;
esac""",
    )
    shell = LocalShell(tmp_path / "bin")
    change = RunEtcd(HOST)
    script = change.script().replace("[0-9]*/comm", "self/comm").replace("$name == etcd", "$name != etcd")
    first = shell.run(script, seconds=10)
    assert first.stdout == "requorum: done\n", first.stderr
    assert shell.run(script, seconds=10).stdout.endswith("requorum: already applied\n")
