"""Decide which hosts need new certificates, which host can sign them, and what prevents that.

New certificates match those of the installer that created the CA (see `requorum.facts.ca`). The CN is the host's name and
the SAN lists its addresses and names. Usages and lifetime come from the CA's openssl.cnf. On a kubeadm node the CN is
the member's name, and the node's client certificates are issued too.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass
from datetime import datetime, timedelta, timezone
from urllib.parse import urlsplit

from cryptography import x509

from requorum.diagnosis.preflight.hosts import MAX_CLOCK_SKEW_SECONDS
from requorum.facts import ca
from requorum.facts.ca import Ca, certificates_of, is_valid
from requorum.facts.certificates import (
    PAIRS,
    CertificateFile,
    is_address,
    matches_name,
    names_in,
    trust_mismatch,
    trusted_by,
)
from requorum.facts.host import HostFacts, UnreachableHost
from requorum.facts.kubeadm_pki import API_SERVER, CLIENTS, KubeadmPki
from requorum.inventory import Inventory
from requorum.problems import Problem

MAX_COMMON_NAME = 64
"""The longest CN, in characters (X.520, ub-common-name)."""

_SAFE_NAME = re.compile(r"[A-Za-z0-9.:_-]+")
_FQDN = re.compile(r"[A-Za-z0-9-]+(\.[A-Za-z0-9-]+)+")

LOOPBACK = ("localhost", "127.0.0.1", "::1")
"""kubeadm adds these to the server and peer certificates. The API server connects to 127.0.0.1."""


@dataclass(frozen=True)
class CertificateOrder:
    """The certificates to issue for one host."""

    host: str
    kinds: tuple[str, ...]
    """`server`, `peer`, and the kinds of `kubeadm_pki.CLIENTS`."""
    files: tuple[tuple[str, str, str], ...]
    """The configured paths of the certificate, key and CA bundle, for each kind."""
    trusted: tuple[tuple[str, str], ...]
    """The path and PEM content of each CA bundle to write."""
    authority: str
    """The host that signs; empty if none can."""
    common_name: str
    names: tuple[str, ...]
    """The SAN entries, in openssl's syntax."""
    problems: tuple[Problem, ...] = ()
    """Why the certificates cannot be issued."""
    kubeadm_ca: str = ""
    """The directory of kubeadm's CA on the host that signs; empty for the CA in `ca.FOLDER`."""

    def subject(self, kind: str) -> tuple[str, tuple[str, ...]]:
        """Return the common name and the SAN entries of one certificate."""
        return (CLIENTS[kind], ()) if kind in CLIENTS else (self.common_name, self.names)


def certificate_orders(
    inventory: Inventory,
    reached: Mapping[str, HostFacts],
    survivor: str,
    hosts: Iterable[str],
    called: Mapping[str, Collection[str]],
) -> list[CertificateOrder]:
    """Return an order for each of `hosts` that needs new certificates to join the survivor, or for a new address.

    `called` gives the names by which clients connect to each host. A certificate must cover them all.
    """
    survivor_facts = reached.get(survivor)
    if survivor_facts is None:
        return []
    orders = (
        _order(
            reached,
            survivor_facts,
            reached[name],
            called.get(name, ()),
            reissue=inventory.host(name).certificates == "make",
        )
        for name in hosts
        if name in reached
    )
    return [order for order in orders if order is not None]


def reissue_advice(reached: Mapping[str, HostFacts], survivor: str, host: str) -> list[Problem]:
    """Offer to replace a host's unusable certificates. Returns nothing if they are usable or no host can sign."""
    order = _order(reached, reached[survivor], reached[host], (), reissue=True)
    if order is None or order.problems or not PAIRS.keys() & set(order.kinds):
        return []
    summary = f"Its certificates are unusable. The CA on {order.authority} can sign new ones."
    return [Problem("certificate-reissue-possible", host, summary, _reissue_remedy(host))]


def _reissue_remedy(host: str) -> str:
    return f"Set `certificates: make` for {host} in the inventory. Requorum then replaces the files and saves the old ones."


