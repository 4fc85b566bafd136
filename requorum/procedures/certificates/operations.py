"""Issue certificates for a host: request them there, sign them on the CA's host, and install them."""

from __future__ import annotations

from collections.abc import Mapping

from requorum.changes import Change
from requorum.changes.files import WriteFile
from requorum.diagnosis.preflight.certificates import CertificateOrder
from requorum.facts.host import HostFacts
from requorum.facts.pki.certificate_requests import FOLDER
from requorum.procedures.certificates.changes import (
    InstallCertificates,
    MakeRequest,
    RemoveCertificateRequests,
    RestoreCertificates,
    SignRequest,
    SignWithKey,
)
from requorum.procedures.certificates.rules import kinds_sharing_files


def request(facts: HostFacts, order: CertificateOrder) -> list[Change]:
    """Create a key and a signing request for each certificate, on the host that needs it. The key never leaves that host."""
    return [MakeRequest(facts.name, kind, *order.subject(kind)) for kind in order.kinds]


def sign(authority: HostFacts, joiner: HostFacts, order: CertificateOrder) -> list[Change]:
    """Have the CA sign the joiner's requests. A request that is already signed is not signed again."""
    return [
        SignWithKey(authority.name, *key, *order.subject(kind), joiner.issuing.request(kind))
        if (key := order.ca_key(kind))
        else SignRequest(authority.name, kind, *order.subject(kind), joiner.issuing.request(kind))
        for kind in order.kinds
    ]


def deliver(facts: HostFacts, order: CertificateOrder, signed: Mapping[str, str]) -> list[Change]:
    """Write the signed certificates (PEM, by kind) next to their keys, and the CA's certificate if the host lacks it."""
    changes: list[Change] = [
        WriteFile(facts.name, f"{FOLDER}/{kind}.crt", signed[kind], mode="0600", is_generated=True)
        for kind in order.kinds
    ]
    return changes + [
        WriteFile(facts.name, f"{FOLDER}/{_ca_name(number)}", text, mode="0600")
        for number, (_, text) in enumerate(order.trusted)
    ]


def install(facts: HostFacts, order: CertificateOrder, recovery: str) -> list[Change]:
    """Install the files at the paths in etcd's settings. Replaced files are saved."""
    ca_files = {path: _ca_name(number) for number, (path, _) in enumerate(order.trusted)}
    pairs, issuers = list[tuple[str, str]](), list[tuple[str, str]]()
    for kind, (cert, key, trusted) in zip(order.kinds, order.files, strict=True):
        # If the server has the peer's certificate or key file, it gets the peer's certificate, which has both usages.
        source = "peer" if "peer" in order.kinds and "peer" in kinds_sharing_files(facts, kind) else kind
        pairs += [one for one in ((f"{source}.crt", cert), (f"{source}.key", key)) if one not in pairs]
        issuers.append((kind, f"{FOLDER}/{ca_files[trusted]}" if trusted in ca_files else trusted))
    pairs += [(name, path) for path, name in ca_files.items()]
    owner, aside = facts.unit.user or "root", replaced_directory(recovery, facts)
    return [InstallCertificates(facts.name, tuple(pairs), tuple(issuers), owner, aside, order.is_renewal)]


def roll_back(facts: HostFacts) -> list[Change]:
    """Undo `install`, if it was started. Issued certificates stay in the CA's database."""
    if not facts.issuing.there or facts.marker is None:
        return []
    return [
        RestoreCertificates(facts.name, replaced_directory(facts.marker.recovery, facts)),
        RemoveCertificateRequests(facts.name),
    ]


def remove_requests(facts: HostFacts) -> list[Change]:
    """Remove the requests and the second copy of the keys, once the host has joined."""
    return [RemoveCertificateRequests(facts.name)]


def replaced_directory(recovery: str, facts: HostFacts) -> str:
    """Return the directory in which replaced certificates are saved."""
    return f"{'/etc/kubernetes' if facts.ca.kubeadm else '/etc/etcd'}/replaced-by-requorum-{recovery}"


def _ca_name(number: int) -> str:
    return f"ca-{number}.crt"
