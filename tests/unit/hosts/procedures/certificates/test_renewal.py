"""--renew-certificates: what is renewed, in which order, and when the run refuses."""

from dataclasses import replace
from datetime import timedelta
from pathlib import Path
from types import SimpleNamespace

import pytest

from requorum.common import invocation
from requorum.common.request import Request
from requorum.hosts.facts.pki.ca import Ca
from requorum.hosts.facts.pki.certificate_requests import CertificateRequests
from requorum.hosts.operations.marker import marker_for
from requorum.hosts.procedures.certificates import rules
from requorum.hosts.procedures.certificates.changes import RemoveCertificateRequests, RestoreCertificates
from requorum.hosts.procedures.certificates.operations import roll_back
from requorum.hosts.procedures.certificates.procedure import CertificateRepair
from requorum.hosts.procedures.restart_order import PAUSE_NOTICE
from requorum.run.verdict import Verdict
from runbook.certificates import test_expiring_certificates as steps
from runbook.certificates.test_wrong_certificates import faulty_certificates
from tests.unit.builders import healthy, member, names, stopped
from tests.unit.hosts.procedures.certificates.renewals import ALL_EXPIRING, expiring, renewal
from tests.unit.hosts.procedures.certificates.tls_runs import KEY, codes, run_for, use_tls  # noqa: F401
from tests.unit.made_certificates import NOW, certificate
from tests.unit.runbook.idle_steps import without_action


def test_nothing_is_renewed_without_the_option() -> None:
    assert run_for(*map(healthy, range(3)), faulty=ALL_EXPIRING).current_diagnosis.verdict is Verdict.HEALTHY


def test_only_what_expires_within_30_days_is_renewed() -> None:
    run = renewal(certificates={0: expiring(0, 29), 1: expiring(1, 31), 2: expiring(2)})
    assert run.acts
    assert tuple(order.host for order in run.orders()) == run.hosts(steps.expiring_certificates) == names(0, 2)
    assert run.hosts(faulty_certificates) == ()


def test_a_repeat_does_nothing() -> None:
    run = renewal(certificates={})
    assert (run.current_diagnosis.verdict, run.acts, codes(run)) == (Verdict.HEALTHY, False, set())


def test_refused_without_the_key_of_the_ca() -> None:
    assert codes(renewal(ca=Ca())) == {"ca-unavailable"}


def test_a_certificate_from_another_ca_is_named_and_kept() -> None:
    server = expiring(0, issuer="other").files[:3]
    mixed = {n: replace(expiring(n, 400), files=(*server, *expiring(n, 400).files[3:])) for n in range(3)}
    run = renewal(certificates={0: mixed[0]})
    (problem,) = rules.check_foreign_expiring(run.reached[names(0)[0]], 30)
    assert "server.crt expires" in problem.summary
    assert rules.find_expiring(run.reached[names(0)[0]], 30) == []


@pytest.mark.parametrize("days", [10, 400])
def test_refused_if_the_ca_expires_too(days: int) -> None:
    short_lived = certificate("ca", days=20)
    assert codes(renewal(certificates={n: expiring(n, days, short_lived) for n in range(3)})) == {"ca-expiring"}


def test_refused_while_a_member_is_down() -> None:
    run = renewal(healthy(0), healthy(1), stopped(2))
    assert (run.acts, codes(run)) == (False, {"renewal-unsafe"})
    with invocation.remembering(Request(renew_certificates=True)):
        (problem,) = renewal(healthy(0), healthy(1), stopped(2)).current_diagnosis.problems
    assert problem.remedy.endswith("pytest runbook/")


@pytest.mark.parametrize("can_spare", [True, False])
def test_a_restart_that_pauses_writes_is_announced(monkeypatch: pytest.MonkeyPatch, can_spare: bool) -> None:
    monkeypatch.setattr(rules, "needs_restart", lambda _: True)
    two = [member(0), member(1)]
    run = renewal() if can_spare else renewal(healthy(0, two), healthy(1, two))
    assert run.acts
    assert (PAUSE_NOTICE in dict(CertificateRepair(run).consequences())["Restart"]) is not can_spare


