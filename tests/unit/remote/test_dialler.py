"""A host that does not respond is waited for once. The network is a fake that holds dials back; sshd is real."""

import pickle
import socket
import threading
from collections.abc import Iterator
from contextlib import closing
from dataclasses import dataclass, field, replace
from pathlib import Path

import paramiko
import pytest

from requorum.audit.journal.records import Mode
from requorum.common.decisions import Decisions
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.procedures import inspection
from requorum.hosts.recovery.run import Run
from requorum.hosts.survey.authentication import LoginCheck
from requorum.hosts.survey.surveyor import Surveyor
from requorum.inventory.decisions import with_decisions
from requorum.remote import Remote, UnreachableError
from requorum.remote.dialler import Dialler
from requorum.remote.endpoint import resolve
from requorum.remote.probes import ports
from requorum.run.performance.findings import Performance
from requorum.run.snapshots.source import SnapshotSource
from requorum.run.unknown import UnreachableHost, as_unreachable
from tests.ports import free_port
from tests.unit.builders import healthy, inventory, leaderless, name, names, recovery_marker, stopped
from tests.unit.remote.fake_network import NO_ROUTE, FakeNetwork
from tests.unit.remote.loopback_sshd import Sshd, becomes_true


@pytest.fixture
def network(sshd: Sshd, monkeypatch: pytest.MonkeyPatch) -> Iterator[FakeNetwork]:
    fake = FakeNetwork()
    monkeypatch.setattr(socket, "create_connection", fake.connect)
    for constant in ("FIRST_SECONDS", "BRIEF_SECONDS", "PROXY_SECONDS", "PAUSE_SECONDS"):
        monkeypatch.setattr(f"requorum.remote.dialler.{constant}", 0.02)
    yield fake
    fake.release(TimeoutError())


@pytest.fixture
def dialler(sshd: Sshd, network: FakeNetwork) -> Iterator[Dialler]:
    """A dialler whose first dial is still open."""
    with closing(Dialler(sshd.host())) as found:
        with pytest.raises(UnreachableError, match="so far"):
            found.open()
        yield found


def test_a_late_answer_to_the_first_dial_counts(dialler: Dialler, network: FakeNetwork) -> None:
    network.release()
    dialler.hand_over_to_survey()
    assert (dialler.silence, dialler.has_returned) == (None, True)
    dialler.open().close()


@pytest.mark.parametrize(("error", "found"), [(TimeoutError(), "in 10 s"), (NO_ROUTE, "No route")])
def test_a_return_is_noticed_unasked(dialler: Dialler, network: FakeNetwork, error: OSError, found: str) -> None:
    network.release(error)
    dialler.hand_over_to_survey()
    with pytest.raises(UnreachableError, match=found):
        dialler.open()
    assert dialler.silence
    network.release()
    assert becomes_true(lambda: dialler.has_returned)


def test_a_worker_does_not_repeat_a_finished_wait(dialler: Dialler, network: FakeNetwork) -> None:
    network.release(TimeoutError())
    dialler.hand_over_to_survey()
    assert dialler.handover
    assert dialler.handover.seconds > 0


@pytest.mark.parametrize(("error", "found"), [(None, "snapshot-not-found"), (NO_ROUTE, "No route to host")])
def test_a_snapshot_on_a_slow_host_is_waited_for(
    sshd: Sshd, network: FakeNetwork, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, error: OSError | None, found: str
) -> None:
    wait = Dialler.await_first_dial
    monkeypatch.setattr(Dialler, "await_first_dial", lambda dialler: (network.release(error), wait(dialler)))
    with closing(Dialler(sshd.host())) as dialler, closing(Remote(sshd.host(), dialler=dialler)) as remote:
        _, [problem] = SnapshotSource(f"{remote.name}:{tmp_path}/none.db", "prod", {remote.name: remote}).result()
        assert found in f"{problem.code} {problem.summary}"
        assert dialler.is_provisional, "the survey would keep its outdated result"


