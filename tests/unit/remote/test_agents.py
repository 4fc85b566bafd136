"""Login still works if the SSH agent hangs, fails, or has a key that cannot sign."""

import socket
import struct
import threading
from collections.abc import Callable, Iterator
from pathlib import Path

import paramiko
import pytest

from requorum.inventory import EtcdHost
from requorum.remote import LoginRefusedError, Remote, keys
from tests.unit.remote.loopback_sshd import Sshd, Start, keygen, public

Connect = Callable[[EtcdHost], Remote]
Responder = Callable[[bytes], bytes]
Agent = Callable[[Responder], None]

FAILURE = b"\x05"


def string(data: bytes) -> bytes:
    return struct.pack(">I", len(data)) + data


@pytest.fixture
def agent(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Agent]:
    """Return a function that starts a fake agent with the test's responses."""
    listening = socket.socket(socket.AF_UNIX)
    listening.bind(str(tmp_path / "agent"))
    listening.listen()
    monkeypatch.setenv("SSH_AUTH_SOCK", str(tmp_path / "agent"))

    def serve(connection: socket.socket, respond: Responder) -> None:
        with connection, connection.makefile("rb") as incoming:
            while size := incoming.read(4):
                connection.sendall(string(respond(incoming.read(struct.unpack(">I", size)[0]))))

    def accept(respond: Responder) -> None:
        while True:
            try:
                connection, _ = listening.accept()
            except OSError:
                return
            threading.Thread(target=serve, args=(connection, respond), daemon=True).start()

    yield lambda respond: threading.Thread(target=accept, args=(respond,), daemon=True).start()
    listening.shutdown(socket.SHUT_RDWR)
    listening.close()


def test_an_agent_that_never_responds(
    sshd: Sshd, connect_to: Connect, agent: Agent, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Like an agent forwarded into a detached `screen`: the socket exists, but nothing accepts."""
    monkeypatch.setattr(keys, "AGENT_SECONDS", 0.3)
    assert connect_to(sshd.host()).run("echo in").stdout == "in\n"
    with pytest.raises(LoginRefusedError, match=r"the agent at \$SSH_AUTH_SOCK does not work \(timed out\)"):
        connect_to(sshd.host(identity_file=None)).connect()


def test_an_agent_that_is_busy_with_another_login(sshd: Sshd, connect_to: Connect, agent: Agent) -> None:
    """ssh-agent serves no other client while it waits for a key touch or for `ssh-add -c`."""
    good_key = paramiko.Ed25519Key.from_private_key_file(str(sshd.user_key))

    def respond(request: bytes) -> bytes:
        if request[:1] == b"\x0b":
            busy.wait(6)
            busy.set()
            return b"\x0c" + struct.pack(">I", 1) + string(good_key.asbytes()) + string(b"a key")
        incoming = paramiko.Message(request[1:])
        incoming.get_binary()  # the key
        return b"\x0e" + string(good_key.sign_ssh_data(incoming.get_binary()).asbytes())

    busy = threading.Event()
    agent(respond)
    assert connect_to(sshd.host(identity_file=None)).run("echo in").stdout == "in\n"


def test_an_agent_that_returns_a_failure(sshd: Sshd, connect_to: Connect, agent: Agent) -> None:
    agent(lambda request: FAILURE)
    assert connect_to(sshd.host()).run("echo in").stdout == "in\n"
    with pytest.raises(LoginRefusedError, match="could not get keys from ssh-agent"):
        connect_to(sshd.host(identity_file=None)).connect()


@pytest.mark.parametrize("known", [False, True], ids=["unknown to the host", "known to the host"])
def test_a_key_that_cannot_sign_is_skipped(
    start_sshd: Start, connect_to: Connect, agent: Agent, tmp_path: Path, known: bool
) -> None:
    """The first key's smart card is removed. The agent's other key is the right one."""
    server = start_sshd()
    card = keygen(tmp_path / "card")
    if known:
        with (server.directory / "authorized_keys").open("a") as file:
            file.write(public(card) + "\n")
    card_key, good_key = (paramiko.Ed25519Key.from_private_key_file(str(file)) for file in (card, server.user_key))
    in_agent = [card_key]

    def respond(request: bytes) -> bytes:
        if request[:1] == b"\x0b":
            each = b"".join(string(key.asbytes()) + string(b"a key") for key in in_agent)
            return b"\x0c" + struct.pack(">I", len(in_agent)) + each
        incoming = paramiko.Message(request[1:])
        if incoming.get_binary() == card_key.asbytes():
            return FAILURE
        return b"\x0e" + string(good_key.sign_ssh_data(incoming.get_binary()).asbytes())

    agent(respond)
    with pytest.raises(LoginRefusedError, match=r"a key SHA256:\S+ \(from the agent\) could not sign"):
        connect_to(server.host(identity_file=None)).connect()
    in_agent.append(good_key)
    assert connect_to(server.host(identity_file=None)).run("echo in").stdout == "in\n"
