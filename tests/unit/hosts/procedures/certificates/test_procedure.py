"""When expired or wrong certificates are replaced, what the new ones keep, and when the run refuses."""

from collections.abc import Callable
from dataclasses import replace
from datetime import timedelta
from types import SimpleNamespace

import pytest

from requorum.common.parsing.urls import host_of
from requorum.etcd.tls.certificates import Certificates
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.facts.pki.ca import Ca
from requorum.hosts.facts.pki.certificate_requests import CertificateRequests
from requorum.hosts.launchers.facts.process import OpenFile
from requorum.hosts.operations.marker import marker_for
from requorum.hosts.procedures.certificates import rules as renewal
from requorum.hosts.procedures.certificates.procedure import CertificateRepair
from requorum.hosts.procedures.certificates.rules import needs_restart
from requorum.hosts.procedures.registry import Procedures, repairable_faults
from requorum.hosts.recovery.roles import Role
from requorum.hosts.recovery.run import Run
from requorum.run.diagnosis import RepairWork
from requorum.run.verdict import Verdict
from runbook.certificates import test_wrong_certificates as steps
from tests.unit.builders import (
    conf,
    data,
    emptied,
    facts,
    healthy,
    leaderless,
    machine,
    name,
    names,
    peer,
    recovery_marker,
    stopped,
    unit,
)
from tests.unit.hosts.procedures.certificates.tls_runs import KEY, codes, run_for, valid
from tests.unit.hosts.procedures.certificates.tls_runs import use_tls as use_tls
from tests.unit.made_certificates import CA, CONF, NOW, OTHER, certificate, files
from tests.unit.runbook.idle_steps import without_action

LONG_AGO = NOW - timedelta(days=4000)


def expired(n: int) -> Certificates:
    return files(certificate("leaf", "ca", [host_of(peer(n)), "*.db.example.com"], begins=LONG_AGO))


ALL_EXPIRED = {n: expired(n) for n in range(3)}


def writing(n: int) -> HostFacts:
    return facts(n, data=replace(data(n), db=None, busy=True, error="the database cannot be read"))


@pytest.mark.parametrize("third", [stopped, leaderless, writing])
def test_a_member_beside_a_quorum_keeps_its_data(third: Callable[[int], HostFacts]) -> None:
    found = run_for(healthy(0), healthy(1), third(2), faulty={2: expired(2)}).current_diagnosis
    assert (found.acts, found.to_start, found.removals, found.others) == (True, names(2), (), ())


@pytest.mark.parametrize(
    ("faulty", "code", "keeps"),
    [
        (expired(2), "certificate-expired", True),
        (files(valid(1)), "certificate-name-missing", True),
        (files(valid(2), key="other"), "certificate-key-mismatch", True),
        (files(valid(2, "other")), "certificate-untrusted", False),
        (files(b"damaged"), "certificate-unreadable", False),
        (files(None), "certificate-unreadable", False),
    ],
)
def test_only_names_that_are_right_are_kept(faulty: Certificates, code: str, keeps: bool) -> None:
    run = run_for(healthy(0), healthy(1), leaderless(2), faulty={2: faulty})
    assert run.acts
    assert {(one.code, "repairs this" in one.remedy) for one in repairable_faults(run)} == {(code, True)}
    (order,) = run.orders()
    common_name, entries = order.subject("peer")
    assert common_name == ("leaf" if keeps else name(2))
    assert {one.partition(":")[2] for one in entries} == {host_of(peer(2)), name(2), *["*.db.example.com"] * keeps}


def test_members_that_may_have_a_quorum_get_the_same_plan_from_every_survey() -> None:
    quiet = [facts(n, data=data(n, last=(2, 100 + n))) for n in range(3)]
    runs = [run_for(*hosts, faulty=ALL_EXPIRED) for hosts in (quiet, [quiet[0], writing(1), writing(2)])]
    for found in (run.current_diagnosis for run in runs):
        assert (found.verdict, found.acts, found.others, found.settling) == (Verdict.RESTARTABLE, True, (), False)
    first, second = ([item for one in Procedures(run).active for item in one.consequences()] for run in runs)
    assert first == second