def test_each_caller_dials_anew(dialler: Dialler, network: FakeNetwork, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("requorum.remote.dialler.BRIEF_SECONDS", 30)
    network.passes.add("127.0.0.1")
    dialler.open().close()


def test_an_early_failure_does_not_shorten_the_timeout(sshd: Sshd, network: FakeNetwork) -> None:
    network.release(NO_ROUTE)
    with closing(Dialler(sshd.host(), seconds=0.3)) as dialler:
        with pytest.raises(UnreachableError):
            dialler.open()
        dialler.wait_out()
        assert dialler.silence
        assert dialler.silence.seconds >= 0.3


def test_a_closed_port_is_neither_waited_for_nor_a_return(sshd: Sshd) -> None:
    with closing(Dialler(sshd.host(port=free_port()))) as dialler:
        with pytest.raises(UnreachableError):
            dialler.open()
        dialler.hand_over_to_survey()
        assert (dialler.silence, dialler.has_returned) == (None, False)


def test_a_dead_address_does_not_hide_the_next(
    sshd: Sshd, network: FakeNetwork, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("requorum.inventory.resolve.resolve_name", lambda _: ("127.0.0.2", "127.0.0.1"))
    monkeypatch.setattr("requorum.remote.dialler.FIRST_SECONDS", 30)
    network.passes.add("127.0.0.1")
    Dialler(sshd.host()).open().close()


def test_a_dead_jump_host_is_named(sshd: Sshd, network: FakeNetwork) -> None:
    with pytest.raises(UnreachableError, match=r"the jump host .* so far"):
        Dialler(sshd.host(jump_host=f"127.0.0.1:{sshd.port}")).open()


def test_a_slow_host_behind_a_jump_host(sshd: Sshd, monkeypatch: pytest.MonkeyPatch) -> None:
    released, forward = threading.Event(), paramiko.Transport.open_channel
    monkeypatch.setattr(paramiko.Transport, "open_channel", lambda *a, **k: released.wait(60) and forward(*a, **k))
    dialler = Dialler(sshd.host(jump_host=f"127.0.0.1:{sshd.port}"))
    with pytest.raises(UnreachableError, match="so far"):
        dialler.open()
    released.set()
    dialler.hand_over_to_survey()
    assert dialler.has_returned


@dataclass(frozen=True)
class Case:
    """Host 0 is reached. The dials to the other two end with `error` as soon as the run waits for them."""

    first: HostFacts = field(default_factory=lambda: leaderless(0))
    mode: Mode = "recovery"
    lost: tuple[str, ...] = names(1, 2)
    steps: tuple[Path, ...] = ()
    error: OSError | None = NO_ROUTE
    probed_earlier: tuple[str, ...] = ()
    probes: list[float] = field(default_factory=list)
    """The timeouts of the probes of etcd's ports that followed the survey."""


@pytest.fixture
def run(case: Case, sshd: Sshd, network: FakeNetwork, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Run]:
    """A run after its survey. The facts are fakes; the dials and the diagnosis are real."""
    finish = Dialler.hand_over_to_survey

    def release_and_finish(dialler: Dialler) -> None:
        network.release(case.error)
        finish(dialler)

    def read(n: int) -> HostFacts | UnreachableHost:
        try:
            found.remotes[name(n)].connect()
        except UnreachableError as error:
            return as_unreachable(name(n), error)
        return stopped(n)

    monkeypatch.setattr("requorum.remote.dialler.resolve", lambda _: resolve(sshd.host()))
    monkeypatch.setattr(Dialler, "hand_over_to_survey", release_and_finish)
    monkeypatch.setattr(Surveyor, "all", lambda _: {name(0): case.first, name(1): read(1), name(2): read(2)})
    monkeypatch.setattr(Surveyor, "probe_ports_again", lambda *_: {})
    monkeypatch.setattr(Surveyor, "_with_listening_peers", lambda _, __, seconds: case.probes.append(seconds) or {})
    monkeypatch.setattr(Remote, "_execute", lambda *_: pytest.fail("a command was to be run"))
    monkeypatch.setattr(LoginCheck, "run", lambda _: (False, []))
    monkeypatch.setattr(inspection, "measure_members", lambda _: Performance())
    monkeypatch.setattr("requorum.hosts.clients.patroni.fixture._read_clusters", lambda *_: ())
    listed = with_decisions(replace(inventory(), steps=case.steps), Decisions(lost=case.lost))
    with closing(Run(case.mode, listed, tmp_path, "20261219T180000Z", "eve@desk", 1, ())) as found:
        found.surveyor.probed_earlier.update(case.probed_earlier)
        inspection.examine(found, may_go_ahead=True)
        yield found


@pytest.mark.parametrize("case", [Case()])
def test_a_recovery_begins_while_lost_hosts_are_dialled(run: Run, network: FakeNetwork) -> None:
    assert (run.acts, run.unanswered) == (True, [name(1), name(2)])
    with closing(pickle.loads(pickle.dumps(run))) as worker:
        assert list(worker.diallers) == [name(1), name(2)], "a reached host always gets the full timeout"
        dialler = worker.diallers[name(1)]
        assert dialler.silence.seconds == 0, "the answer to the open dial would not reach the worker"
        dialler.watch()
        network.release()
        assert becomes_true(lambda: dialler.has_returned)


WAITING = {
    "not declared lost": Case(lost=names(1)),
    "a plan": Case(mode="plan"),
    "site steps": Case(steps=(Path("/site"),)),
    "with quorum": Case(healthy(0)),
    "resumed": Case(stopped(0, marker=recovery_marker())),
}


@pytest.mark.parametrize("case", WAITING.values(), ids=WAITING)
def test_any_other_run_waits_for_the_first_dial(run: Run) -> None:
    assert run.unanswered == []
    assert "No route to host" in str(run.survey[name(1)])


@pytest.mark.parametrize("case", [replace(one, probed_earlier=names(1, 2), probes=[]) for one in WAITING.values()])
def test_any_other_run_makes_up_for_a_brief_probe(run: Run, case: Case) -> None:
    assert case.probes == [ports.SECONDS]


@pytest.mark.parametrize("case", [Case(lost=(), error=None)])
def test_a_slow_host_is_surveyed(run: Run) -> None:
    assert tuple(run.reached) == names(0, 1, 2)
