"""A database that has not been written to is hashed while it is copied, and an archive is verified while it arrives."""

import hashlib
import os
import subprocess
import threading
import tracemalloc
from pathlib import Path

import pytest

from requorum.hosts.changes import fetch
from requorum.hosts.changes.backup import STATUS, CopyTree, SaveSnapshot, snapshot_status
from requorum.hosts.changes.fetch import FetchTree
from requorum.run.change import ChangeFailedError
from tests.unit.hosts.changes.backup_shells import HOST, SAVES, Garbled, Truncating, is_intact, shell, source, writing
from tests.unit.local_shell import LocalShell, stand_in

__all__ = ["shell", "source"]  # fixtures

LARGE = 1 << 30


def later(directory: Path) -> Path:
    """Add a fake `date` that is a minute ahead, so that no file was written recently, and a `cmp` that logs its calls."""
    stand_in(directory, "cmp", f'echo "$@" >> {directory}/compared; exec /usr/bin/cmp "$@"')
    return stand_in(directory, "date", "echo $(($(/bin/date +%s) + 60))")


def test_an_unchanged_database_is_not_read_again(tmp_path: Path, source: Path) -> None:
    assert CopyTree(HOST, str(source), str(tmp_path / "copy")).do(LocalShell(later(tmp_path / "bin")))
    assert not (tmp_path / "bin/compared").exists()
    assert (tmp_path / "copy/SHA256SUMS").read_text().count("./member/snap/db\n") == 1
    assert is_intact(tmp_path / "copy")


def test_the_wal_is_hashed_while_the_database_is(tmp_path: Path, source: Path) -> None:
    """The fake openssl finishes the database, which it gets on its input, only once it has been given the WAL."""
    (source / "member/wal/0.wal").write_bytes(bytes(2 << 20))
    os.mkfifo(tmp_path / "meeting")
    script = f"""exec 5<> {tmp_path}/meeting
if [ $# = 3 ]; then read -r -t 10 -u 5 && touch {tmp_path}/met; else echo >&5; fi
exec /usr/bin/openssl "$@\""""
    fakes = stand_in(later(tmp_path / "bin"), "openssl", script)
    with (tmp_path / "meeting").open("r+b", buffering=0):  # An open pipe keeps the line for a late reader.
        assert CopyTree(HOST, str(source), str(tmp_path / "copy")).do(LocalShell(fakes))
    assert (tmp_path / "met").exists()
    assert (tmp_path / "copy/SHA256SUMS").read_text().count("./member/wal/0.wal\n") == 1
    assert is_intact(tmp_path / "copy")


def test_the_comparison_does_not_wait_for_the_hash_of_the_wal(tmp_path: Path, source: Path) -> None:
    """The fake openssl waits for the comparison, and then writes to the database as a restarting etcd would."""
    (source / "member/wal/0.wal").write_bytes(bytes(2 << 20))
    fakes, compared = tmp_path / "bin", tmp_path / "compared"
    stand_in(fakes, "date", "echo 0")  # The database counts as recently written.
    stand_in(fakes, "cmp", f'/usr/bin/cmp "$@" && touch {compared}')
    wait = f"until [ -e {compared} ] || [ $SECONDS -gt 10 ]; do sleep 0.01; done"
    stand_in(fakes, "openssl", f'{wait}; echo more >> "{source}/member/snap/db"; exec /usr/bin/openssl "$@"')
    assert CopyTree(HOST, str(source), str(tmp_path / "copy")).do(LocalShell(fakes))
    assert is_intact(tmp_path / "copy")


def test_an_unreadable_copy_of_the_wal_fails_the_backup(tmp_path: Path, source: Path) -> None:
    (source / "member/wal/0.wal").write_bytes(bytes(2 << 20))
    fakes = stand_in(tmp_path / "bin", "openssl", "echo Input/output error >&2; exit 1")
    with pytest.raises(ChangeFailedError, match="Input/output error"):
        CopyTree(HOST, str(source), str(tmp_path / "copy")).do(LocalShell(fakes))
    assert not list(tmp_path.glob("copy*"))