def test_a_resumed_run_needs_no_option_and_an_abort_keeps_what_is_renewed() -> None:
    first = renewal()
    hosts = [replace(facts, marker=marker_for(facts, first.marker)) for facts in first.reached.values()]
    begun = run_for(*hosts, faulty=ALL_EXPIRING)
    assert (begun.hosts(steps.expiring_certificates), CertificateRepair(begun).is_irreversible) == (
        names(0, 1, 2),
        False,
    )
    hosts[0] = replace(hosts[0], issuing=CertificateRequests(True, (("peer", "x"),), True))
    later = run_for(*hosts, faulty={1: expiring(1), 2: expiring(2)})
    assert tuple(order.host for order in later.orders()) == names(1, 2)
    assert (later.hosts(steps.expiring_certificates), CertificateRepair(later).is_irreversible) == (
        names(0, 1, 2),
        False,
    )
    renewed = later.reached[names(0)[0]]
    failed = replace(renewed, api=stopped(0).api)
    assert [type(change) for change in roll_back(renewed)] == [RemoveCertificateRequests]
    assert [type(change) for change in roll_back(failed)] == [RestoreCertificates, RemoveCertificateRequests]


@pytest.mark.parametrize("obstacle", ["", "unsafe restart", "stopped member"])
def test_a_resumed_run_restarts_no_member_unless_that_is_still_safe(
    monkeypatch: pytest.MonkeyPatch, obstacle: str
) -> None:
    monkeypatch.setattr(rules, "needs_restart", lambda _: True)
    first = renewal()
    hosts = list(first.reached.values())
    if obstacle == "stopped member":
        hosts[2] = stopped(2)
    if obstacle == "unsafe restart":
        monkeypatch.setattr("requorum.hosts.procedures.certificates.procedure.would_restart_unchanged", lambda _: False)
    resumed = run_for(*(replace(facts, marker=marker_for(facts, first.marker)) for facts in hosts), faulty=ALL_EXPIRING)
    assert resumed.hosts(steps.expiring_certificates) == (() if obstacle else names(0, 1, 2))
    assert resumed.hosts(faulty_certificates) == ()


def test_the_step_fails_if_the_member_keeps_its_old_certificate(monkeypatch: pytest.MonkeyPatch) -> None:
    run = renewal()
    (name,) = names(0)
    without_action(monkeypatch, steps)
    monkeypatch.setattr(steps, "wait_until_healthy", lambda _: None)
    answers = []
    monkeypatch.setattr(steps, "wait_for", lambda read, expected, timeout: answers.append(read() == expected))
    host = SimpleNamespace(name=name, facts=run.reached[name], etcd=SimpleNamespace(log_advice=""))
    authority = SimpleNamespace(is_renewing=lambda _: False, faults_now=lambda _: [], check_served=lambda _: ["old"])
    authority.check_reachable = authority.remaining_tasks = lambda _: []
    authority.renewal_advice = lambda _, may_abort=True: ""
    asked = []
    authority.check_accepted_by = lambda _, other: asked.append(other) or []
    steps.test_renew_certificates(host, SimpleNamespace(diagnosis=run.diagnosis, member=str), authority)
    assert answers == [True, False]
    assert asked == list(names(1))


def test_the_check_advises_the_command_but_not_for_a_ca() -> None:
    with invocation.remembering(Request(inventory="prod.yaml", typed=("requorum", "check"))):
        problems = expiring(0, trusted=certificate("ca", days=20)).expiring(NOW, NOW + timedelta(days=30))
    command = "requorum recover -i prod.yaml --renew-certificates"
    advised = {Path(problem.summary.split()[0]).name: problem.remedy.endswith(command) for problem in problems}
    assert advised == {"server.crt": True, "peer.crt": True, "ca.crt": False}
