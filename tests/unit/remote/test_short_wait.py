"""A host that an earlier run has waited for gets a short wait, and is still noticed if it returns.

The sockets and sshd are real. A dead host is a port whose backlog is full, so that the kernel drops each new SYN.
"""

import errno
import pickle
import select
import socket
import threading
from collections.abc import Callable, Iterator
from contextlib import ExitStack, closing, suppress
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest

from requorum.audit.journal.file import Journal
from requorum.audit.journal.records import Ended, HostAwaited
from requorum.audit.journal.records import Run as RunRecord
from requorum.hosts.recovery import waits
from requorum.hosts.recovery.run import Run
from requorum.inventory import Etcd, EtcdHost, Inventory
from requorum.remote import UnreachableError
from requorum.remote.dialler import Dialler
from requorum.run.base_run import NAME_FORMAT
from tests.unit.builders import leaderless
from tests.unit.remote.loopback_sshd import Sshd, becomes_true

SHORT = 0.6
ENDED = Ended("refused", 6, "unproven", "", (), (), "", "")


class DeadHost:
    """Drops every connection attempt until `boot`, and then forwards to sshd."""

    def __init__(self, sshd: Sshd, stack: ExitStack) -> None:
        self._sshd = sshd
        self._server = stack.enter_context(socket.create_server(("127.0.0.1", 0), backlog=0))
        self.port = self._server.getsockname()[1]
        stack.enter_context(socket.create_connection(("127.0.0.1", self.port)))
        known = sshd.directory / "dead_known_hosts"
        known.write_text(sshd.known_hosts.read_text().replace(f":{sshd.port}", f":{self.port}"))
        self.host = sshd.host(port=self.port, known_hosts=known)
        self.may_log_in = threading.Event()
        self.accepted = 0

    def boot(self) -> None:
        self._server.accept()[0].close()
        self._server.listen(64)
        threading.Thread(target=self._serve, daemon=True).start()

    def _serve(self) -> None:
        with suppress(OSError):
            while True:
                threading.Thread(target=self._forward, args=(self._server.accept()[0],), daemon=True).start()
                self.accepted += 1

    def _forward(self, client: socket.socket) -> None:
        self.may_log_in.wait(60)
        with suppress(OSError), client, socket.create_connection(("127.0.0.1", self._sshd.port)) as server:
            while data := (source := select.select([client, server], [], [])[0][0]).recv(65536):
                (server if source is client else client).sendall(data)


@pytest.fixture
def dead(sshd: Sshd, monkeypatch: pytest.MonkeyPatch) -> Iterator[DeadHost]:
    monkeypatch.setattr("requorum.remote.dialler.SHORT_SECONDS", SHORT)
    with ExitStack() as stack:
        host = DeadHost(sshd, stack)
        yield host
        host.may_log_in.set()


@pytest.fixture
def dialler(dead: DeadHost) -> Iterator[Dialler]:
    """A dialler with a short wait, whose first dial is open. Its full wait would outlast the test."""
    with closing(Dialler(dead.host, seconds=600)) as found:
        found.rely_on("EARLIER")
        with pytest.raises(UnreachableError, match="so far"):
            found.open()
        yield found


def test_the_wait_is_short_and_says_so(dialler: Dialler) -> None:
    dialler.hand_over_to_survey()
    assert dialler.silence
    assert SHORT <= dialler.silence.seconds < 60
    assert dialler.silence.error.found.endswith("in 0.6 s, nor during run EARLIER")


@pytest.mark.parametrize("wait", [Dialler.wait_out, Dialler.hand_over_to_survey])
def test_a_host_that_returns_and_logs_in_slowly_is_waited_for(
    dead: DeadHost, dialler: Dialler, wait: Callable[[Dialler], None]
) -> None:
    dead.boot()
    assert becomes_true(lambda: dead.accepted > 0 and not (dialler.silence and dialler.silence.relied_on))
    threading.Timer(2 * SHORT, dead.may_log_in.set).start()
    wait(dialler)
    assert dialler.has_returned


def test_a_login_may_outlast_even_the_full_wait(dead: DeadHost, dialler: Dialler) -> None:
    assert dialler.silence
    with closing(Dialler(dead.host, replace(dialler.silence, seconds=600), seconds=600)) as worker:
        dialler.close()
        dead.boot()
        worker.watch()
        assert becomes_true(lambda: worker.silence is not None and not worker.silence.relied_on)
        threading.Timer(SHORT, dead.may_log_in.set).start()
        worker.wait_out()
        assert worker.has_returned


def test_new_attempts_find_a_host_that_no_dial_reaches(dead: DeadHost, monkeypatch: pytest.MonkeyPatch) -> None:
    """The first dial is held back, as when the kernel waits longer and longer before it repeats a SYN."""
    connect, ended, attempts = socket.create_connection, threading.Event(), []

    def hold_first(address: tuple[str, int], timeout: float = 60) -> socket.socket:
        attempts.append(address)
        if len(attempts) == 1:
            ended.wait(60)
        return connect(address, timeout)

    monkeypatch.setattr(socket, "create_connection", hold_first)
    with closing(Dialler(dead.host, seconds=600)) as dialler:
        dialler.rely_on("EARLIER")
        with pytest.raises(UnreachableError):
            dialler.open()
        assert becomes_true(lambda: len(attempts) > 4)
        dead.may_log_in.set()
        dead.boot()
        assert becomes_true(lambda: dialler.has_returned, 30)
    ended.set()


# What a run learns from the earlier ones


def named(minutes_ago: float) -> str:
    return (datetime.now(UTC) - timedelta(minutes=minutes_ago)).strftime(NAME_FORMAT)


