"""Issue certificates for a host: request them there, sign them on the CA's host, and install them."""

from collections.abc import Mapping

from requorum.hosts.changes.files import WriteFile
from requorum.hosts.diagnosis.preflight.certificate_files import kinds_sharing_files
from requorum.hosts.diagnosis.preflight.certificates import CertificateOrder, is_renewed
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.facts.pki.certificate_requests import FOLDER
from requorum.hosts.procedures.certificates.changes import (
    InstallCertificates,
    MakeRequest,
    RemoveCertificateRequests,
    RestoreCertificates,
    SignRequest,
    SignWithKey,
)
from requorum.run.change import Change


def request(facts: HostFacts, order: CertificateOrder) -> list[Change]:
    """Create a key and a signing request for each certificate, on the host that needs it. The key never leaves that host."""
    changes: list[Change] = []
    for kind in order.kinds:
        content = order.content(kind)
        changes.append(MakeRequest(facts.name, kind, content.common_name, content.names, content.subject, content.key))
    return changes


def sign(authority: HostFacts, joiner: HostFacts, order: CertificateOrder) -> list[Change]:
    """Have the CA sign the joiner's requests. A request that is already signed is not signed again."""
    changes: list[Change] = []
    for kind in order.kinds:
        content = order.content(kind)
        wanted = (content.common_name, content.names, joiner.issuing.request(kind), content.usages)
        key = order.ca_key(kind)
        if key:
            changes.append(SignWithKey(authority.name, *key, *wanted))
        else:
            changes.append(SignRequest(authority.name, kind, *wanted))
    return changes


def deliver(facts: HostFacts, order: CertificateOrder, signed: Mapping[str, str]) -> list[Change]:
    """Write the signed certificates (PEM, by kind) with their chains next to their keys, and the CAs to verify them with."""
    changes: list[Change] = []
    for kind in order.kinds:
        content = order.content(kind)
        chain = signed[kind] + content.chain
        changes.append(WriteFile(facts.name, f"{FOLDER}/{kind}.crt", chain, mode="0600", is_generated=True))
        # `install` verifies a chain against its root too.
        if content.chain:
            changes.append(WriteFile(facts.name, _root_path(kind), content.root, mode="0600", is_generated=True))
    for number, (_, bundle) in enumerate(order.trusted):
        changes.append(WriteFile(facts.name, f"{FOLDER}/{_ca_name(number)}", bundle, mode="0600"))
    return changes


def install(facts: HostFacts, order: CertificateOrder, recovery: str) -> list[Change]:
    """Install the files at the paths in etcd's settings. Replaced files are saved."""
    ca_files = {path: _ca_name(number) for number, (path, _) in enumerate(order.trusted)}
    pairs: list[tuple[str, str]] = []
    issuers: list[tuple[str, str]] = []
    for kind, (cert, key, trusted) in zip(order.kinds, order.files, strict=True):
        # If the server has the peer's certificate or key file, it gets the peer's certificate, which has both usages.
        source = "peer" if "peer" in order.kinds and "peer" in kinds_sharing_files(facts, kind) else kind
        for pair in ((f"{source}.crt", cert), (f"{source}.key", key)):
            if pair not in pairs:
                pairs.append(pair)
        # The certificate is verified against the bundle that etcd is going to have, which may not be in place yet.
        issuers.append((kind, f"{FOLDER}/{ca_files[trusted]}" if trusted in ca_files else trusted))
        # etcd's bundle may have an intermediate CA that the chain lacks. A client that trusts only the root does not.
        if order.content(kind).chain:
            issuers.append((kind, _root_path(kind)))
    pairs += [(name, path) for path, name in ca_files.items()]
    owner = facts.unit.user or "root"
    aside = replaced_directory(recovery, facts)
    # Other programs may read a member's files, and must not lose them. A join corrects only access that is wrong.
    keeps_access = tuple(path for _, path in pairs if order.is_renewal or _has_right_access(facts, path))
    return [InstallCertificates(facts.name, tuple(pairs), tuple(issuers), owner, aside, keeps_access)]


def _has_right_access(facts: HostFacts, path: str) -> bool:
    """Return whether a file exists, etcd can read it, and it shows no key to every user."""
    target = facts.certificates.resolve(path)
    files = [file for file in facts.certificates.files if facts.certificates.resolve(file.path) == target]
    return bool(files) and all(file.readable and not file.exposed for file in files)


def roll_back(facts: HostFacts) -> list[Change]:
    """Undo `install`, if it was started. Issued certificates stay in the CA's database."""
    if not facts.issuing.there:
        return []
    if facts.marker is None:
        return []  # Only the marker names the recovery, and so the directory with the replaced files.
    if is_renewed(facts):
        return remove_requests(facts)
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


def _root_path(kind: str) -> str:
    return f"{FOLDER}/root-of-{kind}.crt"


def _ca_name(number: int) -> str:
    return f"ca-{number}.crt"
