"""One run at a time: running owners, killed owners with running workers, and zombies."""

import os
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from requorum.hosts.changes.service import StartEtcd, StopEtcd
from requorum.plugin.controller import LOCK_SECONDS
from requorum.remote import script as wire
from requorum.remote.client import GRACE_SECONDS
from requorum.remote.control_lock import Lock, LockedError, start_time

OWNER = """
import sys
from pathlib import Path
from requorum.remote.control_lock import Lock
held = Lock(Path(sys.argv[1])).{how}
print("has it", flush=True)
sys.stdin.readline()
"""
Start = Callable[[str], "subprocess.Popen[str]"]


@pytest.fixture
def path(tmp_path: Path) -> Path:
    return tmp_path / "locks" / "prod.lock"


@pytest.fixture
def start(path: Path) -> Iterator[Start]:
    """Yield a function that starts a process, which takes or shares the lock and keeps it until told to exit."""
    started: list[subprocess.Popen[str]] = []

    def begin(how: str) -> subprocess.Popen[str]:
        argv = [sys.executable, "-c", OWNER.format(how=how), str(path)]
        process = subprocess.Popen(argv, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
        started.append(process)
        assert process.stdout
        assert process.stdout.readline() == "has it\n"
        return process

    yield begin
    for process in started:
        process.kill()
        process.communicate()


TAKE = 'take("bob@desk", seconds=1)'


def test_the_lock_is_taken_shared_and_released(path: Path) -> None:
    lock = Lock(path)
    held = lock.take("ada@desk", seconds=1)
    shared = lock.share()
    assert path.read_text().endswith("ada@desk\n")
    held.close()
    shared.close()
    lock.take("eve@desk", seconds=1).close()
    assert path.read_text().splitlines()[-1].endswith("eve@desk")
    assert len(path.read_text().splitlines()) == 1


def test_a_running_owner_blocks_a_new_run_at_once(path: Path, start: Start) -> None:
    owner = start(TAKE)
    started_at = time.monotonic()
    with pytest.raises(LockedError, match=f"bob@desk, process {owner.pid}"):
        Lock(path).take("ada@desk", seconds=30)
    assert time.monotonic() - started_at < 5
    assert "bob@desk" in path.read_text()


def test_a_killed_owner_leaves_no_lock(path: Path, start: Start) -> None:
    owner = start(TAKE)
    owner.kill()
    owner.wait()
    Lock(path).take("ada@desk", seconds=1).close()


def test_workers_of_a_killed_owner_are_waited_for(path: Path, start: Start) -> None:
    owner, worker = start(TAKE), start("share()")
    owner.kill()
    owner.wait()
    with pytest.raises(LockedError, match=r"workers of a killed run \(bob@desk\) did not exit within 0 s"):
        Lock(path).take("ada@desk", seconds=0.3)
    worker.communicate("\n")
    Lock(path).take("ada@desk", seconds=5).close()


def test_a_zombie_does_not_count_as_a_running_owner(path: Path, start: Start) -> None:
    """The owner was killed, and its parent has not reaped it yet."""
    owner, worker = start(TAKE), start("share()")
    owner.kill()
    os.waitid(os.P_PID, owner.pid, os.WEXITED | os.WNOWAIT)
    with pytest.raises(LockedError, match="workers of a killed run"):
        Lock(path).take("ada@desk", seconds=0.2)
    worker.communicate("\n")
    Lock(path).take("ada@desk", seconds=5).close()


def test_a_reused_pid_is_not_the_owner(path: Path, start: Start) -> None:
    path.parent.mkdir()
    start("share()")
    path.write_text(f"{os.getpid()} 1 bob@desk\n")
    with pytest.raises(LockedError, match="workers of a killed run"):
        Lock(path).take("ada@desk", seconds=0.2)


def test_an_owner_on_another_machine_blocks_a_new_run_at_once(path: Path, start: Start) -> None:
    """The reports directory is shared, so the owner's process cannot be checked from this machine."""
    path.parent.mkdir()
    start("share()")
    path.write_text("4242424@other-desk 123 run r1 by bob@other-desk\n")
    started_at = time.monotonic()
    with pytest.raises(LockedError, match="run r1 by bob@other-desk, process 4242424 on other-desk") as refused:
        Lock(path, option="--to").take("ada@desk", seconds=30)
    assert refused.value.advice.endswith("another directory with --to.")
    assert time.monotonic() - started_at < 5


def test_a_worker_that_comes_too_late_is_refused(path: Path, start: Start) -> None:
    path.parent.mkdir()
    start("path.open('a'); import fcntl; fcntl.flock(held, fcntl.LOCK_EX)")
    with pytest.raises(LockedError, match="another one has started"):
        Lock(path).share()


def test_a_new_run_waits_longer_than_a_worker_can_start_or_stop_etcd() -> None:
    for change in (StopEtcd("a"), StartEtcd("a")):
        on_the_host = change.seconds + 30 + wire.KILL_SECONDS  # 30: what Change.do adds
        assert on_the_host + wire.LOCK_SECONDS + GRACE_SECONDS <= LOCK_SECONDS


def test_an_unwritable_lock_is_reported(path: Path) -> None:
    """In practice a full disk or another operator's file. Here it is a directory, which root cannot write either."""
    path.mkdir(parents=True)
    with pytest.raises(LockedError, match=r"prod\.lock cannot be written: Is a directory"):
        Lock(path).take("ada@desk", seconds=1)


def test_without_proc_a_running_process_differs_from_one_that_has_ended(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("requorum.remote.control_lock._PROC", tmp_path)
    with subprocess.Popen(["cat"], stdin=subprocess.PIPE) as process:
        [started] = start_time(process.pid).split()
        assert start_time(process.pid) == started
    assert start_time(process.pid) == ""
