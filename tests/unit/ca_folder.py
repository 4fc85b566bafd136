"""A CA as the installer creates it, and a joiner's directories, below a temporary directory in which changes really run."""

import os
import pwd
from dataclasses import dataclass
from pathlib import Path

from lab import authority, pki
from requorum.hosts.facts.pki import ca, certificate_requests
from requorum.hosts.facts.pki.ca import Ca
from requorum.hosts.facts.pki.certificate_requests import CertificateRequests
from requorum.hosts.procedures.certificates.changes import MakeRequest, SignRequest
from tests.unit.builders import name
from tests.unit.local_shell import LocalShell, Said

SIGNER, JOINER = name(0), name(2)
NAMES = ("IP:10.0.0.12", f"DNS:{JOINER}")
ME = pwd.getpwuid(os.geteuid()).pw_name
POLICY = "[ policy_anything ]\ncommonName = supplied\n"


@dataclass
class RelocatedShell(LocalShell):
    """A local shell that redirects /etc/etcd and /var/lib/requorum to below `root`."""

    root: Path = Path("/nonexistent")

    def moved(self, text: str) -> str:
        for path in ("/etc/etcd", "/var/lib/requorum"):
            text = text.replace(path, f"{self.root}{path}")
        return text

    def moved_back(self, text: str) -> str:
        return text.replace(str(self.root), "")

    def run(self, script: str, *, seconds: float, change: bool = False) -> Said:
        return super().run(self.moved(script), seconds=seconds, change=change)


@dataclass(frozen=True)
class Place:
    """The CA's host and the joiner, in one directory."""

    shell: RelocatedShell

    def path(self, path: str) -> Path:
        return Path(f"{self.shell.root}{path}")

    def read(self, path: str) -> str:
        return self.path(path).read_text(encoding="utf-8")

    @property
    def ca(self) -> Ca:
        return ca.parse(self.shell.moved_back(self.shell.run(ca.COMMAND, seconds=10).stdout))

    @property
    def issuing(self) -> CertificateRequests:
        return certificate_requests.parse(self.shell.run(certificate_requests.COMMAND, seconds=10).stdout)

    def requested(self, kind: str = "peer") -> SignRequest:
        """Create a signing request, and return the change that signs it."""
        MakeRequest(JOINER, kind, JOINER, NAMES).do(self.shell)
        return SignRequest(SIGNER, kind, JOINER, NAMES, self.issuing.request(kind))

    @property
    def serials(self) -> list[str]:
        return [line.split("\t")[3] for line in self.read(ca.DATABASE).splitlines()]


def make(root: Path) -> Place:
    """Create a CA that has signed nothing yet."""
    place = Place(RelocatedShell(root=root))
    directory = place.path(ca.FOLDER)
    pki.make_ca(directory)
    (directory / "certs").mkdir()
    (directory / "openssl.cnf").write_text(place.shell.moved(POLICY + authority.extensions()), encoding="ascii")
    (directory / "index.txt").touch()
    (directory / "serial").write_text("01\n", encoding="ascii")
    return place
