"""Decide which of a host's certificates are expired or wrong, and what their replacements keep.

A replacement is signed by a CA that the host already trusts. No CA bundle is changed, so a host of another cluster stays out.
"""

import posixpath
from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass, replace
from datetime import datetime, timedelta
from urllib.parse import urlsplit

from requorum.common.parsing.urls import THIS_MACHINE
from requorum.common.problems import Problem
from requorum.etcd.config.model import EtcdConfig
from requorum.etcd.tls.certificates import (
    NOT_YET_VALID,
    PAIRS,
    RENEWAL,
    CertificateFile,
    missing_usages,
    trust_mismatch,
)
from requorum.etcd.tls.chains import Trust, end_of, is_root
from requorum.etcd.tls.pem import has_public_key
from requorum.etcd.versions import capabilities
from requorum.hosts.diagnosis.preflight.certificate_expiry import find_not_renewed
from requorum.hosts.diagnosis.preflight.certificate_files import (
    add_kinds_sharing_files,
    begun_kinds,
    bundle_of,
    chain_in_file,
    configured_kinds,
    has_separate_server_ca,
    is_trusted,
    missing_names,
    paths_of,
    trust_of,
)
from requorum.hosts.diagnosis.preflight.certificate_guards import check_replaceable
from requorum.hosts.diagnosis.preflight.certificates import (
    CertificateOrder,
    check_order,
    explain_no_signer,
    find_cluster_signer,
    find_signers,
    new_order,
)
from requorum.hosts.diagnosis.preflight.clocks import check_clock
from requorum.hosts.diagnosis.preflight.running import find_outdated_kinds, would_restart_unchanged
from requorum.hosts.diagnosis.preflight.start_failures import check_certificates
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.facts.pki import ca
from requorum.hosts.facts.pki.kubeadm_pki import CLIENTS
from requorum.run.unknown import UnreachableHost


@dataclass(frozen=True)
class Fault:
    """A certificate that a new one would correct."""

    kind: str
    code: str
    summary: str


def find_faults(host: HostFacts, reached: Mapping[str, HostFacts]) -> list[Fault]:
    """Return the first fault of each certificate that has one.

    A wrong clock and wrong permissions are left out, as are the certificates that a join or a new address brings anyway.
    """
    moved = host.move.certificates if host.move else ()
    faults = []
    for kind in (*configured_kinds(host), *CLIENTS):
        if kind in moved:
            continue
        if not bundle_of(host, kind):
            continue  # A repair writes no CA bundle, so a new certificate would not help.
        if kind in CLIENTS and not chain_in_file(host, kind):
            continue  # Only kubeadm nodes have these certificates, and etcd runs without them.
        fault = _find_content_fault(host, kind, reached) if kind in CLIENTS else _find_pair_fault(host, kind, reached)
        if fault:
            faults.append(fault)
    return faults


def _find_pair_fault(host: HostFacts, kind: str, reached: Mapping[str, HostFacts]) -> Fault | None:
    """Return the first fault of the server or peer certificate, or of its key."""
    cert = host.certificates.file(PAIRS[kind].cert)
    key = host.certificates.file(PAIRS[kind].key)
    if cert is None or key is None:
        return None
    if cert.there and not cert.readable:
        return None  # A replacement keeps the owner and mode, so etcd could not read that either.
    has_any_file = cert.there or key.there
    if not has_any_file and not host.has_data:
        return None  # This is a new host, which gets its certificates when it joins.
    chain = chain_in_file(host, kind)
    if not chain:
        return Fault(kind, "certificate-unreadable", f"{cert.path} is missing or damaged.")
    if not key.there or _is_key_damaged(host, key):
        return Fault(kind, "certificate-unreadable", f"{key.path} is missing or damaged.")
    if key.pem and not has_public_key(chain[0], key.pem):
        return Fault(kind, "certificate-key-mismatch", f"{key.path} is not the key of {cert.path}.")
    return _find_content_fault(host, kind, reached)


