"""Look up a host's certificates by kind: `server`, `peer`, or one of a kubeadm node's client certificates."""

from collections.abc import Iterable
from typing import NamedTuple
from urllib.parse import urlsplit

from cryptography import x509

from requorum.etcd.tls.certificates import PAIRS, matches_name, names_in, trusted_by
from requorum.etcd.tls.chains import Trust
from requorum.etcd.tls.pem import certificates_of
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.facts.pki.kubeadm_pki import CLIENTS


class CertificatePaths(NamedTuple):
    certificate: str
    key: str
    bundle: str


def configured_kinds(host: HostFacts) -> list[str]:
    """Return those of `server` and `peer` that are in use, and whose certificate, key and CA bundle are all set."""
    kinds = []
    for kind, pair in PAIRS.items():
        has_all_files = all(map(host.certificates.file, (pair.cert, pair.key, pair.ca)))
        if pair.urls_in(host.conf) and has_all_files:
            kinds.append(kind)
    return kinds


def begun_kinds(host: HostFacts) -> set[str]:
    """Return the kinds that an interrupted run has begun to install."""
    if not host.issuing.is_installing:
        return set()
    return {kind for kind, _ in host.issuing.requests}


def paths_of(host: HostFacts, kind: str) -> CertificatePaths:
    """Return the paths of a certificate, its key and its CA bundle. One that is not set is empty."""

    def path(setting: str) -> str:
        file = host.certificates.file(setting)
        return file.path if file else ""

    if host.ca.kubeadm and kind in CLIENTS:
        stem = host.ca.kubeadm.stem(kind)
        return CertificatePaths(f"{stem}.crt", f"{stem}.key", path(PAIRS["server"].ca))
    pair = PAIRS[kind]
    return CertificatePaths(path(pair.cert), path(pair.key), path(pair.ca))


def written_files(host: HostFacts, kind: str) -> set[str]:
    """Return the files that a new certificate and its key are written to, after following symbolic links."""
    paths = paths_of(host, kind)
    return {host.certificates.resolve(paths.certificate), host.certificates.resolve(paths.key)}


def kinds_sharing_files(host: HostFacts, kind: str) -> set[str]:
    """Return this kind, and any other that has the same certificate or key file. They can only be replaced together."""
    own = written_files(host, kind)
    return {kind, *(other for other in configured_kinds(host) if own & written_files(host, other))}


def add_kinds_sharing_files(host: HostFacts, kinds: Iterable[str]) -> set[str]:
    """Return these kinds, and those that their replacement would leave with a key that does not match."""
    together: set[str] = set()
    for kind in kinds:
        together |= kinds_sharing_files(host, kind)
    return together


def chain_in_file(host: HostFacts, kind: str) -> list[x509.Certificate]:
    """Return the certificates in the file of a kind. The first is the host's own."""
    if kind in PAIRS:
        return host.certificates.certificates_in(PAIRS[kind].cert)
    if host.ca.kubeadm is None:
        return []
    return certificates_of(dict(host.ca.kubeadm.clients).get(kind, b""))


def bundle_of(host: HostFacts, kind: str) -> list[x509.Certificate]:
    """Return the CAs that etcd trusts on the port at which a kind is used."""
    return host.certificates.certificates_in(PAIRS["peer" if kind == "peer" else "server"].ca)


def is_trusted(host: HostFacts, kind: str) -> bool:
    """Return whether the chain in a host's file leads to its own bundle, whatever the dates."""
    return bool(trusted_by(chain_in_file(host, kind), bundle_of(host, kind)))


def trust_of(host: HostFacts, kind: str, hosts: Iterable[HostFacts] = ()) -> Trust:
    """Return what a host trusts for a kind, with the CAs in its own file, and in the files and CA directories of `hosts`."""
    known = chain_in_file(host, kind)[1:]
    for other in hosts:
        known += certificates_of(other.ca.certificate)
        for pair in PAIRS.values():
            known += other.certificates.certificates_in(pair.cert)[1:]
    return Trust(bundle_of(host, kind), list(dict.fromkeys(known)))


def has_separate_server_ca(host: HostFacts, hosts: Iterable[HostFacts]) -> bool:
    """Return whether the server certificates are from a CA that only the clients trust.

    If every member's is, while the peer certificate is trusted, that is by design.
    """
    if not chain_in_file(host, "server"):
        return False  # A missing or damaged certificate is from no CA, and may be replaced.
    if not is_trusted(host, "peer"):
        return False  # Both certificates are foreign, which is a fault.
    return not any(is_trusted(other, "server") for other in (host, *hosts))


def missing_names(host: HostFacts, kind: str, leaf: x509.Certificate) -> list[str]:
    """Return the advertised names and addresses that a certificate does not cover."""
    if kind not in PAIRS:
        return []
    advertised = [urlsplit(url).hostname or "" for url in PAIRS[kind].urls_in(host.conf)]
    return [name for name in advertised if not matches_name(name, names_in(leaf))]