def new_run(reports: Path, host: EtcdHost, name: str) -> Run:
    (reports / "prod" / name).mkdir(parents=True)
    inventory = Inventory(Path("prod.yaml"), "0" * 64, "prod", Etcd("auto", (host,)))
    return Run("checks", inventory, reports / "prod" / name, name, "eve@desk", 1, ())


def write_run(reports: Path, dead: DeadHost, name: str, wait: dict | None, *, ends: bool = True, **first) -> Path:
    """Write a run's journal. It has waited in full, except for the fields in `wait`; with None, it reached the host."""
    (reports / "prod" / name).mkdir(parents=True)
    journal = Journal(reports / "prod" / name / "journal.jsonl")
    journal.add(replace(RunRecord(name, name, "prod", "plan", "eve", socket.gethostname(), (), (), "", ""), **first))
    if wait is not None:
        journal.add(replace(HostAwaited("", dead.host.name, f"127.0.0.1 port {dead.port}", 12.0, name), **wait))
    if ends:
        journal.add(ENDED)
    return journal.path


def relied_on(reports: Path, host: EtcdHost, monkeypatch: pytest.MonkeyPatch) -> list[str]:
    found: list[str] = []
    monkeypatch.setattr(Dialler, "rely_on", lambda _, run: found.append(run))
    monkeypatch.setattr(waits, "READ_SECONDS", 60)
    with closing(new_run(reports, host, f"{named(0)}-9")) as run:
        waits.recall_waits(run)
    return found


def damage(path: Path) -> None:
    path.write_bytes(path.read_bytes().replace(b"12.0", b"13.0"))


UNUSABLE = {
    "no run": lambda write: None,
    "too old": lambda write: write(named(11), {}),
    "relies on one that is too old": lambda write: write(named(1), {"found_by": named(11)}),
    "in the future": lambda write: write(named(-1), {}),
    "relies on a later run": lambda write: write(named(2), {"found_by": named(-1)}),
    "no full wait": lambda write: write(named(1), {"found_by": ""}),
    "another port": lambda write: write(named(1), {"address": "127.0.0.1 port 1"}),
    "another host": lambda write: write(named(1), {"host": "other"}),
    "another cluster": lambda write: write(named(1), {}, cluster="test"),
    "another machine": lambda write: write(named(1), {}, machine="elsewhere"),
    "renamed": lambda write: write(named(1), {}, run=named(30)),
    "back after the forced start": lambda write: write(named(1), {"step": "test_force_new_cluster[etcd-0]"}),
    "damaged": lambda write: damage(write(named(1), {})),
    "reached later": lambda write: (write(named(2), {}), write(named(1), None)),
    "a later run was killed": lambda write: (write(named(2), {}), write(named(1), {}, ends=False)),
    "a later journal is missing": lambda write: (write(named(2), {}), write(named(1), None).unlink()),
}


@pytest.mark.parametrize("prepare", UNUSABLE.values(), ids=UNUSABLE)
def test_the_wait_stays_long(dead: DeadHost, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, prepare) -> None:
    prepare(lambda *args, **first: write_run(tmp_path, dead, *args, **first))
    assert relied_on(tmp_path, dead.host, monkeypatch) == []


def test_only_the_latest_journal_is_read(dead: DeadHost, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    damage(write_run(tmp_path, dead, named(9.5), {}))
    write_run(tmp_path, dead, name := named(9), {})
    (tmp_path / "prod/.lock").touch()
    assert relied_on(tmp_path, dead.host, monkeypatch) == [name]


@pytest.mark.parametrize("address", [{}, {"address": ""}])
def test_behind_a_jump_host_the_wait_stays_long(
    dead: DeadHost, sshd: Sshd, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, address: dict
) -> None:
    write_run(tmp_path, dead, named(1), address)
    host = replace(dead.host, ssh=replace(dead.host.ssh, jump_host=f"127.0.0.1:{sshd.port}"))
    assert relied_on(tmp_path, host, monkeypatch) == []


@pytest.mark.parametrize("reaches_another", [True, False])
def test_a_missing_route_counts_if_another_host_was_reached(
    dead: DeadHost, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, reaches_another: bool
) -> None:
    """Loopback always has a route, so this error is a fake."""

    def no_route(*_: object, **__: object) -> socket.socket:
        raise OSError(errno.EHOSTUNREACH, "No route to host")

    monkeypatch.setattr(socket, "create_connection", no_route)
    with closing(new_run(tmp_path, dead.host, name := named(1))) as run:
        run.begin()
        with pytest.raises(UnreachableError):
            run.remotes[dead.host.name].connect()
        run.survey = {"other": leaderless(0)} if reaches_another else {}
        waits.record_waits(run)
        run.journal.add(ENDED)
    assert relied_on(tmp_path, dead.host, monkeypatch) == ([name] if reaches_another else [])


@pytest.mark.parametrize("listens", [False, True])
def test_a_short_wait_renews_nothing(
    dead: DeadHost, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, listens: bool
) -> None:
    monkeypatch.setattr(waits, "READ_SECONDS", 60)
    monkeypatch.setattr(waits, "TIMEOUT_SECONDS", 600)
    write_run(tmp_path, dead, first := named(5), {})
    with closing(new_run(tmp_path, dead.host, named(1))) as run:
        run.begin()
        waits.recall_waits(run)
        with pytest.raises(UnreachableError):
            run.remotes[dead.host.name].connect()
        with closing(pickle.loads(pickle.dumps(run))) as worker:
            assert worker.diallers[dead.host.name].silence.relied_on == first
        if listens:
            run.survey = {"other": replace(leaderless(0), listening_peer_urls=("https://127.0.0.1:2380",))}
        waits.record_waits(run)
        run.journal.add(ENDED)
    assert relied_on(tmp_path, dead.host, monkeypatch) == ([] if listens else [first])