def _is_key_damaged(host: HostFacts, key: CertificateFile) -> bool:
    if not key.readable:
        return False  # Only its permissions are known to be wrong.
    if not host.ca.has_openssl:
        return False  # The survey needs openssl to print the public part of even a sound key.
    return not key.pem


def _find_content_fault(host: HostFacts, kind: str, reached: Mapping[str, HostFacts]) -> Fault | None:
    """Return the first fault in the issuer, dates, names or usages of a certificate that could be read."""
    leaf = chain_in_file(host, kind)[0]
    paths = paths_of(host, kind)
    path = paths.certificate
    if not is_trusted(host, kind):
        if leaf in bundle_of(host, kind):
            return None  # etcd trusts this very certificate, without its CA.
        if kind == "server" and has_separate_server_ca(host, reached.values()):
            return None  # A certificate from etcd's CA would lock out the clients that trust only the other one.
        return Fault(kind, "certificate-untrusted", f"{path} is not signed by a CA in {paths.bundle}.")
    # To a wrong clock, good certificates look expired. They must not be replaced for that.
    if not check_clock(host):
        start = leaf.not_valid_before_utc
        end = _end_of_file(host, kind)
        if end < host.machine.time:
            return Fault(kind, "certificate-expired", f"{path} expired on {end:%Y-%m-%d}.")
        if start > host.machine.time:
            return Fault(kind, NOT_YET_VALID, f"{path} is not valid before {start:%Y-%m-%d %H:%M} UTC.")
    names = missing_names(host, kind, leaf)
    if names:
        return Fault(kind, "certificate-name-missing", f"{path} is not valid for {', '.join(names)}.")
    usages = missing_usages(leaf, PAIRS[kind].usages) if kind in PAIRS else []
    if usages:
        return Fault(kind, "certificate-usage", f"The extendedKeyUsage of {path} lacks {', '.join(usages)}.")
    return None


def _end_of_file(host: HostFacts, kind: str) -> datetime:
    """Return when a certificate ends, or an intermediate CA that its file presents, if that is earlier."""
    leaf, *others = chain_in_file(host, kind)
    # A root in the file does not count, because the other side uses its own copy of that.
    presented = [issuer for issuer in Trust((), others).issuers_of(leaf) if not is_root(issuer)]
    return min(map(end_of, (leaf, *presented)))


def find_expiring(host: HostFacts, days: int) -> list[Fault]:
    """Return the certificates that are valid now, expire within `days`, and are from a CA that the host trusts."""
    now = host.machine.time
    expiring = []
    for kind in (*configured_kinds(host), *CLIENTS):
        if not is_trusted(host, kind):
            continue
        end = _end_of_file(host, kind)
        if now < end <= now + timedelta(days=days):
            summary = f"{paths_of(host, kind).certificate} expires on {end:%Y-%m-%d %H:%M} UTC."
            expiring.append(Fault(kind, "certificate-expiring", summary))
    return expiring


def check_ca_lasts(host: HostFacts, days: int, reached: Mapping[str, HostFacts]) -> list[Problem]:
    """Return a problem if any CA above one of the host's certificates expires within `days`. New ones would end with it."""
    limit = host.machine.time + timedelta(days=days)
    for kind in configured_kinds(host):
        if not is_trusted(host, kind):
            continue  # Its CA is unknown, and Requorum does not renew it.
        issuers = trust_of(host, kind, reached.values()).issuers_of(chain_in_file(host, kind)[0])
        first = min(issuers, key=end_of)
        # A CA that has expired already is reported by the search for a signer.
        if host.machine.time < end_of(first) <= limit:
            summary = (
                f"The CA {first.subject.rfc4514_string()!r}, on which {paths_of(host, kind).certificate} depends, expires on "
                f"{end_of(first):%Y-%m-%d %H:%M} UTC. New certificates depend on it too."
            )
            remedy = f"Requorum cannot renew a CA. Renew it first, then rerun.\nSee {RENEWAL}."
            return [Problem("ca-expiring", host.name, summary, remedy)]
    return []