def test_a_write_that_keeps_size_and_modification_time_is_noticed(tmp_path: Path, source: Path) -> None:
    db, once = source / "member/snap/db", tmp_path / "once"
    write = f'touch -r "{db}" {once}; printf X | dd of="{db}" conv=notrunc status=none; touch -r {once} "{db}"'
    stand_in(later(tmp_path / "bin"), "cp", f'/bin/cp "$@" || exit; [ -e {once} ] || {{ sleep 0.05; {write}; }}')
    assert CopyTree(HOST, str(source), str(tmp_path / "copy")).do(LocalShell(tmp_path / "bin"))
    assert (tmp_path / "copy/member/snap/db").read_bytes() == b"X" + (b"database" * 1000)[1:]
    assert is_intact(tmp_path / "copy")


def test_an_old_database_that_keeps_changing_fails_the_copy(tmp_path: Path, source: Path) -> None:
    shell = writing(later(tmp_path / "bin"), source / "member/snap/db", 99)
    with pytest.raises(ChangeFailedError, match="changed or could not be copied"):
        CopyTree(HOST, str(source), str(tmp_path / "copy")).do(shell)


def test_a_short_copy_is_not_accepted(tmp_path: Path, source: Path) -> None:
    stand_in(later(tmp_path / "bin"), "cp", f'/bin/cp "$@" && truncate -s 100 {tmp_path}/copy.part/member/snap/db')
    with pytest.raises(ChangeFailedError, match="changed or could not be copied"):
        CopyTree(HOST, str(source), str(tmp_path / "copy")).do(LocalShell(tmp_path / "bin"))


def test_a_write_error_of_the_early_sync_fails_the_copy(tmp_path: Path, source: Path) -> None:
    once = tmp_path / "once"
    fakes = stand_in(tmp_path / "bin", "sync", f"[ -e {once} ] && exit; touch {once}; echo I/O error >&2; exit 1")
    with pytest.raises(ChangeFailedError, match="I/O error"):
        CopyTree(HOST, str(source), str(tmp_path / "copy")).do(LocalShell(fakes))
    assert not list(tmp_path.glob("copy*"))


@pytest.mark.parametrize("file", ["member/snap/db", "snapshot.db"])
def test_the_saved_status_is_used_until_the_file_changes(tmp_path: Path, source: Path, file: str) -> None:
    calls, to = tmp_path / "calls", tmp_path / "copy"
    stand_in(tmp_path / "bin", "etcdctl", SAVES)
    shell = LocalShell(stand_in(tmp_path / "bin", "etcdutl", f"echo >> {calls}; wc -l < {calls}"))
    if file == "snapshot.db":
        SaveSnapshot(HOST, str(to), saves_status=True).do(shell)
    else:
        CopyTree(HOST, str(source), str(to), saves_status=True).do(shell)
    assert is_intact(to)
    assert FetchTree(HOST, str(to), str(tmp_path / "it.tar.gz")).do(shell)
    assert shell.run(snapshot_status(str(to / file)), seconds=30).stdout == "1\n"
    (to / file).write_text("damaged")
    assert shell.run(snapshot_status(str(to / file)), seconds=30).stdout == "2\n"


def test_a_failed_status_is_not_saved(tmp_path: Path, source: Path) -> None:
    shell = LocalShell(stand_in(tmp_path / "bin", "etcdutl", "echo half; echo bad page >&2; exit 1"))
    assert CopyTree(HOST, str(source), str(tmp_path / "copy"), saves_status=True).do(shell)
    assert not (tmp_path / "copy" / STATUS).exists()
    result = shell.run(snapshot_status(f"{tmp_path}/copy/member/snap/db"), seconds=30)
    assert (result.exit, result.stderr) == (1, "bad page\n")


@pytest.mark.parametrize("version", ["3.6.0", "3.10.1"])
def test_a_new_etcdctl_does_not_replace_etcdutl(tmp_path: Path, source: Path, version: str) -> None:
    """Like etcdctl 3.6, the fake prints its help for an unknown subcommand, and succeeds."""
    script = f'[ "$1" = version ] && echo "etcdctl version: {version}" || echo "Manages etcd node snapshots"'
    shell, to = LocalShell(stand_in(tmp_path / "bin", "etcdctl", script), alone=True), tmp_path / "copy"
    CopyTree(HOST, str(source), str(to), saves_status=True).do(shell)
    assert not (to / STATUS).exists()
    result = shell.run(snapshot_status(f"{to}/member/snap/db"), seconds=30)
    assert (result.exit, result.stdout) == (127, "")
    assert f"expected etcdutl on this host; found only etcdctl {version}," in result.stderr


