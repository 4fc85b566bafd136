"""Fixtures: SSH servers on loopback, and an operator's home directory without SSH settings."""

from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from requorum.inventory import EtcdHost, ssh_config
from requorum.remote import CommandEnded, Remote, credentials
from tests.unit.remote.loopback_sshd import Sshd, Start, launch


@pytest.fixture(scope="session")
def start_sshd(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Start]:
    """Return a function that starts a server with `launch`. All servers are stopped at the end."""
    started: list[Sshd] = []

    def start(**options: object) -> Sshd:
        started.append(launch(tmp_path_factory.mktemp("sshd"), **options))  # type: ignore[arg-type]
        return started[-1]

    yield start
    for server in started:
        server.process.terminate()
        server.process.wait()


@pytest.fixture(scope="session")
def sshd(start_sshd: Start) -> Sshd:
    return start_sshd()


@pytest.fixture(autouse=True)
def operator_home(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Path]:
    """Provide an empty ~/.ssh, no agent and no password, so that this machine's own settings have no effect."""
    home = tmp_path / "home"
    (home / ".ssh").mkdir(parents=True)
    (home / ".ssh/config").touch()  # without this file, ssh would read the one in the account's home directory
    monkeypatch.setenv("HOME", str(home))
    monkeypatch.delenv("SSH_AUTH_SOCK", raising=False)
    ssh_config.forget()
    yield home
    ssh_config.forget()
    credentials.use(credentials.Credentials())


@pytest.fixture
def reported() -> list[CommandEnded]:
    return []


@pytest.fixture
def connect_to(reported: list[CommandEnded]) -> Iterator[Callable[[EtcdHost], Remote]]:
    remotes: list[Remote] = []

    def make(host: EtcdHost) -> Remote:
        remotes.append(Remote(host, connect_seconds=5, on_command=reported.append))
        return remotes[-1]

    yield make
    for remote in remotes:
        remote.close()


@pytest.fixture
def remote(sshd: Sshd, connect_to: Callable[[EtcdHost], Remote]) -> Remote:
    return connect_to(sshd.host())


@pytest.fixture(autouse=True)
def near_link(monkeypatch: pytest.MonkeyPatch) -> None:
    """On a busy machine, even loopback can seem far. test_far_link.py overrides this."""
    monkeypatch.setattr("requorum.remote.session_pool.SPARE_ROUND_TRIP", float("inf"))
    monkeypatch.setattr("requorum.remote.client.FAR_ROUND_TRIP", float("inf"))
