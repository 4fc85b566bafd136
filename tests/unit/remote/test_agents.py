"""Agents that do not answer, answer nonsense, or hold a key that cannot sign: the host is logged in to all the same."""

from __future__ import annotations

import socket
import struct
import threading
from collections.abc import Callable, Iterator
from pathlib import Path

import paramiko
import pytest

from requorum.inventory import EtcdHost
from requorum.remote import LoginRefusedError, Remote, auth
from tests.unit.remote.loopback_sshd import Sshd, Start, keygen, public

Connect = Callable[[EtcdHost], Remote]
Answer = Callable[[bytes], bytes]
Agent = Callable[[Answer], None]

FAILURE = b"\x05"


def string(data: bytes) -> bytes:
    return struct.pack(">I", len(data)) + data


@pytest.fixture
def agent(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Agent]:
    """Starts an agent that gives the test's answers."""
    listening = socket.socket(socket.AF_UNIX)
    listening.bind(str(tmp_path / "agent"))
    listening.listen()
    monkeypatch.setenv("SSH_AUTH_SOCK", str(tmp_path / "agent"))

    def serve(connection: socket.socket, answer: Answer) -> None:
        with connection, connection.makefile("rb") as asked:
            while size := asked.read(4):
                connection.sendall(string(answer(asked.read(struct.unpack(">I", size)[0]))))

    def accept(answer: Answer) -> None:
        while True:
            try:
                connection, _ = listening.accept()
            except OSError:
                return
            threading.Thread(target=serve, args=(connection, answer), daemon=True).start()

    yield lambda answer: threading.Thread(target=accept, args=(answer,), daemon=True).start()
    listening.shutdown(socket.SHUT_RDWR)
    listening.close()


def test_an_agent_that_never_answers(
    sshd: Sshd, connect_to: Connect, agent: Agent, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Forwarded into a `screen`, and its far end is gone: the socket is there, and nobody accepts."""
    monkeypatch.setattr(auth, "AGENT_SECONDS", 0.3)
    assert connect_to(sshd.host()).run("echo in").stdout == "in\n"
    with pytest.raises(LoginRefusedError, match=r"the agent at \$SSH_AUTH_SOCK does not answer as one \(timed out\)"):
        connect_to(sshd.host(identity_file=None)).connect()


def test_an_agent_that_is_busy_with_another_login(sshd: Sshd, connect_to: Connect, agent: Agent) -> None:
    """ssh-agent serves nobody else while a key waits for a finger, or for a yes (`ssh-add -c`)."""
    held = paramiko.Ed25519Key.from_private_key_file(str(sshd.user_key))

    def answer(question: bytes) -> bytes:
        if question[:1] == b"\x0b":
            busy.wait(6)
            busy.set()
            return b"\x0c" + struct.pack(">I", 1) + string(held.asbytes()) + string(b"a key")
        asked = paramiko.Message(question[1:])
        asked.get_binary()  # the key
        return b"\x0e" + string(held.sign_ssh_data(asked.get_binary()).asbytes())

    busy = threading.Event()
    agent(answer)
    assert connect_to(sshd.host(identity_file=None)).run("echo in").stdout == "in\n"


def test_an_agent_that_answers_with_a_failure(sshd: Sshd, connect_to: Connect, agent: Agent) -> None:
    agent(lambda question: FAILURE)
    assert connect_to(sshd.host()).run("echo in").stdout == "in\n"
    with pytest.raises(LoginRefusedError, match="could not get keys from ssh-agent"):
        connect_to(sshd.host(identity_file=None)).connect()


@pytest.mark.parametrize("known", [False, True], ids=["a stranger", "known to the host"])
def test_a_key_that_cannot_sign_is_passed_over(
    start_sshd: Start, connect_to: Connect, agent: Agent, tmp_path: Path, known: bool
) -> None:
    """Its card is out. The agent's other key is the right one."""
    server = start_sshd()
    card = keygen(tmp_path / "card")
    if known:
        with (server.folder / "authorized_keys").open("a") as keys:
            keys.write(public(card) + "\n")
    out, held = (paramiko.Ed25519Key.from_private_key_file(str(file)) for file in (card, server.user_key))
    in_agent = [out]

    def answer(question: bytes) -> bytes:
        if question[:1] == b"\x0b":
            each = b"".join(string(key.asbytes()) + string(b"a key") for key in in_agent)
            return b"\x0c" + struct.pack(">I", len(in_agent)) + each
        asked = paramiko.Message(question[1:])
        if asked.get_binary() == out.asbytes():
            return FAILURE
        return b"\x0e" + string(held.sign_ssh_data(asked.get_binary()).asbytes())

    agent(answer)
    with pytest.raises(LoginRefusedError, match=r"a key SHA256:\S+ \(by the agent\) is not signed with by the agent"):
        connect_to(server.host(identity_file=None)).connect()
    in_agent.append(held)
    assert connect_to(server.host(identity_file=None)).run("echo in").stdout == "in\n"
