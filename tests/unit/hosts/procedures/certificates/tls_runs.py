"""Runs on members that use TLS."""

from dataclasses import replace
from pathlib import Path

import pytest

from requorum.common.parsing.urls import host_of
from requorum.etcd.tls.certificates import Certificates
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.facts.pki.ca import Ca, CaKey
from requorum.hosts.procedures.certificates.procedure import CertificateRepair
from requorum.hosts.procedures.decision import give_verdict
from requorum.hosts.recovery.run import Run
from tests.unit import builders
from tests.unit.builders import conf, inventory, name, peer, survey
from tests.unit.made_certificates import CONF, certificate, files, public

KEY = Ca(keys=(CaKey("/etc/etcd/ca-key.pem", public("ca")),))


@pytest.fixture(autouse=True)
def use_tls(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(builders, "peer", lambda n: f"https://{host_of(peer(n))}:2380")
    monkeypatch.setattr(builders, "client", lambda n: f"https://{host_of(peer(n))}:2379")


def valid(n: int, issuer: str = "ca") -> bytes:
    return certificate("leaf", issuer, [host_of(peer(n)), name(n), "*.db.example.com"])


def run_for(*hosts: HostFacts, faulty: dict[int, Certificates], ca: Ca = KEY) -> Run:
    run = Run("plan", inventory(len(hosts)), Path("unused"), "20261125T000000Z", "ada@desk", 1, ())
    with_tls = [
        replace(one, conf=conf(n, **CONF), certificates=faulty.get(n, files(valid(n)))) for n, one in enumerate(hosts)
    ]
    run.survey = survey(replace(with_tls[0], ca=ca), *with_tls[1:])
    run.adopt(give_verdict(run))
    run.diagnosis = CertificateRepair(run).conclude(run.diagnosis)
    return run


def codes(run: Run) -> set[str]:
    return {problem.code for problem in run.current_diagnosis.problems}
