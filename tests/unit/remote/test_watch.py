"""A script that reports progress runs for as long as it makes some, and no longer."""

import time
from collections.abc import Iterator
from pathlib import Path

import pytest

from requorum.common import progress
from requorum.hosts.recovery.joins import join as catch_up
from requorum.remote import CommandEnded, DeadlineError, Remote, client, script
from requorum.remote.channel import CappedBuffer
from requorum.remote.watch import Reports, watch_read
from tests.unit.remote.loopback_sshd import becomes_true


@pytest.fixture
def updates() -> Iterator[list[progress.Update]]:
    seen: list[progress.Update] = []
    with progress.listening(seen.append):
        yield seen


@pytest.fixture
def no_grace(monkeypatch: pytest.MonkeyPatch) -> None:
    """Bring the control node's own deadline close to the host's."""
    monkeypatch.setattr(client, "GRACE_SECONDS", 0)
    monkeypatch.setattr(script, "KILL_SECONDS", 1)


@pytest.mark.usefixtures("no_grace")
def test_growing_work_outlives_its_deadline(
    remote: Remote, tmp_path: Path, updates: list[progress.Update], reported: list[CommandEnded]
) -> None:
    grow = f"grow() {{ for _ in $(seq 12); do printf 12345 >> {tmp_path}/f.part; sleep 0.5; done; echo bad >&2; return 3; }}"
    result = remote.run(f"{grow}\nrq_watch_size 'Copy the data' 60 {tmp_path}/f grow", seconds=3)
    assert (result.exit, result.stderr, reported[0].stderr) == (3, "bad\n", "bad\n")
    assert {(one.title, one.host, one.total) for one in updates} == {("Copy the data", remote.name, 60)}
    assert 0 < updates[0].done < updates[-1].done <= 60
    assert updates[-1].has_ended


def test_stalled_work_is_killed(remote: Remote, tmp_path: Path, updates: list[progress.Update]) -> None:
    stall = f"stall() {{ echo 1 > {tmp_path}/f; (trap '' TERM; echo $BASHPID > {tmp_path}/pid; exec sleep 60); }}"
    with pytest.raises(DeadlineError, match="to end or make progress within 2 s"):
        remote.run(f"{stall}\nrq_watch_size Copy 0 {tmp_path}/f stall", seconds=2)
    command_line = Path(f"/proc/{(tmp_path / 'pid').read_text().strip()}/cmdline")
    assert becomes_true(lambda: not (command_line.exists() and command_line.read_bytes()))
    assert updates[-1].has_ended


def test_a_quick_command_keeps_its_streams_and_reports_nothing(remote: Remote, updates: list[progress.Update]) -> None:
    result = remote.run("set -eu; rq_watch_read Read 0 cat; wait; echo end", stdin=b"input\n", seconds=20)
    assert (result.exit, result.stdout, result.stderr, updates) == (0, "input\nend\n", "", [])


@pytest.mark.usefixtures("no_grace")
def test_a_download_over_a_slow_link(
    remote: Remote, updates: list[progress.Update], monkeypatch: pytest.MonkeyPatch
) -> None:
    """The output fills the channel, with which the progress lines have to share it."""
    size, write = 10_000_000, CappedBuffer.write

    def write_slowly(buffer: CappedBuffer, data: bytes) -> None:
        time.sleep(len(data) / 1_200_000)
        write(buffer, data)

    monkeypatch.setattr(CappedBuffer, "write", write_slowly)
    result = remote.run(watch_read("Fetch", size, f"head -c {size} /dev/zero"), seconds=4)
    assert (result.exit, len(result.stdout_bytes)) == (0, size)
    assert len({one.done for one in updates}) >= 3


@pytest.mark.parametrize("step", [1, 7, 1000])
def test_progress_lines_are_found_however_the_stream_is_cut(updates: list[progress.Update], step: int) -> None:
    data = b"one\nunfinished requorum-progress 5 9 Copy it\nline\nrequorum-progress x\nrequorum-progress end 9 Copy it\nlast"
    rest = CappedBuffer(1000)
    reports = Reports("a", rest)
    for at in range(0, len(data), step):
        reports.write(data[at : at + step])
    assert (updates[-1].title, updates[-1].done, updates[-1].total, updates[-1].has_ended) == ("Copy it", 5, 9, True)
    reports.close()
    assert rest.data == b"one\nunfinished line\nrequorum-progress x\nlast"


def test_a_joiner_reports_its_largest_file(
    remote: Remote, tmp_path: Path, updates: list[progress.Update], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(catch_up, "POLL_SECONDS", 0.1)
    snap = tmp_path / "snap"
    with catch_up.showing_growth(remote, str(snap), 1000):
        snap.mkdir()
        (snap / "db").write_bytes(bytes(20))
        (snap / "tmp123").write_bytes(bytes(600))
        assert becomes_true(lambda: updates[-1].done == 600)
    assert updates[-1].has_ended
