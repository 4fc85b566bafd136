"""The certificates of a kubeadm node in a temporary directory."""

import time
from dataclasses import dataclass, replace
from pathlib import Path

from cryptography import x509

from requorum.hosts.facts.host import HostFacts
from requorum.hosts.facts.pki import ca, certificate_requests, certificates
from requorum.hosts.launchers.facts import preamble
from requorum.hosts.procedures.certificates.changes import SIGNED
from requorum.run.change import Change
from tests.unit.builders import conf, facts, machine, recovery_marker, unit
from tests.unit.ca_folder import ME, RelocatedShell

PKI = "/etc/kubernetes/pki"
SETTINGS = {
    f"ETCD_{prefix}{key}_FILE": f"{PKI}/etcd/{file}"
    for prefix, kind in (("", "server"), ("PEER_", "peer"))
    for key, file in (("CERT", f"{kind}.crt"), ("KEY", f"{kind}.key"), ("TRUSTED_CA", "ca.crt"))
}


@dataclass
class Node(RelocatedShell):
    n: int = 0

    def moved(self, text: str) -> str:
        for path in ("/etc/kubernetes", SIGNED):
            text = text.replace(path, f"{self.root}{path}")
        return super().moved(text)

    def path(self, path: str) -> Path:
        return Path(f"{self.root}{path}")

    def read(self, command: str) -> str:
        return self.moved_back(self.run(command, seconds=30).stdout)

    def apply(self, changes: list[Change]) -> None:
        for change in changes:
            change.do(self)

    def leaf(self, stem: str) -> x509.Certificate:
        return x509.load_pem_x509_certificate(self.path(f"{PKI}/{stem}.crt").read_bytes())

    @property
    def facts(self) -> HostFacts:
        at = f"https://10.0.0.{10 + self.n}"
        urls = {"ETCD_INITIAL_ADVERTISE_PEER_URLS": f"{at}:2380", "ETCD_ADVERTISE_CLIENT_URLS": f"{at}:2379"}
        settings = conf(self.n, **SETTINGS, **urls)
        self.variables = {k: self.moved(v) for k, v in preamble.variables(settings, "kubelet.service").items()}
        return replace(
            facts(self.n, conf=settings, unit=replace(unit(), user=ME), machine=machine(self.n, clock=time.time())),
            ca=ca.parse(self.read(ca.COMMAND)),
            certificates=certificates.parse(self.read(certificates.COMMAND)),
            issuing=certificate_requests.parse(self.read(certificate_requests.COMMAND)),
            marker=recovery_marker(),
        )