def test_a_writing_member_is_never_forced_and_an_unfenced_voter_gets_nothing() -> None:
    run = run_for(writing(0), writing(1), emptied(2), faulty=ALL_EXPIRED)
    assert (run.current_diagnosis.verdict, run.current_diagnosis.missing) == (Verdict.RESTARTABLE, names(2))
    assert tuple(order.host for order in run.orders()) == names(0, 1)


def test_lost_quorum_includes_the_survivor() -> None:
    run = run_for(leaderless(0), emptied(1), emptied(2), faulty={0: expired(0), 1: expired(1), 2: files(None)})
    assert (run.current_diagnosis.verdict, run.acts) == (Verdict.LOST, True)
    assert (run.hosts(CertificateRepair.role()), run.hosts(Role.NEEDS_CERTIFICATES)) == (names(0, 1), names(2))


@pytest.mark.parametrize(
    ("trusted", "ca", "says"),
    [
        (CA, Ca(), "No reachable host has the CA's key"),
        (certificate("ca", begins=LONG_AGO), KEY, "The CA is valid from"),
        (OTHER, KEY, "is not the certificate of /etc/etcd/ca-key.pem"),
    ],
    ids=["no key", "expired CA", "another CA"],
)
def test_refused_if_the_ca_cannot_sign(trusted: bytes, ca: Ca, says: str) -> None:
    run = run_for(healthy(0), healthy(1), stopped(2), faulty={2: files(valid(1), trusted)}, ca=ca)
    assert not run.acts
    assert says in next(one.summary for one in run.current_diagnosis.problems if one.code == "ca-unavailable")


def test_no_member_is_started_to_meet_one_whose_certificates_stay_expired() -> None:
    run = run_for(stopped(0), leaderless(1), emptied(2), faulty={1: expired(1)}, ca=Ca())
    assert {"certificate-expired", "ca-unavailable"} <= codes(run)


def test_a_wrong_clock_on_the_signer_is_refused() -> None:
    ahead = replace(leaderless(0), machine=machine(0, clock=NOW.timestamp() + 86400))
    assert codes(run_for(ahead, healthy(1, leader=1), healthy(2, leader=1), faulty={0: expired(0)})) == {
        "ca-clock-skew"
    }


def from_the_future(n: int) -> Certificates:
    return files(certificate("leaf", "ca", [host_of(peer(n))], begins=NOW + timedelta(hours=10)))


def with_offset(host: HostFacts, seconds: float) -> HostFacts:
    """Return a host whose clock is this far ahead of the control node's."""
    return replace(host, machine=replace(host.machine, asked_at=host.machine.clock - seconds))


@pytest.mark.parametrize("state", [stopped, leaderless])
def test_certificates_from_the_future_are_replaced_if_the_clocks_agree(state: Callable[[int], HostFacts]) -> None:
    run = run_for(*(with_offset(state(n), 2) for n in range(3)), faulty={n: from_the_future(n) for n in range(3)})
    assert (run.acts, tuple(order.host for order in run.orders())) == (True, names(0, 1, 2))
    assert {one.code for one in CertificateRepair(run).findings()} == {"certificate-not-yet-valid"}


def test_a_host_whose_clock_is_behind_is_named_and_keeps_its_certificates() -> None:
    run = run_for(healthy(0), healthy(1), with_offset(stopped(2), -40000), faulty={2: from_the_future(2)})
    (problem,) = run.current_diagnosis.problems
    assert problem.headline == f"{name(2)}: Its clock is 40000 s behind the control node's."
    assert run.orders() == []


