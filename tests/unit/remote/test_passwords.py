"""A password goes only to a prompt for it, and a wrong one only once."""

import os
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from pathlib import Path

import pytest

from requorum.inventory import EtcdHost
from requorum.remote import CommandEnded, LoginRefusedError, Remote, SudoRefusedError, UnknownHostKeyError, credentials
from requorum.remote import script as wire
from requorum.remote.credentials import CredentialsError
from requorum.remote.errors import UnreachableError
from tests.unit.remote.loopback_sshd import Sshd, Start, keygen
from tests.unit.remote.password_server import PASSWORD, PasswordServer, password_server
from tests.unit.remote.sudo_passwords import SUDO_ASKS, SUDO_DOES_NOT_ASK, give, with_sudo

Connect = Callable[[EtcdHost], Remote]


@pytest.fixture
def server(tmp_path: Path) -> Iterator[PasswordServer]:
    with password_server(tmp_path) as started:
        yield started


METHODS = ["publickey,password", "keyboard-interactive", "password,keyboard-interactive"]


@pytest.mark.parametrize("methods", METHODS)
def test_password_login(server: PasswordServer, connect_to: Connect, methods: str) -> None:
    server.methods = methods
    give(PASSWORD)
    connect_to(server.host()).connect()
    assert server.received == [PASSWORD]


@pytest.mark.parametrize("methods", METHODS)
def test_a_jump_host_gets_only_its_own_password(
    server: PasswordServer, connect_to: Connect, monkeypatch: pytest.MonkeyPatch, methods: str
) -> None:
    server.methods = methods
    host = server.host()
    host = replace(host, ssh=replace(host.ssh, jump_host=f"ops@127.0.0.1:{server.port}"))
    give("for the hosts")
    with pytest.raises(LoginRefusedError, match="export REQUORUM_JUMP_PASSWORD"):
        connect_to(host).connect()
    assert server.received == []

    monkeypatch.setenv("REQUORUM_JUMP_PASSWORD", PASSWORD)
    credentials.collect()
    with pytest.raises(UnreachableError, match="jump host cannot reach"):  # This server forwards nothing.
        connect_to(host).connect()
    assert server.received == [PASSWORD]


@pytest.mark.parametrize("methods", METHODS)
def test_a_wrong_password_is_sent_once(server: PasswordServer, connect_to: Connect, methods: str) -> None:
    server.methods = methods
    give("guess")

    def refusal(_: int) -> pytest.ExceptionInfo[LoginRefusedError]:
        with pytest.raises(LoginRefusedError, match=r"the password was refused.*--ask-pass") as caught:
            connect_to(server.host()).connect()
        return caught

    with ThreadPoolExecutor(3) as pool:
        first, *_ = list(pool.map(refusal, range(4)))
    assert server.received == ["guess"]
    assert first.value.found.count("no key to try") == ("publickey" in methods)
    assert "guess" not in str(first.getrepr(showlocals=True, funcargs=True))


@pytest.mark.parametrize(
    ("prompts", "received"),
    [(("Verification code: ",), []), (("Password: ", "New password: "), [PASSWORD])],
)
def test_other_prompts_are_not_answered(
    server: PasswordServer, connect_to: Connect, prompts: tuple[str, ...], received: list[str]
) -> None:
    server.methods, server.prompts = "keyboard-interactive", prompts
    give(PASSWORD)
    with pytest.raises(LoginRefusedError, match=f"the host asks '{prompts[-1].strip()}'"):
        connect_to(server.host()).connect()
    assert server.received == received


def test_no_password_goes_to_an_unknown_host(server: PasswordServer, connect_to: Connect) -> None:
    server.known_hosts.write_text("")
    give(PASSWORD)
    with pytest.raises(UnknownHostKeyError):
        connect_to(server.host()).connect()
    assert server.received == []


def test_keys_do_not_use_up_the_attempts(server: PasswordServer, connect_to: Connect, operator_home: Path) -> None:
    server.max_keys = 1
    keygen(operator_home / ".ssh/id_ed25519")
    give(PASSWORD)
    connect_to(server.host()).connect()
    assert server.received == [PASSWORD]


def test_the_option_is_named_only_if_the_host_offers_password_login(
    server: PasswordServer, sshd: Sshd, connect_to: Connect
) -> None:
    with pytest.raises(LoginRefusedError, match="--ask-pass or set REQUORUM_SSH_PASSWORD"):
        connect_to(server.host()).connect()
    with pytest.raises(LoginRefusedError) as caught:
        connect_to(sshd.host(identity_file=None)).connect()
    assert "pass" not in caught.value.advice
    give(PASSWORD)
    with pytest.raises(LoginRefusedError, match="does not offer password login"):
        connect_to(sshd.host(identity_file=None)).connect()