def _order(
    reached: Mapping[str, HostFacts],
    survivor: HostFacts,
    host: HostFacts,
    client_names: Collection[str],
    *,
    reissue: bool,
) -> CertificateOrder | None:
    needed = {*(host.move.certificates if host.move else ())}
    needed |= {*(_kinds_to_issue(host, survivor, reissue=reissue) if host.name != survivor.name else ())}
    signer, faults = _find_signer(reached, survivor)
    if signer and host.name != survivor.name and host.certificates.file(PAIRS["server"].ca):
        # etcd itself needs no client certificate, so a node joins without them if no host can sign.
        needed |= {*clients_to_issue(host, survivor.certificates.certificates_in(PAIRS["server"].ca), reissue=reissue)}
        needed |= _begun_kinds(host) & CLIENTS.keys()
    kinds = tuple(kind for kind in (*PAIRS, *CLIENTS) if kind in needed)
    if not kinds:
        return None
    own_kinds, pki = [kind for kind in kinds if kind in PAIRS], reached[signer].ca.kubeadm if signer else None
    bundles, problems = _ca_bundles(
        host, survivor, _ca_of(reached[signer]) if signer else None, own_kinds, reissue=reissue
    )
    if host.ca.kubeadm and not host.ca.kubeadm.has_openssl:
        summary = f"It needs new certificates ({', '.join(kinds)}), but has no openssl command to create their keys."
        problems.append(Problem("openssl-missing", host.name, summary, "Install the openssl package, then rerun."))
    names, common_name = _san_entries(host, {*client_names, *_names_to_keep(host)}), _common_name(host)
    if not signer:
        problems = [_no_signer_problem(host, kinds, faults), *problems]
    elif (ahead := reached[signer].machine.clock - host.machine.clock) and abs(ahead) > MAX_CLOCK_SKEW_SECONDS:
        summary = f"The clock of {signer}, which signs its certificates, differs from its own by {ahead:+.0f} s."
        problems.append(Problem("ca-clock-skew", host.name, summary, "Synchronize the two clocks."))
    if not names or not all(map(_SAFE_NAME.fullmatch, names)) or len(common_name) > MAX_COMMON_NAME:
        problems.append(
            Problem(
                "certificate-name-invalid",
                host.name,
                f"No certificate can be issued for the name {common_name!r} with the SAN {', '.join(names) or '(empty)'}.",
                f"Use a host name of at most {MAX_COMMON_NAME} letters, digits, dots, hyphens and underscores.",
            )
        )
    return CertificateOrder(
        host=host.name,
        kinds=kinds,
        files=tuple(_paths(host, kind) for kind in kinds),
        trusted=tuple(bundles.items()),
        authority=signer,
        common_name=common_name,
        names=names,
        problems=tuple(problems),
        kubeadm_ca=pki.directory if pki else "",
    )


def host_time(facts: HostFacts) -> datetime:
    """Return the time of the survey by the host's own clock."""
    return datetime.fromtimestamp(facts.machine.clock, timezone.utc)


def _kinds_to_issue(host: HostFacts, survivor: HostFacts, *, reissue: bool) -> tuple[str, ...]:
    """Return the kinds whose certificate and key are both missing, or that an interrupted run began to issue.

    With `reissue`, return every configured kind if the host's certificates have any problem. A kubeadm node that
    lacks the CA's certificate gets them all too.
    """
    files, conf = host.certificates, host.conf
    configured = _configured_kinds(host)
    if reissue and (
        files.problems(conf, host_time(host)) or trust_mismatch(files, host.name, survivor.certificates, survivor.name)
    ):
        return tuple(configured)
    if host.ca.kubeadm and not all(_file(host, PAIRS[kind].ca).there for kind in configured):
        return tuple(configured)
    begun = _begun_kinds(host)
    return tuple(
        k for k in configured if k in begun or not (_file(host, PAIRS[k].cert).there or _file(host, PAIRS[k].key).there)
    )


def _configured_kinds(host: HostFacts) -> list[str]:
    file = host.certificates.file
    return [k for k, one in PAIRS.items() if one.urls_in(host.conf) and all(map(file, (one.cert, one.key, one.ca)))]


def _begun_kinds(host: HostFacts) -> set[str]:
    return {kind for kind, _ in host.issuing.requests} if not host.issuing.placed else set()


def kinds_to_renew(moved: HostFacts) -> tuple[str, ...]:
    """Return the kinds whose certificate lacks a moved host's new address, or that an interrupted run began to issue."""

    def lacks_address(kind: str) -> bool:
        chain = moved.certificates.certificates_in(PAIRS[kind].cert)
        hosts = (urlsplit(url).hostname or "" for url in PAIRS[kind].urls_in(moved.conf))
        return bool(chain) and not all(matches_name(name, names_in(chain[0])) for name in hosts)

    return tuple(kind for kind in _configured_kinds(moved) if kind in _begun_kinds(moved) or lacks_address(kind))


