"""Find the certificates of a host that expire soon, including those that Requorum does not renew."""

from datetime import datetime, timedelta

from requorum.common.problems import Problem
from requorum.etcd.tls.certificates import renewal_advice, replacement_advice, validity_problem
from requorum.etcd.tls.chains import end_of
from requorum.etcd.tls.pem import certificates_of, is_valid
from requorum.hosts.diagnosis.control_plane import advise_renewal
from requorum.hosts.diagnosis.preflight.clocks import clock_of
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.facts.pki.kubeadm_pki import API_SERVER


def check_expiry(host: HostFacts, days: float) -> list[Problem]:
    """Return a problem for each certificate of etcd, or of a kubeadm node's control plane, that expires within `days`."""

    def find_problems(now: datetime) -> list[Problem]:
        return [
            *host.certificates.expiring(now, now + timedelta(days=days), host=host.name),
            *check_client_certificates(host, days, now),
            *_check_control_plane(host, days, now),
        ]

    return clock_of(host).judge_both_ways(find_problems)


def find_not_renewed(host: HostFacts, days: float) -> list[Problem]:
    """Return the certificates that expire within `days`, and that a renewal or repair leaves as they are."""
    now = host.machine.time
    outgoing = host.certificates.expiring_outgoing(now, now + timedelta(days=days), host=host.name)
    return [*outgoing, *_check_control_plane(host, days, now)]


def check_client_certificates(host: HostFacts, days: float, now: datetime) -> list[Problem]:
    """Return a problem for each of a node's client certificates that is missing or invalid, or expires within `days`."""
    pki = host.ca.kubeadm
    if pki is None:
        return []
    problems = []
    for kind, pem in pki.clients:
        path = f"{pki.stem(kind)}.crt"
        # This is what kubeadm's commands call the certificate.
        name = kind if kind == API_SERVER else f"etcd-{kind}"
        chain = certificates_of(pem)
        if not chain:
            summary = f"{path} or its key is missing or damaged."
            remedy = f"Move both files aside, and create them again:\nkubeadm init phase certs {name}"
            problems.append(Problem("certificate-unreadable", host.name, summary, remedy))
        elif not is_valid(chain[0], now):
            problems.append(validity_problem(host.name, path, chain[0], now, replacement_advice()))
        elif end_of(chain[0]) <= now + timedelta(days=days):
            summary = f"{path} expires on {end_of(chain[0]):%Y-%m-%d %H:%M} UTC."
            remedy = f"{renewal_advice()}\nOr renew it with kubeadm:\nkubeadm certs renew {name}"
            problems.append(Problem("certificate-expiring", host.name, summary, remedy))
    return problems


def _check_control_plane(host: HostFacts, days: float, now: datetime) -> list[Problem]:
    """Return one problem for kubeadm's other certificates and kubeconfigs. They usually end on the same day as etcd's."""
    if host.ca.kubeadm is None:
        return []
    ends: dict[str, datetime] = {}
    for path, pem in host.ca.kubeadm.others:
        chain = certificates_of(pem)
        if not chain:
            continue
        end = end_of(chain[0])
        # A kubeconfig may keep an old user after a renewal, so the last end in a file counts.
        ends[path] = max(end, ends.get(path, end))
    ending = {path: end for path, end in ends.items() if end <= now + timedelta(days=days)}
    if not ending:
        return []
    first = min(ending.values())
    if first < now:
        code = "kubernetes-certificate-expired"
        verb = "expired"
    else:
        code = "certificate-expiring"
        verb = "expires"
    summary = (
        f"Kubernetes needs new certificates in {', '.join(ending)}. The first {verb} on {first:%Y-%m-%d %H:%M} UTC."
    )
    return [Problem(code, host.name, summary, advise_renewal(host.ca.kubeadm))]