def test_the_variables_leave_the_environment(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("REQUORUM_SSH_PASSWORD", "first\n")
    monkeypatch.setenv("REQUORUM_BECOME_PASSWORD", "second")
    credentials.collect()
    held = credentials.current()
    assert (held.ssh_password, held.become_password) == (b"first", b"second")
    assert not {"REQUORUM_SSH_PASSWORD", "REQUORUM_BECOME_PASSWORD"} & set(os.environ)
    assert "first" not in f"{held} {held!r} {held.ssh_password}"


def test_a_password_of_two_lines_is_refused(monkeypatch: pytest.MonkeyPatch) -> None:
    """sudo would read the first line, and the script the second."""
    monkeypatch.setenv("REQUORUM_BECOME_PASSWORD", "one\ntwo")
    with pytest.raises(CredentialsError, match="REQUORUM_BECOME_PASSWORD has more than one line"):
        credentials.collect()


SUDO_ASKS_ONCE = 'printf "$3" >&2; read -r given; echo "sudo: 1 incorrect password attempt" >&2; exit 1'


@pytest.mark.parametrize("sudo", [SUDO_ASKS, SUDO_DOES_NOT_ASK], ids=["sudo asks", "sudo does not ask"])
def test_the_sudo_password_is_never_read_as_script_or_data(
    start_sshd: Start, connect_to: Connect, reported: list[CommandEnded], tmp_path: Path, sudo: str
) -> None:
    give(PASSWORD)
    remote = connect_to(with_sudo(start_sshd, sudo, tmp_path / "log"))
    long = f"#{'.' * wire.ARGUMENT_BYTES}\ncat"
    for script, stdin in [("cat", None), ("cat", b"one\ntwo"), (long, None), (long, b"one\n" * 10**6)]:
        result = remote.run(script, stdin=stdin)
        assert (result.exit, result.stdout_bytes, result.stderr) == (0, stdin or b"", "")
    assert remote.run("cat", stdin=b"in", change=True).stdout == "in"
    assert [one.stdout for one in remote.batch({"a": "cat; echo a", "b": "echo b"}).values()] == ["a\n", "b\n"]
    remote.fetch("cat; echo data", tmp_path / "fetched", seconds=10)
    assert (tmp_path / "fetched").read_text() == "data\n"
    assert remote.hold('read -r -t 0.5 line; echo "held$line"; cat') == "held"
    assert PASSWORD not in remote.run("cat /proc/[0-9]*/cmdline /proc/$$/environ").stdout
    assert PASSWORD not in repr(reported)


def test_a_wrong_sudo_password_is_sent_once(start_sshd: Start, connect_to: Connect, tmp_path: Path) -> None:
    give("guess")
    remote = connect_to(with_sudo(start_sshd, SUDO_ASKS, tmp_path / "log"))

    def refused(_: int) -> None:
        with pytest.raises(SudoRefusedError, match=r"sudo refused the password.*--ask-become-pass"):
            remote.run(f"touch {tmp_path / 'ran'}", stdin=f"{PASSWORD}\n".encode())

    with ThreadPoolExecutor(4) as pool:
        list(pool.map(refused, range(6)))
    with pytest.raises(SudoRefusedError):
        remote.hold("echo held")
    assert (tmp_path / "log").read_text() == "guess\n"
    assert not (tmp_path / "ran").exists()


def test_sudo_that_allows_one_try(start_sshd: Start, connect_to: Connect, tmp_path: Path) -> None:
    give("guess")
    with pytest.raises(SudoRefusedError, match="sudo refused the password"):
        connect_to(with_sudo(start_sshd, SUDO_ASKS_ONCE, tmp_path / "log")).hold("echo held")


def test_the_option_is_named_only_if_sudo_asks(start_sshd: Start, connect_to: Connect, tmp_path: Path) -> None:
    asking = with_sudo(start_sshd, SUDO_ASKS, tmp_path / "log")
    with pytest.raises(SudoRefusedError, match="--ask-become-pass"):
        connect_to(asking).run("true")
    with pytest.raises(SudoRefusedError) as caught:
        connect_to(with_sudo(start_sshd, 'echo "ops is not in the sudoers file." >&2; exit 1', tmp_path)).run("true")
    assert "--ask-become-pass" not in caught.value.advice
    give(PASSWORD)
    assert connect_to(replace(asking, ssh=replace(asking.ssh, sudo=False))).run("cat").stdout == ""
    assert not (tmp_path / "log").exists()
