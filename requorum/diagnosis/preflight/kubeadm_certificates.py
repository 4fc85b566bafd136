"""What is particular to kubeadm's etcd certificates: the CA without a database, and the node's client certificates."""

from __future__ import annotations

from datetime import datetime, timedelta, timezone

from cryptography import x509

from requorum.facts.ca import Ca
from requorum.facts.certificates import trusted_by
from requorum.facts.host import HostFacts
from requorum.facts.kubeadm_pki import API_SERVER, KubeadmPki
from requorum.problems import Problem

LOOPBACK = ("localhost", "127.0.0.1", "::1")
"""kubeadm adds these to the server and peer certificates. The API server connects to 127.0.0.1."""


def signing_faults(pki: KubeadmPki, now: datetime) -> tuple[str, ...]:
    """Return why a node that has the CA's key cannot sign, one sentence per fault."""
    key, certificate = f"{pki.directory}/ca.key", f"{pki.directory}/ca.crt"
    if not pki.has_openssl:
        return ("The openssl command is not installed.",)
    if not pki.public:
        return (f"{key} has a passphrase or is damaged.",)
    own = signing_certificate(pki)
    if own is None:
        return (f"{certificate} is missing, or is not the certificate of {key}.",)
    if not own.not_valid_before_utc <= now <= own.not_valid_after_utc:
        return (f"The CA is valid from {own.not_valid_before_utc:%Y-%m-%d} to {own.not_valid_after_utc:%Y-%m-%d}.",)
    return ()


def signing_certificate(pki: KubeadmPki) -> x509.Certificate | None:
    """Return the certificate that belongs to the CA's key; None if there is none."""
    return Ca(certificate=pki.certificate, public=pki.public).own


def clients_to_issue(host: HostFacts, trusted: list[x509.Certificate], *, reissue: bool) -> list[str]:
    """Return the client certificates that a node lacks. With `reissue`, add those that etcd would not accept."""
    now = _now(host)

    def is_usable(pem: bytes) -> bool:
        chain = _chain(pem)
        return bool(chain and trusted_by(chain, trusted)) and now <= chain[0].not_valid_after_utc

    clients = host.ca.kubeadm.clients if host.ca.kubeadm else ()
    return [kind for kind, pem in clients if not pem or (reissue and not is_usable(pem))]


def check_client_certificates(host: HostFacts, days: float) -> list[Problem]:
    """Return a problem for each of a node's client certificates that is missing, or expires within `days`."""
    pki, now = host.ca.kubeadm, _now(host)
    if pki is None:
        return []
    problems = []
    for kind, pem in pki.clients:
        path, name = f"{pki.stem(kind)}.crt", kind if kind == API_SERVER else f"etcd-{kind}"
        if not (chain := _chain(pem)):
            summary = f"{path} or its key is missing or damaged."
            remedy = f"Move both files aside, and create them again:\nkubeadm init phase certs {name}"
            problems.append(Problem("certificate-unreadable", host.name, summary, remedy))
        elif (end := chain[0].not_valid_after_utc) <= now + timedelta(days=days):
            code, verb = ("certificate-expired", "expired") if end < now else ("certificate-expiring", "expires")
            summary = f"{path} {verb} on {end:%Y-%m-%d %H:%M} UTC."
            problems.append(Problem(code, host.name, summary, f"Renew it:\nkubeadm certs renew {name}"))
    return problems


def _chain(pem: bytes) -> list[x509.Certificate]:
    try:
        return x509.load_pem_x509_certificates(pem)
    except ValueError:
        return []


def _now(host: HostFacts) -> datetime:
    return datetime.fromtimestamp(host.machine.clock, timezone.utc)
