"""A host's first dial continues the login that began during the imports."""

import socket
from collections.abc import Iterator
from contextlib import closing
from unittest.mock import Mock

import pytest

from requorum.remote import LoginRefusedError, UnreachableError, early_login
from requorum.remote.dialler import Dialler
from tests.unit.remote.fake_network import NO_ROUTE, FakeNetwork
from tests.unit.remote.loopback_sshd import Sshd, becomes_true

pytestmark = pytest.mark.always


@pytest.fixture
def network(monkeypatch: pytest.MonkeyPatch) -> Iterator[FakeNetwork]:
    fake = FakeNetwork()
    monkeypatch.setattr(socket, "create_connection", Mock(wraps=fake.connect))
    yield fake
    fake.release(TimeoutError())
    early_login.abandon_all()


def test_only_the_first_dial_continues_it(sshd: Sshd, network: FakeNetwork) -> None:
    network.release()
    early_login.begin([sshd.host()], 30)
    with closing(Dialler(sshd.host())) as dialler:
        dialler.open().close()
        assert socket.create_connection.call_count == 1
        dialler.open().close()
        assert socket.create_connection.call_count == 2


def test_a_refused_login_is_not_repeated(sshd: Sshd, network: FakeNetwork) -> None:
    network.release()
    host = sshd.host(user="no-such-user")
    early_login.begin([host], 30)
    assert becomes_true(early_login._logins[host.name]._connection.done)
    with closing(Dialler(host)) as dialler, pytest.raises(LoginRefusedError):
        dialler.open()
    assert socket.create_connection.call_count == 1


def test_a_host_that_was_down_is_dialled_again(sshd: Sshd, network: FakeNetwork) -> None:
    network.release(NO_ROUTE)
    early_login.begin([sshd.host()], 30)
    assert becomes_true(lambda: early_login._logins[sshd.host().name].has_found_no_server)
    network.release()
    with closing(Dialler(sshd.host())) as dialler:
        dialler.open().close()


@pytest.mark.parametrize("error", [None, NO_ROUTE], ids=["answer", "no route"])
def test_an_unanswered_login_counts_as_an_open_dial(
    sshd: Sshd, network: FakeNetwork, monkeypatch: pytest.MonkeyPatch, error: OSError | None
) -> None:
    monkeypatch.setattr("requorum.remote.dialler.FIRST_SECONDS", 0.02)
    early_login.begin([sshd.host()], 30)
    with closing(Dialler(sshd.host())) as dialler:
        with pytest.raises(UnreachableError, match="so far"):
            dialler.open()
        network.release(error)
        dialler.hand_over_to_survey()
        assert dialler.has_returned == (error is None)
        assert bool(dialler.silence and dialler.silence.has_failed_dial) == (error is not None)


def test_a_gateway_gets_no_early_login(sshd: Sshd, network: FakeNetwork) -> None:
    host = sshd.host(jump_host=f"127.0.0.1:{sshd.port}")
    early_login.begin([host], 30)
    assert early_login.take(host) is None
