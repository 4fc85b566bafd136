"""The host lock is held by an open connection, freed when that ends, and checked before every change."""

import pickle
import shlex
import subprocess
import sys
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from requorum.inventory import EtcdHost
from requorum.remote import Remote, RemoteError
from requorum.remote import lock as hostlock
from requorum.remote import script as wire
from requorum.remote.lock import FREE, HostLock, Owner
from tests.unit.remote.loopback_sshd import Sshd, becomes_true

DOCS = Path(__file__).parents[3] / "docs"
Connect = Callable[[EtcdHost], Remote]
ADA = Owner("aaa", "r1", "ada@desk", "2026-11-05T03:00:00Z")
BOB = Owner("bbb", "r2", "bob@home office", "2026-11-05T03:05:00Z")


@pytest.fixture
def path(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """Move the lock file to the test's own directory."""
    path = tmp_path / "lock/requorum.lock"  # Its directory is missing, as on some hosts.
    monkeypatch.setattr(wire, "LOCK", str(path))
    return path


def with_lock_path(script: str, path: Path) -> str:
    return script.replace(str(Path(hostlock.PATH).parent), str(path.parent))


def read_lock(remote: Remote, path: Path) -> HostLock:
    return hostlock.parse(remote.run(with_lock_path(hostlock.COMMAND, path)).stdout)


def take(remote: Remote, owner: Owner, expected: HostLock, path: Path) -> str:
    return remote.hold(with_lock_path(hostlock.claim(owner, expected.line), path))


def drop_connection(remote: Remote) -> None:
    """Close the connection while it is idle."""
    assert remote._pool is not None
    remote._pool.first.transport.close()


def test_reading_the_lock_creates_no_file(remote: Remote, path: Path) -> None:
    assert read_lock(remote, path) == FREE
    assert not path.exists()


def test_a_host_without_flock_is_not_busy(remote: Remote, path: Path, tmp_path: Path) -> None:
    path.parent.mkdir()
    path.touch()
    script = f'ln -s "$(command -v cat)" {tmp_path}/cat; PATH={tmp_path}\n{with_lock_path(hostlock.COMMAND, path)}'
    assert hostlock.parse(remote.run(script).stdout) == FREE
    with pytest.raises(RemoteError, match="flock is not installed"):
        remote.hold(f"PATH={tmp_path}\n{with_lock_path(hostlock.claim(ADA, ''), path)}")


def test_a_claimed_lock_identifies_its_run(sshd: Sshd, connect_to: Connect, path: Path) -> None:
    ada, other = connect_to(sshd.host()), connect_to(sshd.host())
    assert take(ada, ADA, FREE, path) == "taken"
    lock = read_lock(other, path)
    assert (lock.alive, lock.busy, lock.run) == (True, False, "r1")
    assert lock.description == "run r1 by ada@desk, since 2026-11-05T03:00:00Z"


def test_a_lock_that_cannot_be_created_is_reported_with_its_cause(remote: Remote, path: Path) -> None:
    path.parent.touch()
    with pytest.raises(RemoteError) as raised:
        take(remote, ADA, FREE, path)
    assert "Not a directory" in raised.value.found
    assert raised.value.advice.startswith(f"Check that root can create and write to {path}")


def test_the_end_of_a_connection_frees_it(sshd: Sshd, connect_to: Connect, path: Path) -> None:
    ada, bob = connect_to(sshd.host()), connect_to(sshd.host())
    take(ada, ADA, FREE, path)
    ada.close()
    assert becomes_true(lambda: not read_lock(bob, path).alive)
    assert take(bob, BOB, read_lock(bob, path), path) == "taken"
    assert read_lock(ada, path).description == "run r2 by bob@home office, since 2026-11-05T03:05:00Z"


def test_a_holder_ends_after_the_documented_time() -> None:
    """After this time a lock is stale, even if its connection appears to be open."""
    limit = ["timeout", "-k", str(wire.KILL_SECONDS), "12h"]
    for sudo in (False, True):
        argv = shlex.split(wire.hold("script", mark="mark", sudo=sudo))
        assert argv[3 * sudo :][:4] == limit
    pages = (" ".join(page.read_text(encoding="utf-8").split()) for page in DOCS.rglob("*.md"))
    assert any("12 hours" in page and "lock" in page for page in pages)


def test_the_time_limit_frees_the_lock(
    sshd: Sshd, connect_to: Connect, path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The connection stays open."""
    monkeypatch.setattr(hostlock, "HOURS", 1 / 3600)
    ada, bob = connect_to(sshd.host()), connect_to(sshd.host())
    assert take(ada, ADA, FREE, path) == "taken"
    assert becomes_true(lambda: not read_lock(bob, path).alive)
    assert take(bob, BOB, read_lock(bob, path), path) == "taken"


def test_a_claim_fails_if_the_lock_changed_since_it_was_read(sshd: Sshd, connect_to: Connect, path: Path) -> None:
    """Another run came between our survey and our claim, so our facts are out of date."""
    ada, bob = connect_to(sshd.host()), connect_to(sshd.host())
    take(ada, ADA, FREE, path)
    line = read_lock(bob, path).line
    status, _, rest = take(bob, BOB, FREE, path).partition(" ")
    assert (status, hostlock.parse(rest).line) == ("other", line)
    assert read_lock(bob, path) == HostLock(line, alive=True, busy=False)


def test_taking_over_a_lock_kills_its_holder(sshd: Sshd, connect_to: Connect, path: Path) -> None:
    ada, bob = connect_to(sshd.host()), connect_to(sshd.host())
    take(ada, ADA, FREE, path)
    pid = int(path.read_text().split()[1])
    assert take(bob, BOB, read_lock(bob, path), path) == "taken"
    assert becomes_true(lambda: not Path(f"/proc/{pid}").exists())


def test_no_change_is_made_under_the_lock_of_another_run(
    sshd: Sshd, connect_to: Connect, path: Path, tmp_path: Path
) -> None:
    ada, bob = (Remote(sshd.host(), owner=owner.token) for owner in (ADA, BOB))
    take(ada, ADA, FREE, path)
    assert ada.run("echo a", change=True).stdout == "a\n"
    take(bob, BOB, read_lock(bob, path), path)
    with pytest.raises(RemoteError) as refused:
        ada.run(f"touch {tmp_path}/no", change=True)
    assert refused.value.expected == "this run to hold the host lock"
    assert refused.value.found == "run r2 by bob@home office, since 2026-11-05T03:05:00Z"
    assert not (tmp_path / "no").exists()
    assert bob.run("echo b", change=True).stdout == "b\n"
    assert ada.run("echo read").stdout == "read\n"
    ada.close()
    bob.close()


@pytest.fixture
def ada(sshd: Sshd, path: Path) -> Iterator[Remote]:
    """Return a run that has the lock, and reclaims it as long as its recovery marker exists."""
    remote = Remote(sshd.host(), connect_seconds=5, owner=ADA.token)
    assert take(remote, ADA, FREE, path) == "taken"
    marker = path.with_name("marker")
    marker.touch()
    remote.keep_lock(lambda: with_lock_path(hostlock.claim_again(ADA, f"[ -e {marker} ]"), path))
    yield remote
    remote.close()


def test_a_run_reclaims_the_lock_first_when_it_reconnects(
    ada: Remote, sshd: Sshd, connect_to: Connect, path: Path
) -> None:
    other = connect_to(sshd.host())
    drop_connection(ada)
    assert becomes_true(lambda: not read_lock(other, path).alive)
    assert ada.run(with_lock_path(hostlock.COMMAND, path)).stdout.startswith(f"no yes {ADA.token} ")
    assert read_lock(other, path).alive


def test_a_run_reclaims_the_lock_after_a_reboot(ada: Remote, sshd: Sshd, connect_to: Connect, path: Path) -> None:
    drop_connection(ada)
    path.unlink()
    ada.run("true")
    assert read_lock(connect_to(sshd.host()), path).token == ADA.token


def test_a_worker_that_first_connects_after_a_reboot_reclaims_the_lock_before_a_change(
    ada: Remote, sshd: Sshd, connect_to: Connect, path: Path
) -> None:
    """Another process of the run was the holder, so this one has lost no connection."""
    path.unlink()
    assert ada.run("echo a", change=True).stdout == "a\n"
    assert read_lock(connect_to(sshd.host()), path).token == ADA.token


@pytest.mark.parametrize(
    ("again", "change"),
    [(True, True), (True, False), (False, True)],
    ids=["change", "read", "first change of a process"],
)
def test_a_suspended_run_does_nothing_after_the_recovery_finished_and_the_host_rebooted(
    ada: Remote, path: Path, tmp_path: Path, again: bool, change: bool
) -> None:
    """Another run finished the recovery and removed the marker. The reboot cleared the lock."""
    path.unlink()
    path.with_name("marker").unlink()
    if again:
        drop_connection(ada)
    for _ in range(2):
        with pytest.raises(RemoteError, match="another run may have finished the recovery"):
            ada.run(f"touch {tmp_path}/no", change=change)
    assert not (tmp_path / "no").exists()


@pytest.mark.parametrize("change", [True, False], ids=["change", "read"])
def test_a_run_that_lost_its_lock_runs_nothing_more(
    ada: Remote, sshd: Sshd, connect_to: Connect, path: Path, tmp_path: Path, change: bool
) -> None:
    bob = connect_to(sshd.host())
    drop_connection(ada)
    assert becomes_true(lambda: not read_lock(bob, path).alive)
    assert take(bob, BOB, read_lock(bob, path), path) == "taken"
    for _ in range(2):
        with pytest.raises(RemoteError) as refused:
            ada.run(f"touch {tmp_path}/no", change=change)
        assert refused.value.expected == "this run to hold the host lock"
        assert refused.value.found == "run r2 by bob@home office, since 2026-11-05T03:05:00Z"
    assert not (tmp_path / "no").exists()
    assert (read_lock(bob, path).token, read_lock(bob, path).alive) == (BOB.token, True)


def test_a_running_change_is_detected(sshd: Sshd, connect_to: Connect, path: Path) -> None:
    """A change can outlive its killed run. Facts gathered in the meantime would go out of date."""
    other = connect_to(sshd.host())
    path.parent.mkdir()
    path.touch()
    with subprocess.Popen(["flock", "--no-fork", str(path), "sleep", "60"]) as changing:
        assert becomes_true(lambda: read_lock(other, path).busy)
        changing.terminate()
    assert becomes_true(lambda: not read_lock(other, path).busy)


def test_a_killed_run_frees_the_lock(sshd: Sshd, connect_to: Connect, path: Path) -> None:
    host, other = sshd.host(), connect_to(sshd.host())
    code = (
        "import pickle, sys; from requorum.remote import Remote\n"
        "host, script = pickle.load(sys.stdin.buffer)\n"
        "print(Remote(host).hold(script), flush=True); import time; time.sleep(60)"
    )
    with subprocess.Popen([sys.executable, "-c", code], stdin=subprocess.PIPE, stdout=subprocess.PIPE) as operator:
        assert operator.stdin
        assert operator.stdout
        pickle.dump((host, with_lock_path(hostlock.claim(ADA, ""), path)), operator.stdin)
        operator.stdin.close()
        assert operator.stdout.readline() == b"taken\n"
        assert read_lock(other, path).alive
        operator.kill()
    assert becomes_true(lambda: not read_lock(other, path).alive)


@pytest.mark.parametrize("output", ["perhaps no x", "yes maybe x"])
def test_invalid_lock_output_is_rejected(output: str) -> None:
    with pytest.raises(ValueError, match="expected the state of"):
        hostlock.parse(output)