def describe_not_renewed(host: HostFacts, days: int, reached: Mapping[str, HostFacts]) -> list[str]:
    """Return a task for what still expires within `days` once the host has new certificates for etcd."""
    tasks = [f"{host.name}: {problem.summary} {problem.remedy}" for problem in find_not_renewed(host, days)]
    return tasks + [
        f"Renew the CA. {problem.summary} See {RENEWAL}." for problem in check_ca_lasts(host, days, reached)
    ]


def check_foreign_expiring(host: HostFacts, days: int) -> list[Problem]:
    """Return a problem for each certificate that expires within `days`, and whose CA the host does not have."""
    limit = host.machine.time + timedelta(days=days)
    problems = []
    for kind in PAIRS:
        chain = chain_in_file(host, kind)
        if not chain or is_trusted(host, kind):
            continue  # `find_faults` and `find_expiring` cover these.
        if chain[0].not_valid_after_utc <= limit:
            summary = (
                f"{paths_of(host, kind).certificate} expires on {chain[0].not_valid_after_utc:%Y-%m-%d %H:%M} UTC, "
                "but it is not from a CA that etcd trusts on that port."
            )
            problems.append(Problem("ca-unavailable", host.name, summary, "Renew it with the tool that issued it."))
    return problems


def kinds_to_replace(host: HostFacts, reached: Mapping[str, HostFacts], days: int = 0) -> set[str]:
    """Return the kinds that are faulty, that expire within `days`, or whose replacement was interrupted."""
    faults = [*find_faults(host, reached), *find_expiring(host, days)]
    kinds = {fault.kind for fault in faults} | begun_kinds(host)
    return add_kinds_sharing_files(host, kinds)


def add_renewals(
    orders: Iterable[CertificateOrder],
    reached: Mapping[str, HostFacts],
    renewed: Iterable[str],
    called: Mapping[str, Collection[str]],
    days: int = 0,
) -> dict[str, CertificateOrder]:
    """Return the orders by host, extended by the `kinds_to_replace` of the hosts in `renewed`."""
    order_of_host = {order.host: order for order in orders}
    for name in renewed:
        if name not in reached:
            continue
        kinds = kinds_to_replace(reached[name], reached, days)
        if not kinds:
            continue  # An earlier run has installed them, or the member only has to restart.
        if name in order_of_host:
            # A host has one order, so this one must include what its join or its new address needs.
            kinds.update(order_of_host[name].kinds)
        order_of_host[name] = _renewal_order(reached, reached[name], kinds, called.get(name, ()))
    return order_of_host


def _renewal_order(
    reached: Mapping[str, HostFacts], host: HostFacts, needed: Collection[str], client_names: Collection[str]
) -> CertificateOrder:
    kinds = tuple(kind for kind in (*PAIRS, *CLIENTS) if kind in needed)
    signers = find_signers(host, kinds, reached).signers
    # Local clients may use any address on which etcd listens.
    listened = {urlsplit(url).hostname or "" for url in host.conf.get("listen-client-urls").split(",")}
    names = {*client_names, *(listened & {*THIS_MACHINE})}
    order = replace(new_order(host, kinds, signers, names, reached, host), is_renewal=True)
    return replace(order, problems=(*check_can_replace(host, reached, kinds), *check_order(order, reached)))


