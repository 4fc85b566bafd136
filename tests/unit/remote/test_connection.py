"""Connection failures and their explanations, and routes that ssh_config defines."""

import logging
import os
import socket
import subprocess
import threading
import time
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path

import pytest

from requorum.hosts.survey.surveyor import Surveyor
from requorum.inventory import EtcdHost
from requorum.remote import CommandEnded, LoginRefusedError, Remote, RemoteError, UnreachableError
from requorum.remote.endpoint import resolve
from requorum.remote.errors import UnresolvedError
from requorum.run.unknown import UnreachableHost
from tests.ports import free_port
from tests.unit.remote.loopback_sshd import NAME, Sshd, Start, becomes_true, keygen

Connect = Callable[[EtcdHost], Remote]


def test_wrong_port(sshd: Sshd, connect_to: Connect, reported: list[CommandEnded]) -> None:
    port = free_port()
    with pytest.raises(UnreachableError) as caught:
        connect_to(sshd.host(port=port)).run("true")
    assert f"127.0.0.1 port {port} refuses" in caught.value.found
    assert "`port:`" in caught.value.advice
    assert [event.exit for event in reported] == [None]  # a command that did not start is reported too


def test_name_that_does_not_resolve(sshd: Sshd, connect_to: Connect) -> None:
    with pytest.raises(UnresolvedError):
        connect_to(replace(sshd.host(), address="no-such-host.invalid")).run("true")


def test_a_resolver_that_hangs(sshd: Sshd, connect_to: Connect, monkeypatch: pytest.MonkeyPatch) -> None:
    end = threading.Event()
    monkeypatch.setattr("requorum.inventory.resolve.resolve_name", lambda _: end.wait(30) and ())
    monkeypatch.setattr("requorum.remote.connection.RESOLVE_SECONDS", 0.05)
    with pytest.raises(UnreachableError, match="no response from the resolver"):
        connect_to(sshd.host()).run("true")
    end.set()