def test_nothing_is_issued_while_the_signer_is_still_ahead() -> None:
    hosts = (with_offset(healthy(0), 36000), with_offset(healthy(1), 0), with_offset(stopped(2), 0))
    run = run_for(*hosts, faulty={2: from_the_future(2)})
    assert codes(run) == {"ca-clock-skew"}
    assert {one.remedy for one in run.current_diagnosis.problems} == {
        f"{name(0)}: Its clock is 36000 s ahead of the control node's. Correct it."
    }


def test_without_a_ca_the_advice_is_to_issue_or_to_wait() -> None:
    run = run_for(healthy(0), healthy(1), stopped(2), faulty={2: from_the_future(2)}, ca=Ca())
    assert codes(run) == {"certificate-not-yet-valid", "ca-unavailable"}
    until = f"issue a new certificate or wait until {NOW + timedelta(hours=10):%Y-%m-%d %H:%M:%S} UTC"
    assert until in run.current_diagnosis.problems[0].remedy


def test_resumed_after_the_installation() -> None:
    marker = replace(recovery_marker(), forces=False, repairs=(RepairWork(CertificateRepair.name, names(2)),))
    for third, is_serving in ((leaderless(2), False), (healthy(2), True)):
        installed = replace(third, marker=marker, issuing=CertificateRequests(True, (("peer", "x"),), True))
        run = run_for(healthy(0, marker=marker), healthy(1), installed, faulty={})
        assert (run.acts, run.orders(), run.current_diagnosis.joiners) == (True, [], ())
        assert CertificateRepair(run).is_irreversible is is_serving


def test_a_file_that_is_mounted_by_itself_needs_a_restart() -> None:
    host = replace(facts(0), conf=conf(0, **CONF), certificates=expired(0))
    for path, expected in (("/etc/etcd", False), ("/etc/etcd/peer.crt", True)):
        assert needs_restart(replace(host, unit=replace(unit(), volumes=((path, path),)))) is expected


def awaited_restarts(run: Run, monkeypatch: pytest.MonkeyPatch) -> tuple[str, ...]:
    """Run the restart step on fake hosts, and return those whose health it waits for."""
    awaited: list[str] = []
    without_action(monkeypatch, steps)
    monkeypatch.setattr(steps, "wait_until_healthy", lambda etcd: awaited.append(etcd.name))
    for module in (steps, renewal):
        monkeypatch.setattr(module, "needs_restart", lambda _: True)
    assert run.current_diagnosis.down
    assert run.hosts(steps.old_files_in_use)
    for one in run.hosts(steps.old_files_in_use):
        host = SimpleNamespace(name=one, facts=run.reached[one], etcd=SimpleNamespace(name=one, log_advice=""))
        authority = SimpleNamespace(check_trusted=lambda _: [])
        steps.test_restart_with_certificates(host, SimpleNamespace(run=run, diagnosis=run.diagnosis), authority)
    return tuple(awaited)


@pytest.mark.parametrize(
    ("states", "awaited"),
    [
        ((writing, writing, writing), (0, 1, 2)),
        ((leaderless, leaderless, leaderless), (0, 1, 2)),
        ((leaderless, leaderless, stopped), (0, 1)),
        ((leaderless, stopped, stopped), ()),
    ],
)
def test_a_hidden_quorum_with_valid_peer_certificates_is_kept(
    monkeypatch: pytest.MonkeyPatch, states: tuple[Callable[[int], HostFacts], ...], awaited: tuple[int, ...]
) -> None:
    find = renewal.find_faults
    monkeypatch.setattr(renewal, "find_faults", lambda *args: [one for one in find(*args) if one.kind == "server"])
    run = run_for(*(state(n) for n, state in enumerate(states)), faulty=ALL_EXPIRED)
    assert awaited_restarts(run, monkeypatch) == names(*awaited)


def test_no_restart_waits_for_peers_that_still_use_expired_certificates(monkeypatch: pytest.MonkeyPatch) -> None:
    run = run_for(*map(leaderless, range(3)), faulty=ALL_EXPIRED)
    resumed = run_for(*(replace(one, marker=marker_for(one, run.marker)) for one in run.reached.values()), faulty={})
    assert awaited_restarts(run, monkeypatch) == awaited_restarts(resumed, monkeypatch) == names(2)