def _names_to_keep(host: HostFacts) -> set[str]:
    """Return the names in a moved host's certificates, which clients may use, without its old addresses."""
    if host.move is None:
        return set()
    leaves = (leaf for pair in PAIRS.values() for leaf in host.certificates.certificates_in(pair.cert)[:1])
    return {name for leaf in leaves for name in names_in(leaf)} - set(host.move.old)


def _file(host: HostFacts, setting: str) -> CertificateFile:
    file = host.certificates.file(setting)
    if file is None:
        raise ValueError(f"{host.name}: {host.conf.path} does not set {host.conf.spell(setting)}")
    return file


def _paths(host: HostFacts, kind: str) -> tuple[str, str, str]:
    if host.ca.kubeadm and kind in CLIENTS:
        stem = host.ca.kubeadm.stem(kind)
        return f"{stem}.crt", f"{stem}.key", _file(host, PAIRS["server"].ca).path
    pair = PAIRS[kind]
    return _file(host, pair.cert).path, _file(host, pair.key).path, _file(host, pair.ca).path


def _common_name(host: HostFacts) -> str:
    """Return the host's name as `hostname -f` would. The inventory or the member's name may supply the domain."""
    if host.ca.kubeadm:
        return host.conf.name
    own = host.machine.hostname
    return next((full for full in (host.name, _member_fqdn(host)) if full.startswith(f"{own}.")), own)


def _member_fqdn(host: HostFacts) -> str:
    """Return the member's name if it is a fully qualified host name, which clients may connect to; otherwise empty."""
    return host.conf.name if _FQDN.fullmatch(host.conf.name) else ""


def _san_entries(host: HostFacts, client_names: Collection[str]) -> tuple[str, ...]:
    """Return every address and then every name of a host, such as `IP:192.0.2.1` and `DNS:etcd-1.example.com`."""
    advertised = [urlsplit(url).hostname or "" for url in (*host.conf.peer_urls, *host.conf.client_urls)]
    own = (host.conf.name, *LOOPBACK) if host.ca.kubeadm else (host.name, host.machine.hostname, _member_fqdn(host))
    unique = dict.fromkeys([*advertised, *own, *sorted(client_names)])
    addresses = [f"IP:{name}" for name in unique if is_address(name)]
    return (*addresses, *(f"DNS:{name}" for name in unique if name and not is_address(name)))


def ca_hosts(reached: Mapping[str, HostFacts], survivor: HostFacts) -> set[str]:
    """Return the hosts that have the key of the CA that the survivor trusts, or a key that cannot be identified."""
    trusted = survivor.certificates.certificates_in(PAIRS["peer"].ca)
    return {
        name
        for name, facts in reached.items()
        if facts.ca.has_key and not (trusted and facts.ca.own and facts.ca.own not in trusted)
    }


def _find_signer(reached: Mapping[str, HostFacts], survivor: HostFacts) -> tuple[str, list[str]]:
    """Return a host that can sign with the CA that the survivor trusts, or "" and the faults of each CA found."""
    trusted = survivor.certificates.certificates_in(PAIRS["peer"].ca)
    all_faults = []
    for facts in reached.values():
        pki = facts.ca.kubeadm
        if not (pki or facts.ca).has_key:
            continue
        faults = signing_faults(pki, host_time(facts)) if pki else facts.ca.faults(host_time(facts))
        if not trusted:
            setting = survivor.conf.spell(PAIRS["peer"].ca)
            faults += (f"The CA that {survivor.name} trusts is unknown, because its {setting} is unset or unreadable.",)
        elif not faults and _ca_of(facts) not in trusted:
            faults = (f"This CA is not the one that {survivor.name} trusts.",)
        if not faults:
            return facts.name, []
        all_faults += [f"{facts.name}: {fault}" for fault in faults]
    return "", all_faults


def _ca_of(signer: HostFacts) -> x509.Certificate | None:
    return signing_certificate(signer.ca.kubeadm) if signer.ca.kubeadm else signer.ca.own


def _explain_no_signer(faults: list[str], directory: str = ca.FOLDER) -> tuple[str, str]:
    """Return why no host can sign, and the remedy."""
    if faults:
        return "\n".join(["The CA cannot sign.", *faults]), "Repair the CA."
    return (
        f"No reachable host has the CA's key, {directory}/ca.key.",
        f"Bring the CA's host back, or restore {directory} from a backup to a reachable host, with its owners and modes.",
    )


def _no_signer_problem(facts: HostFacts, kinds: Iterable[str], faults: list[str]) -> Problem:
    host = facts.name
    reason, remedy = _explain_no_signer(faults, facts.ca.kubeadm.directory if facts.ca.kubeadm else ca.FOLDER)
    return Problem(
        "ca-unavailable",
        host,
        f"It needs new certificates ({', '.join(kinds)}). {reason}",
        f"{remedy}\nTo recover without {host}, list only the other hosts under `rejoin:` in the inventory.",
    )


