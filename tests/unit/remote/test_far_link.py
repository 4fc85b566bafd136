"""On a far link, a command costs one round trip, and bulk data is compressed."""

import time
from contextlib import closing

import pytest

from bench.link import Distance, Link
from requorum.common.threads import map_concurrently
from requorum.remote import session_pool, transfer
from requorum.remote.connection import SshConnection
from tests.unit.remote.loopback_sshd import public


@pytest.fixture
def near_link():
    """Keep the real limits."""


@pytest.fixture
def link():
    with closing(Link(Distance(0.04))) as link:
        yield link


@pytest.fixture
def connect_far(start_sshd, connect_to, link):
    def connect(config=""):
        server = start_sshd(config=config)
        port = link.relay("127.0.0.1", server.port)
        server.known_hosts.write_text(f"[127.0.0.1]:{port} {public(server.host_key)}\n")
        return connect_to(server.host(port=port))

    return connect


def test_a_command_costs_one_round_trip(connect_far, link, monkeypatch):
    monkeypatch.setattr(session_pool, "FRESH_SECONDS", 60)
    remote = connect_far()
    remote.run("true")
    waited = []
    take_spare = session_pool.SessionPool._take_spare

    def record(pool, *, is_held):
        session = take_spare(pool, is_held=is_held)
        waited.append(session is None)
        return session

    monkeypatch.setattr(session_pool.SessionPool, "_take_spare", record)
    assert [remote.run(f"echo {number}", change=False).stdout for number in range(8)] == [f"{n}\n" for n in range(8)]
    assert waited == [False] * 8


@pytest.mark.parametrize("sessions", [1, 2, 3, 10])
def test_spare_sessions_take_no_command_s_place(connect_far, sessions):
    remote = connect_far(f"MaxSessions {sessions}")
    assert remote.run("true").exit == 0
    remote.hold("echo $$; exec cat")
    assert [result.exit for result in map_concurrently(remote.run, ["true"] * 8)] == [0] * 8


def test_after_a_pause_the_connection_is_tested_before_a_command_is_sent(connect_far, monkeypatch):
    remote = connect_far()
    remote.run("true")
    first = remote._pool.first
    monkeypatch.setattr(session_pool, "FRESH_SECONDS", 0)
    open_session = SshConnection.open_session

    def open_unless_dead(connection, seconds):
        if connection is first:
            raise session_pool.SessionLostError("no new session", sent=False)
        return open_session(connection, seconds)

    monkeypatch.setattr(SshConnection, "open_session", open_unless_dead)
    assert remote.run("echo again").stdout == "again\n"
    assert remote._pool.first is not first


def test_bulk_data_is_compressed_from_the_start(connect_far, link, tmp_path):
    remote = connect_far()
    remote.run("true")
    began = time.time()
    remote.fetch(f"{transfer.SEND}head -c 3000000 /dev/zero | send", tmp_path / "data", seconds=30)
    transfer.decode(tmp_path / "data")
    assert (tmp_path / "data").read_bytes() == bytes(3_000_000)
    assert link.traffic(began, time.time()).received < 100_000