def check_can_replace(host: HostFacts, reached: Mapping[str, HostFacts], also: Collection[str] = ()) -> list[Problem]:
    """Return why the host's faulty certificates, and the kinds in `also`, cannot be signed or safely replaced."""
    kinds = sorted(kinds_to_replace(host, reached).union(also))
    if not kinds:
        return []
    signers, faults = find_signers(host, kinds, reached)
    if signers:
        return check_replaceable(host, kinds, reached, host)
    directory = ca.FOLDER if host.ca.there else posixpath.dirname(paths_of(host, kinds[0]).bundle)
    reason, remedy = explain_no_signer(faults, directory)
    summary = f"Its certificates ({', '.join(kinds)}) cannot be issued again. {reason}"
    return [Problem("ca-unavailable", host.name, summary, f"{remedy} Then rerun.\nSee {RENEWAL}.")]


def find_outdated(reached: Mapping[str, HostFacts]) -> list[str]:
    """Return the members whose processes reject their own TLS files, if restarting them is safe and enough.

    It is enough only if the files of all members are valid and from one CA. Otherwise a restart could cost the quorum.
    """
    members = [facts for facts in reached.values() if facts.has_data]
    outdated = [facts for facts in members if find_outdated_kinds(facts)]
    if not outdated:
        return []
    if not all(would_restart_unchanged(facts) for facts in outdated):
        return []  # A process may, for example, hold the only copy of a deleted database.
    for facts in members:
        if check_certificates(facts):
            return []  # Its open connections may still work, but a restarted member could not make new ones.
        for other in outdated:
            if trust_mismatch(facts.certificates, facts.name, other.certificates, other.name):
                return []  # The change of the CA is half done, so a restart would separate these two.
    return [facts.name for facts in outdated]


def needs_restart(host: HostFacts) -> bool:
    """Return whether a running etcd would not notice new certificates. Normally it reads them for each connection.

    It keeps seeing the old file if that is mounted by itself, or if systemd has copied it as a credential.
    It never notices a new CA file.
    """
    if find_outdated_kinds(host):
        return True
    release = capabilities(host.machine.etcd_version)
    # An unknown release is not restarted on suspicion.
    if release.supported and not release.rereads_certificates:
        return True
    mounts = [*host.unit.volumes, *host.conf.credentials]
    if host.conf.launch:
        mounts += host.conf.launch.volumes
    pinned = {source for source, _ in mounts}
    for kind in configured_kinds(host):
        paths = paths_of(host, kind)
        if paths.certificate in pinned or paths.key in pinned:
            return True
    return False


def tls_addresses(conf: EtcdConfig, kind: str) -> list[str]:
    """Return the addresses, with ports, at which a host may reach its own member's `server` or `peer` certificate."""
    pair = PAIRS[kind]
    urls = [*map(conf.resolve_url, pair.urls_in(conf)), *conf.get(f"listen-{pair.urls}-urls").split(",")]
    return list(dict.fromkeys(urlsplit(url).netloc for url in urls if url.startswith("https:")))


def describe_missing_ca(survey: Mapping[str, HostFacts | UnreachableHost], survivor: str) -> list[str]:
    """Return a warning if the cluster's CA is lost, unreachable or unusable.

    If no host has the CA directory, the cluster's CA is managed elsewhere, and there is no warning.
    A cluster without TLS needs no CA.
    """
    reached = {name: facts for name, facts in survey.items() if isinstance(facts, HostFacts)}
    survivor_facts = reached.get(survivor)
    if survivor_facts is None:
        return []  # Only the survivor shows which CA the cluster trusts.
    if not any(facts.ca.there for facts in reached.values()):
        return []
    if all(url.startswith("http:") for url in (*survivor_facts.conf.peer_urls, *survivor_facts.conf.client_urls)):
        return []
    signer, faults = find_cluster_signer(reached, survivor_facts)
    if signer:
        return []
    reason, remedy = explain_no_signer(faults)
    unreachable = [name for name in survey if name not in reached]
    if unreachable and not faults:
        reason += f" It may be on an unreachable host: {', '.join(unreachable)}."
    consequence = (
        "Until that is fixed, new hosts cannot get certificates. "
        "Do not scale up with the cluster's installer: it would silently create a new CA that no member trusts."
    )
    return [f"{reason}\n{consequence}\n{remedy}"]
