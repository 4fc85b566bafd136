"""`connection: local`, with real processes. The scripts touch only the test's own files."""

import hashlib
import os
import socket
import subprocess
import sys
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from dataclasses import replace
from pathlib import Path

import pytest

from requorum.inventory import EtcdHost, Ssh
from requorum.remote import ConnectionLostError, DeadlineError, Remote, RemoteError
from tests.unit.remote.loopback_sshd import becomes_true

HERE = EtcdHost("here", socket.gethostname(), False, Ssh(), is_local=True)


@pytest.fixture
def remote(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> Iterator[Remote]:
    monkeypatch.setattr("requorum.remote.sudo.uses_sudo", lambda host: False)
    monkeypatch.setattr("requorum.remote.script.LOCK", str(tmp_path / "lock"))
    with closing(Remote(HERE)) as opened:
        yield opened


def test_streams_and_exit_code(remote: Remote, tmp_path: Path) -> None:
    data = os.urandom(3 << 20)
    (tmp_path / "in").write_bytes(data)
    with (tmp_path / "in").open("rb") as file:
        result = remote.run("cat; echo oops > /dev/stderr; exit 3", stdin=b"first", file=file)
    assert (result.exit, result.stderr, result.stdout_bytes == b"first" + data) == (3, "oops\n", True)
    digest = remote.fetch(f"cat {tmp_path}/in", tmp_path / "out", seconds=30, size=1 << 30)
    assert digest == hashlib.sha256(data).hexdigest()
    assert remote.run("true", stdin=data).exit == 0


def test_nothing_is_inherited_from_the_operator(remote: Remote, monkeypatch: pytest.MonkeyPatch) -> None:
    for name in ("ETCD_DATA_DIR", "KUBECONFIG", "TAR_OPTIONS", "TMPDIR", "PATH", "HOME"):
        monkeypatch.setenv(name, "/operators-own")
    directory, session, *variables = remote.run("pwd; cut -d' ' -f6 /proc/self/stat; env").stdout.splitlines()
    assert directory == "/"
    assert int(session) != os.getsid(0), "Ctrl-C would reach the command"
    assert [line for line in variables if "operators-own" in line] == []


def test_deadline(remote: Remote) -> None:
    with pytest.raises(DeadlineError):
        remote.run("sleep 60 & wait", seconds=0.2)


def test_closing_lets_a_change_finish_with_an_unknown_outcome(remote: Remote, tmp_path: Path) -> None:
    script = f"cd {tmp_path}; touch begun; until [ -e go ]; do sleep 0.02; done; touch ended"
    with ThreadPoolExecutor() as pool:
        running = pool.submit(remote.run, script, change=True)
        assert becomes_true((tmp_path / "begun").exists)
        remote.close()
        assert isinstance(running.exception(10), ConnectionLostError)
    (tmp_path / "go").touch()
    assert becomes_true((tmp_path / "ended").exists)


def test_holder_ends_with_the_connection(remote: Remote, tmp_path: Path) -> None:
    assert remote.hold(f"echo held; cat; touch {tmp_path}/ended") == "held"
    assert remote.run(f"test -e {tmp_path}/ended").exit == 1
    remote.close()
    assert becomes_true((tmp_path / "ended").exists)


def test_holder_ends_with_a_killed_run(tmp_path: Path) -> None:
    program = f"""
import os
from requorum.inventory import EtcdHost, Ssh
from requorum.inventory.model import Launching
from requorum.remote import Remote, sudo
sudo.uses_sudo = lambda host: False
remote = Remote({HERE!r})
remote.hold("echo held; cat; touch {tmp_path}/ended")
os.kill(os.getpid(), 9)
"""
    assert subprocess.run([sys.executable, "-c", program], check=False, timeout=60).returncode == -9
    assert becomes_true((tmp_path / "ended").exists)


def test_nothing_runs_on_another_machine(tmp_path: Path) -> None:
    with pytest.raises(RemoteError, match="remove `connection: local`"):
        Remote(replace(HERE, address="203.0.113.77")).run(f"touch {tmp_path}/ran")
    assert not (tmp_path / "ran").exists()
