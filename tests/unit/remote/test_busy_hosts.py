"""A host that is up but slow, or that closes connections, is not mistaken for a dead one."""

import socket
import threading
import time
from collections import Counter
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import replace
from pathlib import Path

import paramiko
import pytest

from requorum.hosts.survey.surveyor import Surveyor
from requorum.inventory import EtcdHost
from requorum.remote import LoginRefusedError, Remote, RemoteError, UnreachableError
from requorum.remote.connection import connect
from requorum.remote.endpoint import resolve
from requorum.remote.jump_queue import MAX_LOGINS
from requorum.run.unknown import UnreachableHost
from tests.hanging_up import hanging_up
from tests.unit.remote.loopback_sshd import NAME, Sshd, Start, keygen, public

Connect = Callable[[EtcdHost], Remote]


def test_a_host_that_closes_the_connection_counts_as_up(sshd: Sshd) -> None:
    """It must not be accepted as lost, even if declared so: it may have the newest data."""
    with hanging_up() as (port, came):
        found = Surveyor({NAME: Remote(sshd.host(port=port))}, "/backup").read_or_unreachable(NAME)
    assert isinstance(found, UnreachableHost)
    assert (found.alive, found.jump, len(came)) == (True, False, 2)
    assert f"127.0.0.1 port {port} accepts the connection but closes it before login" in found.reason
    assert "MaxStartups" in found.advice


def test_a_connection_closed_early_is_retried(start_sshd: Start, connect_to: Connect) -> None:
    full = start_sshd(config="MaxStartups 1")
    with socket.create_connection(("127.0.0.1", full.port)) as another:
        another.recv(1)
        leaves = threading.Timer(0.5, another.shutdown, (socket.SHUT_RDWR,))
        leaves.start()
        assert connect_to(full.host()).run("echo in").stdout == "in\n"
        leaves.join()


def route_through_jump_host(home: Path, jump: Sshd | None, port: int) -> None:
    """Route every host through a jump host at this port."""
    login = f"  IdentityFile {jump.user_key}\n  UserKnownHostsFile {jump.known_hosts}\n" if jump else ""
    (home / ".ssh/config").write_text(
        f"Host jump\n  HostName 127.0.0.1\n  Port {port}\n{login}Host host-*\n  ProxyJump jump\n"
    )


def reach(hosts: list[EtcdHost], seconds: float) -> Counter[str]:
    """Connect to all hosts at once and count the outcomes."""

    def one(host: EtcdHost) -> str:
        remote = Remote(host, connect_seconds=seconds)
        try:
            remote.connect()
        except RemoteError as error:
            return f"{type(error).__name__} {error.found}"
        finally:
            remote.close()
        return "reached"

    with ThreadPoolExecutor(len(hosts)) as pool:
        return Counter(pool.map(one, hosts))


def many(sshd: Sshd, count: int) -> list[EtcdHost]:
    return [replace(sshd.host(), name=f"host-{n}") for n in range(count)]


def test_many_hosts_behind_one_jump_host(start_sshd: Start, operator_home: Path) -> None:
    """Without a queue its sshd drops excess logins, and random hosts appear unreachable."""
    jump, target = start_sshd(config="MaxStartups 8"), start_sshd(config="MaxStartups 50")
    route_through_jump_host(operator_home, jump, jump.port)
    assert reach(many(target, 16), 10) == {"reached": 16}


def test_hosts_behind_an_unresponsive_jump_host_do_not_wait_for_each_other(sshd: Sshd, operator_home: Path) -> None:
    with socket.create_server(("127.0.0.1", 0), backlog=50) as unresponsive:
        route_through_jump_host(operator_home, None, unresponsive.getsockname()[1])
        began = time.monotonic()
        found = reach(many(sshd, 4 * MAX_LOGINS), 1)
        assert time.monotonic() - began < 3.5
    [error_type] = {outcome.partition(" ")[0] for outcome in found}
    assert error_type == "UnreachableError"


def test_a_connection_closed_by_the_jump_host_is_attributed_to_it(sshd: Sshd, operator_home: Path) -> None:
    with hanging_up() as (port, _):
        route_through_jump_host(operator_home, None, port)
        [host] = many(sshd, 1)
        found = Surveyor({host.name: Remote(host)}, "/backup").read_or_unreachable(host.name)
    assert isinstance(found, UnreachableHost)
    assert (found.alive, found.jump) == (True, True)


def test_a_failed_proxy_command_does_not_show_that_the_host_is_up(
    sshd: Sshd, connect_to: Connect, operator_home: Path
) -> None:
    (operator_home / ".ssh/config").write_text(f"Host {NAME}\n  ProxyCommand false\n")
    with pytest.raises(UnreachableError) as caught:
        connect_to(sshd.host()).connect()
    assert not isinstance(caught.value, LoginRefusedError)


class Slow(paramiko.ServerInterface):
    """Accept any key after a slow lookup."""

    def __init__(self, seconds: float) -> None:
        self.seconds, self.ended = seconds, threading.Event()

    def get_allowed_auths(self, username: str) -> str:
        return "publickey"

    def check_auth_publickey(self, username: str, key: paramiko.PKey) -> int:
        self.ended.wait(self.seconds)
        return paramiko.AUTH_SUCCESSFUL


@contextmanager
def slow(directory: Path, seconds: float) -> Iterator[tuple[int, Path]]:
    """Start a slow server, and yield its port and a known_hosts file with its key."""
    host_key, known, interface = keygen(directory / "host"), directory / "known", Slow(seconds)

    def serve() -> None:
        transport = paramiko.Transport(server.accept()[0])
        transport.daemon = True
        transport.add_server_key(paramiko.PKey.from_path(host_key))
        transport.start_server(threading.Event(), interface)

    with socket.create_server(("127.0.0.1", 0)) as server:
        port = server.getsockname()[1]
        known.write_text(f"[127.0.0.1]:{port} {public(host_key)}\n")
        threading.Thread(target=serve, daemon=True).start()
        yield port, known
        interface.ended.set()


def test_a_login_may_take_longer_than_the_connect_timeout(sshd: Sshd, tmp_path: Path) -> None:
    """Reverse DNS and SSSD wait for servers that are down with the cluster."""
    with slow(tmp_path, 2) as (port, known):
        connect(resolve(sshd.host(port=port, known_hosts=known)), 1).close()


def test_a_host_that_hangs_in_the_login_costs_one_deadline_for_all_keys(sshd: Sshd, tmp_path: Path) -> None:
    with slow(tmp_path, 30) as (port, known):
        endpoint = resolve(sshd.host(port=port, known_hosts=known))
        began = time.monotonic()
        with pytest.raises(LoginRefusedError):
            connect(replace(endpoint, identities=(sshd.user_key,) * 5), 5, login_seconds=1)
        assert time.monotonic() - began < 3
