"""A run that renews certificates."""

from requorum.common.parsing.urls import host_of
from requorum.common.request import Request
from requorum.etcd.tls.certificates import Certificates
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.facts.pki.ca import Ca
from requorum.hosts.procedures.certificates.procedure import CertificateRepair
from requorum.hosts.procedures.decision import give_verdict
from requorum.hosts.recovery.run import Run
from tests.unit.builders import healthy, peer
from tests.unit.hosts.procedures.certificates.tls_runs import KEY, run_for
from tests.unit.made_certificates import CA, certificate, files


def expiring(n: int, days: int = 10, trusted: bytes = CA, issuer: str = "ca") -> Certificates:
    return files(certificate("leaf", issuer, [host_of(peer(n))], days=days + 1), trusted)


ALL_EXPIRING = {n: expiring(n) for n in range(3)}


def renewal(*hosts: HostFacts, certificates: dict[int, Certificates] = ALL_EXPIRING, ca: Ca = KEY) -> Run:
    run = run_for(*(hosts or map(healthy, range(3))), faulty=certificates, ca=ca)
    run = run.with_request(Request(renew_certificates=True))
    run.adopt(give_verdict(run))
    run.diagnosis = CertificateRepair(run).conclude(run.current_diagnosis)
    return run
