"""Passwords and passphrases are asked for once, on a real terminal, before any other output."""

import getpass
import os
import pty
import select
import subprocess
import sys
import time
from collections.abc import Iterator, Sequence
from contextlib import suppress
from pathlib import Path

import pytest

from tests.plugin.command_line import CHECKS, ROOT, SECONDS, Result, environment, run
from tests.unit.remote.loopback_sshd import Sshd, keygen, launch, public
from tests.unit.remote.password_server import PASSWORD, password_server

USAGE = 4
PASSPHRASE = "correct horse"
REACHED = "This is the test server"
"""What the server replies to every command. It shows that the login worked."""


@pytest.fixture
def home(tmp_path: Path) -> Path:
    (tmp_path / ".ssh").mkdir()
    (tmp_path / ".ssh/config").touch()
    return tmp_path


@pytest.fixture
def sshd(tmp_path: Path) -> Iterator[Sshd]:
    server = launch(tmp_path, force=f"echo {REACHED}; exit 1")
    yield server
    server.process.terminate()
    server.process.wait()


def arguments(home: Path, port: int, known_hosts: Path, *clusters: str) -> list[str]:
    for cluster in clusters:
        (home / f"{cluster}.yaml").write_text(
            f"cluster: {cluster}\nssh: {{user: {getpass.getuser()}, port: {port}, known_hosts: {known_hosts}}}\n"
            "etcd: {hosts: {a.example.com: {address: 127.0.0.1}}}\n"
        )
    return [CHECKS, f"--reports={home / 'reports'}", *(f"--inventory={home / name}.yaml" for name in clusters)]


def on_terminal(home: Path, args: Sequence[str], *typed: str) -> Result:
    """Run pytest with a controlling terminal, and type the next line at each prompt."""
    ours, theirs = pty.openpty()
    argv = ["setsid", "--ctty", "--wait", sys.executable, "-m", "pytest", *args]
    variables = environment(HOME=str(home), SSH_AUTH_SOCK="")
    process = subprocess.Popen(argv, stdin=theirs, stdout=theirs, stderr=theirs, cwd=ROOT, env=variables)
    os.close(theirs)
    output, left, deadline = b"", list(typed), time.monotonic() + SECONDS
    try:
        with suppress(OSError):  # EIO: the run has ended
            while select.select([ours], [], [], max(0, deadline - time.monotonic()))[0]:
                output += os.read(ours, 65536)
                if left and output.endswith(b": "):
                    os.write(ours, f"{left.pop(0)}\n".encode())
        assert left == [], output
        return Result(process.wait(10), output.decode())
    finally:
        process.kill()
        os.close(ours)


def assert_not_recorded(secret: str, result: Result, home: Path) -> None:
    files = [path for path in (home / "reports").rglob("*") if path.is_file()]
    assert files
    assert secret not in result.output
    assert [path for path in files if secret.encode() in path.read_bytes()] == []


def locked_key(home: Path, sshd: Sshd) -> Path:
    key = keygen(home / ".ssh/id_ed25519", passphrase=PASSPHRASE)
    with (sshd.directory / "authorized_keys").open("a") as file:
        file.write(f"{public(key)}\n")
    return key


def test_a_password_is_asked_for_once_for_several_clusters(home: Path) -> None:
    with password_server(home) as server:
        args = arguments(home, server.port, server.known_hosts, "prod", "test")
        result = on_terminal(home, [*args, "--ask-pass", "--ask-become-pass"], PASSWORD, "")
    assert result.output.startswith("SSH password: \r\nsudo password (Enter for the SSH password): "), result.output
    assert result.output.count("SSH password") == 2
    assert result.flat.count("sshd accepts the login, but refuses a session") >= 2, result.output
    assert set(server.received) == {PASSWORD}
    assert_not_recorded("open-sesame", result, home)


def test_a_passphrase_is_asked_for_once_and_only_for_the_key_that_is_needed(home: Path, sshd: Sshd) -> None:
    key = locked_key(home, sshd).rename(home / ".ssh/id_rsa")
    keygen(home / ".ssh/id_ecdsa", "ecdsa", passphrase="not authorized")
    result = on_terminal(home, arguments(home, sshd.port, sshd.known_hosts, "prod", "test"), "typo", PASSPHRASE)
    prompt = f"Passphrase for {key}: \r\n"
    assert result.output.startswith(f"{prompt}Wrong passphrase. {prompt}"), result.output
    assert result.output.count("Passphrase for") == 2
    assert all(REACHED in part for part in result.flat.split("Cluster test has")), result.output
    assert_not_recorded(PASSPHRASE, result, home)


def test_no_passphrase_is_asked_for_if_another_key_works(home: Path, sshd: Sshd) -> None:
    locked_key(home, sshd)
    sshd.user_key.rename(home / ".ssh/id_rsa")
    result = on_terminal(home, arguments(home, sshd.port, sshd.known_hosts, "prod"))
    assert (REACHED in result.flat, "Passphrase" in result.output) == (True, False), result.output


def test_ctrl_c_at_the_prompt(home: Path, sshd: Sshd) -> None:
    locked_key(home, sshd)
    result = on_terminal(home, arguments(home, sshd.port, sshd.known_hosts, "prod"), "\x03")
    result.assert_output(USAGE, "The prompt was cancelled", "Nothing was changed")


def test_without_a_terminal(home: Path, sshd: Sshd) -> None:
    key, args = locked_key(home, sshd), arguments(home, sshd.port, sshd.known_hosts, "prod")
    run(*args, HOME=str(home), SSH_AUTH_SOCK="").assert_output(1, "protected by a passphrase", f"ssh-add {key}")
    refused = run(*args, "--ask-become-pass", HOME=str(home))
    refused.assert_output(USAGE, "--ask-become-pass needs a terminal", "Set REQUORUM_BECOME_PASSWORD")


def test_child_runs_get_the_password_and_the_settings_but_ssh_gets_no_password(home: Path) -> None:
    """`Match exec` runs once per lookup, and logs its environment."""
    log = home / "log"
    (home / ".ssh/config").write_text(f'Match originalhost a.example.com exec "env >> {log}; echo lookup >> {log}"\n')
    with password_server(home) as server:
        args = arguments(home, server.port, server.known_hosts, "prod", "test")
        result = run(*args, HOME=str(home), REQUORUM_SSH_PASSWORD=PASSWORD)
    assert result.flat.count("sshd accepts the login, but refuses a session") >= 2, result.output
    assert log.read_text().splitlines().count("lookup") == 1
    assert "open-sesame" not in log.read_text()


def test_a_missing_client_is_one_message(home: Path) -> None:
    (home / "known").touch()
    result = run(*arguments(home, 1, home / "known", "prod"), HOME=str(home), PATH=str(home))
    result.assert_output(USAGE, "no `ssh` in PATH", "Install the package openssh-client", "Nothing was changed")
    assert result.output.count("openssh-client ") == 1