def test_each_address_of_a_name_is_tried(sshd: Sshd, connect_to: Connect, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("requorum.inventory.resolve.resolve_name", lambda _: ("127.0.0.2", "127.0.0.1"))
    assert connect_to(sshd.host()).run("echo in").stdout == "in\n"


def test_a_port_that_accepts_but_sends_nothing(sshd: Sshd) -> None:
    with socket.create_server(("127.0.0.1", 0)) as unresponsive:
        remote = Remote(sshd.host(port=unresponsive.getsockname()[1]), connect_seconds=1)
        began = time.monotonic()
        with pytest.raises(UnreachableError, match="no SSH handshake"):
            remote.connect()
        assert time.monotonic() - began < 5


def test_key_that_is_not_accepted(
    sshd: Sshd, connect_to: Connect, tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    wrong_key = keygen(tmp_path / "wrong_key")
    with caplog.at_level(logging.DEBUG), pytest.raises(LoginRefusedError) as caught:
        connect_to(sshd.host(identity_file=wrong_key)).run("true")
    assert str(wrong_key) in caught.value.found
    assert f"ssh -p {sshd.port} -i " in caught.value.advice
    assert isinstance(caught.value, UnreachableError)
    assert not [record for record in caplog.records if record.name.startswith("paramiko")]


def test_no_key_at_all(sshd: Sshd, connect_to: Connect) -> None:
    with pytest.raises(LoginRefusedError, match="no key to try"):
        connect_to(sshd.host(identity_file=None)).connect()


@pytest.mark.parametrize(("content", "problem"), [(None, "does not exist"), ("garbage", "is not a usable private key")])
def test_key_file_that_cannot_be_used(
    sshd: Sshd, connect_to: Connect, tmp_path: Path, content: str | None, problem: str
) -> None:
    file = tmp_path / "key"
    if content is not None:
        file.write_text(content)
    with pytest.raises(LoginRefusedError, match=problem):
        connect_to(sshd.host(identity_file=file)).connect()


def test_an_encrypted_key_works_once_the_agent_has_it(
    start_sshd: Start, connect_to: Connect, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    server = start_sshd()
    locked = keygen(tmp_path / "locked", passphrase="secret")
    (server.directory / "authorized_keys").write_text(Path(f"{locked}.pub").read_text())
    with pytest.raises(LoginRefusedError, match=r"(?s)protected by a passphrase.*ssh-add"):
        connect_to(server.host(identity_file=locked)).connect()
    agent = tmp_path / "agent"
    process = subprocess.Popen(["ssh-agent", "-D", "-a", str(agent)], stdout=subprocess.DEVNULL)
    try:
        assert becomes_true(agent.exists)
        monkeypatch.setenv("SSH_AUTH_SOCK", str(agent))
        ask = tmp_path / "ask"
        ask.write_text("#!/bin/sh\necho secret\n")
        ask.chmod(0o700)
        environment = {**os.environ, "SSH_ASKPASS": str(ask), "SSH_ASKPASS_REQUIRE": "force", "DISPLAY": ":0"}
        subprocess.run(["ssh-add", str(locked)], check=True, env=environment, capture_output=True)
        connect_to(server.host(identity_file=locked)).connect()
        connect_to(server.host(identity_file=None)).connect()
    finally:
        process.terminate()
        process.wait()


def test_default_key_files(sshd: Sshd, connect_to: Connect, operator_home: Path) -> None:
    (operator_home / ".ssh/id_ed25519").write_bytes(sshd.user_key.read_bytes())
    connect_to(sshd.host(identity_file=None)).connect()


def test_unresponsive_hosts_share_one_timeout(sshd: Sshd) -> None:
    with socket.create_server(("127.0.0.1", 0)) as unresponsive:
        port = unresponsive.getsockname()[1]
        hosts = [replace(sshd.host(port=port), name=f"host-{i}") for i in range(5)]
        remotes = {host.name: Remote(host, connect_seconds=1) for host in hosts}
        began = time.monotonic()
        found = Surveyor(remotes, "/backup").all()
        assert [type(facts) for facts in found.values()] == [UnreachableHost] * 5
        assert time.monotonic() - began < 4


def config(home: Path, text: str) -> None:
    (home / ".ssh/config").write_text(text)


def through_config(sshd: Sshd) -> EtcdHost:
    """Return a host whose inventory entry leaves everything to ssh_config."""
    return replace(sshd.host(port=None, identity_file=None, known_hosts=None), address=NAME)


def test_ssh_config_fills_what_the_inventory_leaves_open(sshd: Sshd, connect_to: Connect, operator_home: Path) -> None:
    config(operator_home, "Include more/*.conf\nHost *\n  Port 1\n")
    (operator_home / ".ssh/more").mkdir()
    (operator_home / ".ssh/more/etcd.conf").write_text(
        f"Host etcd-0.*\n  HostName 127.0.0.1\n  Port {sshd.port}\n  IdentityFile {sshd.user_key}\n"
        f"  UserKnownHostsFile {sshd.known_hosts}\n"
    )
    assert connect_to(through_config(sshd)).run("echo in").stdout == "in\n"


def test_the_inventory_wins_over_ssh_config(sshd: Sshd, connect_to: Connect, operator_home: Path) -> None:
    config(operator_home, "Host *\n  HostName 192.0.2.1\n  Port 1\n  IdentityFile /nowhere\n  UserKnownHostsFile /x\n")
    connect_to(sshd.host()).connect()


@pytest.mark.parametrize(
    ("declared", "configured", "user"),
    [(None, "  User ops\n", "ops"), ("ada", "  User ops\n", "ada"), (None, "", "root")],
    ids=["ssh_config", "the inventory wins", "default"],
)
def test_who_logs_in(sshd: Sshd, operator_home: Path, declared: str | None, configured: str, user: str) -> None:
    config(operator_home, f"Host {NAME}\n{configured}")
    assert resolve(sshd.host(user=declared)).user == user


@pytest.mark.parametrize("hops", [1, 2])
def test_proxy_jump(sshd: Sshd, connect_to: Connect, operator_home: Path, hops: int) -> None:
    jump = ",".join(["jump"] * hops)
    config(
        operator_home,
        f"Host {NAME}\n  ProxyJump {jump}\nHost jump\n  HostName 127.0.0.1\n"
        f"Host *\n  HostName 127.0.0.1\n  Port {sshd.port}\n  IdentityFile {sshd.user_key}\n"
        f"  UserKnownHostsFile {sshd.known_hosts}\n",
    )
    remote = connect_to(through_config(sshd))
    assert len(resolve(remote.host).jumps) == hops
    assert remote.run("echo in").stdout == "in\n"


def test_the_inventorys_jump_host_wins_and_gets_its_key(sshd: Sshd, connect_to: Connect, operator_home: Path) -> None:
    config(operator_home, f"Host {NAME}\n  ProxyCommand false\nHost jump\n  HostName 127.0.0.1\n")
    for route, hops in ((f"jump:{sshd.port}", 1), ("none", 0)):
        remote = connect_to(sshd.host(jump_host=route))
        assert len(resolve(remote.host).jumps) == hops
        assert remote.run("echo in").stdout == "in\n"


def test_jump_host_that_refuses_is_named(sshd: Sshd, connect_to: Connect, operator_home: Path) -> None:
    config(operator_home, f"Host {NAME}\n  ProxyJump nobody@127.0.0.1:{free_port()}\n")
    with pytest.raises(
        UnreachableError,
        match=r"found the jump host 127\.0\.0\.1 \(.*\), on the route to etcd-0\.example\.com: .* refuses",
    ):
        connect_to(sshd.host()).connect()


def test_target_that_the_jump_host_cannot_reach(sshd: Sshd, connect_to: Connect, operator_home: Path) -> None:
    config(
        operator_home,
        f"Host {NAME}\n  ProxyJump jump\nHost jump\n  HostName 127.0.0.1\n  Port {sshd.port}\n"
        f"  IdentityFile {sshd.user_key}\n  UserKnownHostsFile {sshd.known_hosts}\n",
    )
    with pytest.raises(UnreachableError, match="jump host cannot reach"):
        connect_to(sshd.host(port=free_port())).connect()


def test_jump_that_leads_to_itself(sshd: Sshd, connect_to: Connect, operator_home: Path) -> None:
    config(operator_home, "Host *\n  ProxyJump jump\n")
    with pytest.raises(RemoteError, match="may lead to itself"):
        connect_to(sshd.host()).connect()


def test_proxy_command(sshd: Sshd, connect_to: Connect, operator_home: Path, tmp_path: Path) -> None:
    relay = tmp_path / "relay.py"
    relay.write_text(
        "import socket, sys, threading, os\n"
        "s = socket.create_connection((sys.argv[1], int(sys.argv[2])))\n"
        "def up():\n"
        "    while data := os.read(0, 65536): s.sendall(data)\n"
        "threading.Thread(target=up, daemon=True).start()\n"
        "while data := s.recv(65536): os.write(1, data)\n"
    )
    config(operator_home, f"Host {NAME}\n  ProxyCommand python3 {relay} %h %p\n")
    remote = connect_to(sshd.host())
    assert remote.run("echo in").stdout == "in\n"
    remote.close()


def test_proxy_command_that_fails(sshd: Sshd, connect_to: Connect, operator_home: Path) -> None:
    config(operator_home, f"Host {NAME}\n  ProxyCommand false\n")
    with pytest.raises(UnreachableError, match="no SSH handshake"):
        connect_to(sshd.host()).connect()


def test_invalid_ssh_config(sshd: Sshd, connect_to: Connect, operator_home: Path) -> None:
    config(operator_home, "Host *\n  Port many\n")
    with pytest.raises(RemoteError, match="a valid ssh_config"):
        connect_to(sshd.host(port=None)).connect()