def _ca_bundles(
    host: HostFacts, survivor: HostFacts, signer: x509.Certificate | None, kinds: Iterable[str], *, reissue: bool
) -> tuple[dict[str, str], list[Problem]]:
    """Return the CA bundles to copy from the survivor, by path, and the problems of those that stay in place."""
    bundles, problems = dict[str, str](), list[Problem]()
    for kind in kinds:
        file = _file(host, PAIRS[kind].ca)
        trusts_signer = signer is not None and signer in host.certificates.certificates_in(PAIRS[kind].ca)
        if file.there and (trusts_signer or signer is None):
            continue
        if file.there and not reissue:
            summary = f"{file.path} does not contain the CA that signs the new certificates."
            remedy = f"{_reissue_remedy(host.name)}\nAlternatively, install the right CA bundle yourself."
            problems.append(Problem("ca-bundle-mismatch", host.name, summary, remedy))
            continue
        source = survivor.certificates.file(PAIRS[kind].ca) or _file(survivor, PAIRS["peer"].ca)
        bundles[file.path] = source.pem.decode("ascii", "replace")
    return bundles, list(dict.fromkeys(problems))  # both kinds usually share one bundle


def describe_missing_ca(survey: Mapping[str, HostFacts | UnreachableHost], survivor: str) -> list[str]:
    """Return a warning if the cluster's CA is lost, unreachable or unusable.

    If no host has the CA directory, the cluster's CA is managed elsewhere, and there is no warning.
    """
    reached = {name: facts for name, facts in survey.items() if isinstance(facts, HostFacts)}
    survivor_facts = reached.get(survivor)
    if survivor_facts is None or not any(facts.ca.there for facts in reached.values()):
        return []
    signer, faults = _find_signer(reached, survivor_facts)
    if signer:
        return []
    reason, remedy = _explain_no_signer(faults)
    unreachable = [name for name in survey if name not in reached]
    if unreachable and not faults:
        reason += f" It may be on an unreachable host: {', '.join(unreachable)}."
    consequence = (
        "Until that is fixed, new hosts cannot get certificates. "
        "Do not scale up with the cluster's installer: it would silently create a new CA that no member trusts."
    )
    return [f"{reason}\n{consequence}\n{remedy}"]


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
    if not is_valid(own, now):
        return (f"The CA is valid from {own.not_valid_before_utc:%Y-%m-%d} to {own.not_valid_after_utc:%Y-%m-%d}.",)
    return ()


def signing_certificate(pki: KubeadmPki) -> x509.Certificate | None:
    """Return the certificate that belongs to the CA's key; None if there is none."""
    return Ca(certificate=pki.certificate, public=pki.public).own


def clients_to_issue(host: HostFacts, trusted: list[x509.Certificate], *, reissue: bool) -> list[str]:
    """Return the client certificates that a node lacks. With `reissue`, add those that etcd would not accept."""
    now = host_time(host)

    def is_usable(pem: bytes) -> bool:
        chain = certificates_of(pem)
        return bool(chain and trusted_by(chain, trusted)) and now <= chain[0].not_valid_after_utc

    clients = host.ca.kubeadm.clients if host.ca.kubeadm else ()
    return [kind for kind, pem in clients if not pem or (reissue and not is_usable(pem))]


def check_client_certificates(host: HostFacts, days: float) -> list[Problem]:
    """Return a problem for each of a node's client certificates that is missing, or expires within `days`."""
    pki, now = host.ca.kubeadm, host_time(host)
    if pki is None:
        return []
    problems = []
    for kind, pem in pki.clients:
        path, name = f"{pki.stem(kind)}.crt", kind if kind == API_SERVER else f"etcd-{kind}"
        if not (chain := certificates_of(pem)):
            summary = f"{path} or its key is missing or damaged."
            remedy = f"Move both files aside, and create them again:\nkubeadm init phase certs {name}"
            problems.append(Problem("certificate-unreadable", host.name, summary, remedy))
        elif (end := chain[0].not_valid_after_utc) <= now + timedelta(days=days):
            code, verb = ("certificate-expired", "expired") if end < now else ("certificate-expiring", "expires")
            summary = f"{path} {verb} on {end:%Y-%m-%d %H:%M} UTC."
            problems.append(Problem(code, host.name, summary, f"Renew it:\nkubeadm certs renew {name}"))
    return problems