def test_an_old_etcdctl_does_not_rewrite_the_backup(tmp_path: Path, source: Path) -> None:
    """Like etcdctl 3.2.21, the fake writes to a database whose header has no free list."""
    (source / "member/snap/db").write_bytes(bytes(48) + b"\xff" * 8)
    script = '[ "$1" = version ] && echo "etcdctl version: 3.2.21" || { echo more >> "$3"; echo read; }'
    shell, to = LocalShell(stand_in(tmp_path / "bin", "etcdctl", script), alone=True), tmp_path / "backup/copy"
    CopyTree(HOST, str(source), str(to)).do(shell)
    assert shell.run(snapshot_status(f"{to}/member/snap/db"), seconds=30).stdout == "read\n"
    assert is_intact(to)
    assert os.listdir(to.parent) == ["copy"]


@pytest.fixture
def change(tmp_path: Path, source: Path, shell: LocalShell) -> FetchTree:
    (source / "member/snap/db").write_bytes(b"database" * 500_000)
    (source / "member/wal/0.wal").write_bytes(b"log" + bytes(1 << 20))
    CopyTree(HOST, str(source), str(tmp_path / "copy")).do(shell)
    return FetchTree(HOST, str(tmp_path / "copy"), str(tmp_path / "run/data.tar.gz"), size=LARGE)


def test_an_uncompressed_transfer_gives_an_ordinary_archive(
    change: FetchTree, shell: LocalShell, tmp_path: Path
) -> None:
    assert change.download(shell) == hashlib.sha256(Path(change.to).read_bytes()).hexdigest()
    assert "gzip" not in shell.asked[-1]
    assert change.is_intact()
    subprocess.run(["tar", "-xzf", change.to], cwd=tmp_path / "run", check=True)
    assert is_intact(tmp_path / "run")


@pytest.mark.parametrize("host", [Garbled, Truncating])
def test_damage_to_an_uncompressed_transfer_is_found(change: FetchTree, host: type[LocalShell]) -> None:
    with pytest.raises(ChangeFailedError, match=r"truncated or damaged|does not match the host's checksums"):
        change.do(host())
    assert os.listdir(Path(change.to).parent) == []


def test_a_slow_link_gets_compression(change: FetchTree, shell: LocalShell, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(fetch, "TRIAL_SECONDS", 0)
    monkeypatch.setattr(fetch, "SLOW_LINK", 1e18)
    assert change.do(shell)
    assert change.is_intact()
    assert os.path.getsize(change.to) < 100_000


def test_a_cancelled_fetch_leaves_nothing(change: FetchTree, shell: LocalShell) -> None:
    cancelled = threading.Event()
    cancelled.set()
    with pytest.raises(fetch.FetchCancelledError):
        change.download(shell, cancelled)
    assert os.listdir(Path(change.to).parent) == []


def test_memory_does_not_grow_with_the_archive(tmp_path: Path, shell: LocalShell) -> None:
    copy = tmp_path / "copy"
    copy.mkdir()
    (copy / "db").write_bytes(content := b"x" * (48 << 20))
    (copy / "SHA256SUMS").write_text(f"{hashlib.sha256(content).hexdigest()}  ./db\n")
    tracemalloc.start()
    try:
        FetchTree(HOST, str(copy), str(tmp_path / "it.tar.gz"), size=LARGE).do(shell)
        assert tracemalloc.get_traced_memory()[1] < 16 << 20
    finally:
        tracemalloc.stop()


@pytest.mark.parametrize("flush_exit", [0, 1])
def test_a_growing_snapshot_is_flushed_and_a_write_error_fails_it(tmp_path: Path, flush_exit: int) -> None:
    """Linux reports a write error only once, so etcdctl's own flush may not see it."""
    flushed, to = tmp_path / "flushed", tmp_path / "snapshot"
    waits = f"&& timeout 30 sh -c 'until [ -e {flushed} ]; do sleep 0.05; done' && mv"
    fakes = stand_in(tmp_path / "bin", "etcdctl", SAVES.replace("&& mv", waits))
    stand_in(fakes, "dd", f'/bin/dd "$@" && touch {flushed} && exit {flush_exit}')
    if flush_exit:
        with pytest.raises(ChangeFailedError):
            SaveSnapshot(HOST, str(to)).do(LocalShell(fakes))
        assert list(to.iterdir()) == []
    else:
        assert SaveSnapshot(HOST, str(to)).do(LocalShell(fakes))
        assert (to / "snapshot.db").read_text() == "snapshot"