@pytest.mark.parametrize(
    ("third", "kind", "notice"),
    [(stopped, "server", ""), (stopped, "peer", "may"), (emptied, "server", "will"), (healthy, "peer", "")],
)
def test_a_needed_member_restarts_after_the_starts_or_a_pause_is_announced(
    monkeypatch: pytest.MonkeyPatch, third: Callable[[int], HostFacts], kind: str, notice: str
) -> None:
    if kind == "server":
        monkeypatch.setattr(CertificateRepair, "details", lambda _: {})
    for module in (steps, renewal):
        monkeypatch.setattr(module, "needs_restart", lambda _: True)
    run = run_for(healthy(0), writing(1), third(2), faulty={1: expired(1)})
    assert run.acts
    assert bool(run.hosts(steps.start_first_once)) is (third is stopped)
    text = dict(CertificateRepair(run).consequences())["Restart"]
    assert f"Writes {notice} pause" in text if notice else "pause" not in text


def outdated(n: int, *kinds: str) -> Certificates:
    return replace(files(valid(n)), rejected=kinds or ("server", "peer"))


@pytest.mark.parametrize(
    ("states", "kinds"),
    [
        ((leaderless, leaderless, leaderless), ("server", "peer")),
        ((writing, writing, leaderless), ("server", "peer")),
        ((healthy, healthy, leaderless), ("peer",)),
        ((healthy, healthy, healthy), ("peer",)),
    ],
)
def test_members_that_use_an_old_ca_are_restarted(
    states: tuple[Callable[[int], HostFacts], ...], kinds: tuple[str, ...]
) -> None:
    hosts = [state(n) for n, state in enumerate(states)]
    run = run_for(*hosts, faulty={0: outdated(0, *kinds), 1: outdated(1, *kinds)}, ca=Ca())
    repair = CertificateRepair(run)
    assert (run.acts, run.orders(), run.current_diagnosis.removals) == (True, [], ())
    assert run.hosts(steps.old_files_in_use) == names(0, 1)
    assert repair.title.startswith("Restart")
    assert "Writes may pause" in dict(repair.consequences())["Restart"]
    assert [repair.can_serve_after_restart(one) for one in names(0, 1)] == [False, True]
    assert {one.code for one in repairable_faults(run)} == {"certificate-not-loaded"}


def test_no_restart_is_offered_while_the_files_are_from_two_cas() -> None:
    other_ca = files(valid(2, "other"), OTHER)
    run = run_for(*map(leaderless, range(3)), faulty={0: outdated(0), 2: other_ca}, ca=Ca())
    assert not run.acts
    assert renewal.find_outdated(run.reached) == []


def test_no_restart_is_offered_if_it_would_lose_open_files() -> None:
    host = leaderless(0)
    process = replace(host.processes[0], only_open=(OpenFile(7, "/var/lib/etcd/member/snap/db (deleted)"),))
    run = run_for(replace(host, processes=(process,)), leaderless(1), leaderless(2), faulty={0: outdated(0)}, ca=Ca())
    assert renewal.find_outdated(run.reached) == []


def test_a_wrong_certificate_is_no_sign_of_an_outdated_process() -> None:
    wrong_name = replace(files(valid(1)), rejected=("server", "peer"))
    run = run_for(healthy(0), healthy(1), leaderless(2), faulty={2: wrong_name})
    assert (run.acts, run.hosts(steps.old_files_in_use)) == (True, ())


def test_the_survey_waits_for_the_members_that_have_restarted() -> None:
    """They are about to elect a leader, which would void the confirmation."""
    run = run_for(*map(leaderless, range(3)), faulty={1: outdated(1)}, ca=Ca())
    assert run.current_diagnosis.settling
