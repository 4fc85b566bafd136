"""Large transfers with the OpenSSH client, against a real sshd on loopback."""

import hashlib
import os
import shutil
from collections.abc import Callable
from pathlib import Path

import pytest

from requorum.inventory import EtcdHost
from requorum.remote import CommandEnded, Remote, RemoteError
from requorum.remote.client import BULK_BYTES
from tests.unit.local_shell import stand_in
from tests.unit.remote.loopback_sshd import NAME, Sshd, Start, keygen, public

Connect = Callable[[EtcdHost], Remote]
CLIENT = "echo $SSH_CONNECTION"


def connection_of(remote: Remote, to: Path, size: int) -> str:
    remote.fetch(CLIENT, to, seconds=30, size=size)
    return to.read_text()


def fake_ssh(directory: Path, monkeypatch: pytest.MonkeyPatch, script: str) -> Path:
    """Run `script` before each ssh that connects. Return the file with one line for each."""
    calls = directory / "calls"
    stand_in(
        directory / "bin", "ssh", f'[ "$1" = -G ] || {{ echo >> {calls}; {script}; }}\nexec {shutil.which("ssh")} "$@"'
    )
    monkeypatch.setenv("PATH", f"{directory / 'bin'}:{os.environ['PATH']}")
    return calls


def test_only_a_large_transfer_gets_its_own_connection(remote: Remote, tmp_path: Path) -> None:
    shared = remote.run(CLIENT).stdout
    assert connection_of(remote, tmp_path / "small", BULK_BYTES - 1) == shared
    assert connection_of(remote, tmp_path / "large", BULK_BYTES) not in (shared, "")


def test_a_large_file_arrives_intact_in_both_directions(
    remote: Remote, tmp_path: Path, reported: list[CommandEnded]
) -> None:
    source = tmp_path / "source"
    source.write_bytes(os.urandom(1 << 20) * 33)
    expected = hashlib.sha256(source.read_bytes()).hexdigest()
    assert remote.fetch(f"cat {source}", tmp_path / "copy", seconds=60, size=BULK_BYTES) == expected
    assert expected in reported[-1].stdout
    with source.open("rb") as file:
        connection, digest = remote.run(f"{CLIENT}; openssl dgst -sha256 -r", seconds=60, file=file).stdout.splitlines()
    assert digest.startswith(expected)
    assert connection != remote.run(CLIENT).stdout.strip()


def test_a_failed_script_is_reported_and_leaves_no_file(remote: Remote, tmp_path: Path) -> None:
    with pytest.raises(RemoteError, match="exit code 3: no such file"):
        remote.fetch("echo half; echo no such file >&2; exit 3", tmp_path / "to", seconds=30, size=BULK_BYTES)
    assert not list(tmp_path.glob("*to*"))


def test_ssh_that_fails_is_tried_once(remote: Remote, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    calls = fake_ssh(tmp_path, monkeypatch, "exit 255")
    shared = remote.run(CLIENT).stdout
    assert [connection_of(remote, tmp_path / "to", BULK_BYTES) for _ in range(2)] == [shared, shared]
    assert calls.read_text() == "\n"


def test_ssh_trusts_only_the_verified_key(
    remote: Remote, sshd: Sshd, tmp_path: Path, operator_home: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The verified key is replaced by another, so that the server looks like a different one to ssh."""
    (operator_home / ".ssh/config").write_text("StrictHostKeyChecking no\n")
    other, pinned = public(keygen(tmp_path / "other")), tmp_path / "pinned"
    fake_ssh(
        tmp_path, monkeypatch, f'known=${{2%/*}}/known_hosts; cp "$known" {pinned}; echo "hop0 {other}" > "$known"'
    )
    assert connection_of(remote, tmp_path / "to", BULK_BYTES) == remote.run(CLIENT).stdout
    assert pinned.read_text() == f"hop0 {public(sshd.host_key)}\n"


def test_a_jump_host_is_used(
    sshd: Sshd, start_sshd: Start, connect_to: Connect, operator_home: Path, tmp_path: Path
) -> None:
    jump = start_sshd()
    (operator_home / ".ssh/config").write_text(
        f"Host {NAME}\nProxyJump gate\nHost gate\nHostName 127.0.0.1\nPort {jump.port}\n"
        f"IdentityFile {jump.user_key}\nUserKnownHostsFile {jump.known_hosts}\n"
    )
    remote = connect_to(sshd.host())
    assert connection_of(remote, tmp_path / "to", BULK_BYTES) != remote.run(CLIENT).stdout
    assert (jump.directory / "log").read_text().count("Accepted publickey") == 2
