"""The working files for a host's new certificates, kept until it has joined. No private key leaves the host."""

import base64
from dataclasses import dataclass

from requorum.hosts.facts.pki.kubeadm_pki import CLIENTS

FOLDER = "/var/lib/requorum/certificates"
KINDS = ("server", "peer", *CLIENTS)
"""The certificate presented to clients, the one presented to other members, and a kubeadm node's client certificates."""

PLACED = f"{FOLDER}/placed"
"""This file exists once all new files are installed at their configured paths."""
TARGETS = f"{FOLDER}/targets"
"""One line per file to install: its SHA-256, its name in FOLDER and its target path."""

COMMAND = rf"""#: pending certificate requests
[ -d {FOLDER} ] || exit 0
echo folder
for kind in {" ".join(KINDS)}; do
  [ -s {FOLDER}/$kind.key ] && [ -s {FOLDER}/$kind.csr ] && echo "request $kind $(base64 -w0 < {FOLDER}/$kind.csr)"
done
[ ! -e {PLACED} ] || echo placed
[ -e {TARGETS} ] || echo untouched
"""


@dataclass(frozen=True, slots=True)
class CertificateRequests:
    there: bool = False
    """FOLDER exists."""
    requests: tuple[tuple[str, str], ...] = ()
    """The kind and PEM text of each signing request whose key also exists."""
    placed: bool = False
    """The new certificates are installed."""
    untouched: bool = False
    """The installation has not begun, so every file that etcd uses is as it was."""

    @property
    def is_installing(self) -> bool:
        """An installation was interrupted, and may have replaced some of the files."""
        return self.there and not self.placed and not self.untouched

    def request(self, kind: str) -> str:
        return dict(self.requests).get(kind, "")


NO_REQUESTS = CertificateRequests()


def parse(output: str) -> CertificateRequests:
    """Parse the output of COMMAND. Raises ValueError for a malformed line."""
    states = set()
    requests = []
    for line in output.splitlines():
        try:
            match line.split(" "):
                case ["folder" | "placed" | "untouched" as state]:
                    states.add(state)
                case ["request", kind, encoded] if kind in KINDS:
                    requests.append((kind, base64.b64decode(encoded, validate=True).decode("ascii")))
                case _:
                    raise ValueError("unknown line")
        except ValueError as error:
            raise ValueError(
                f"expected a line about {FOLDER} (folder, request, placed, untouched), found {line[:200]!r} ({error})"
            ) from None
    return CertificateRequests("folder" in states, tuple(requests), "placed" in states, "untouched" in states)
