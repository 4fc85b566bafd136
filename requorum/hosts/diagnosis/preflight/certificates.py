"""Decide which hosts need new certificates, what is in them, and what prevents that.

A replacement keeps what the old certificate had (see `certificate_contents`). Any other matches those of the installer
that created the CA (see `requorum.hosts.facts.pki.ca`): the CN is the host's name, and the SAN lists its addresses and names.
On a kubeadm node the CN is the member's name, the SAN has the loopback names, and the client certificates are issued too.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from urllib.parse import urlsplit

from cryptography import x509

from requorum.common.problems import Problem
from requorum.etcd.tls.certificates import (
    PAIRS,
    CertificateFile,
    has_issued,
    matches_name,
    names_in,
    trust_mismatch,
    trusted_by,
)
from requorum.etcd.tls.chains import Trust, as_pem, end_of, is_same_authority
from requorum.etcd.tls.clocks import MAX_CLOCK_SKEW_SECONDS, TOLERANCE_SECONDS
from requorum.etcd.tls.pem import certificates_of, is_valid, public_pem
from requorum.hosts.diagnosis.preflight.certificate_contents import (
    Content,
    add_chain,
    common_name_of,
    plan_content,
    san_entries,
)
from requorum.hosts.diagnosis.preflight.certificate_files import (
    begun_kinds,
    bundle_of,
    chain_in_file,
    configured_kinds,
    is_trusted,
    kinds_sharing_files,
    paths_of,
    trust_of,
)
from requorum.hosts.diagnosis.preflight.certificate_guards import check_replaceable
from requorum.hosts.diagnosis.preflight.clocks import check_clock, clock_advice
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.facts.pki import ca
from requorum.hosts.facts.pki.ca import CaKey
from requorum.hosts.facts.pki.kubeadm_pki import CLIENTS
from requorum.inventory import Inventory

MAX_COMMON_NAME = 64
"""The longest CN, in characters (X.520, ub-common-name)."""

_SAFE_NAME = re.compile(r"(DNS|IP):[A-Za-z0-9.:*_-]+|(URI|email):.*")
"""The guards have checked the URIs and email addresses, which come only from old certificates."""


REPAIR = "certificates"
"""The name of the repair that replaces expired or wrong certificates."""


@dataclass(frozen=True)
class Signer:
    """A CA that can sign now."""

    host: str
    certificate: x509.Certificate
    key: str = ""
    """The path of the key; empty for the CA in `ca.FOLDER`, which has its own settings and database."""
    chain: tuple[x509.Certificate, ...] = ()
    """`certificate`, followed by the CAs above it."""


@dataclass(frozen=True)
class CertificateOrder:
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
    ca_keys: tuple[tuple[str, str, str], ...] = ()
    """The kind, the path of the CA's key and the CA's certificate, for each kind that the CA in `ca.FOLDER` does not sign."""
    contents: tuple[tuple[str, Content], ...] = ()
    """What the certificate of each kind contains."""
    is_renewal: bool = False
    """A repair replaces the certificates, perhaps while etcd is running."""

    def content(self, kind: str) -> Content:
        return dict(self.contents).get(kind) or Content((("CN", self.common_name),), self.names)

    def subject(self, kind: str) -> tuple[str, tuple[str, ...]]:
        """Return the common name and the SAN entries of one certificate."""
        content = self.content(kind)
        return content.common_name, content.names

    def ca_key(self, kind: str) -> tuple[str, str] | None:
        """Return the path of the key that signs a kind, and that CA's certificate; None for the CA in `ca.FOLDER`."""
        return next(((key, pem) for one, key, pem in self.ca_keys if one == kind), None)


@dataclass(frozen=True)
class Renewal:
    """The plan of the repair that replaces expired or wrong certificates."""

    orders: tuple[CertificateOrder, ...] = ()
    """All orders of the run, including those for joining hosts."""
    expiring: tuple[str, ...] = ()
    """The members whose certificates are renewed before they expire, one member at a time."""
    postponed: tuple[str, ...] = ()
    """Those of them that a resumed run leaves as they are, because their restart is no longer safe."""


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
    orders = []
    for name in dict.fromkeys(hosts):
        if name in reached and survivor in reached:
            reissue = inventory.host(name).certificates == "make"
            orders.append(_order(reached, reached[survivor], reached[name], called.get(name, ()), reissue=reissue))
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
    signer, faults = find_cluster_signer(reached, survivor)
    if signer and host.name != survivor.name and host.certificates.file(PAIRS["server"].ca):
        # etcd itself needs no client certificate, so a node joins without them if no host can sign.
        needed |= {*clients_to_issue(host, bundle_of(survivor, "server"), reissue=reissue)}
        needed |= begun_kinds(host) & CLIENTS.keys()
    needed = {sharing for kind in needed for sharing in kinds_sharing_files(host, kind)}
    kinds = tuple(kind for kind in (*PAIRS, *CLIENTS) if kind in needed)
    if not kinds:
        return None
    signers = dict.fromkeys(kinds, signer) if signer else {}
    if host.move and all(_is_from_cluster(host, kind, survivor) for kind in kinds):
        signers, faults = find_signers(host, kinds, reached)
    bundles, problems = _ca_bundles(host, survivor, signers, kinds, reissue=reissue)
    if not signers:
        problems.insert(0, no_signer_problem(host, kinds, faults))
    order = new_order(host, kinds, signers, {*client_names, *_names_to_keep(host)}, reached, survivor)
    problems += check_replaceable(host, kinds, reached, survivor)
    return replace(order, trusted=tuple(bundles.items()), problems=(*problems, *check_order(order, reached)))


def _is_from_cluster(host: HostFacts, kind: str, survivor: HostFacts) -> bool:
    return is_trusted(host, kind) and bool(trusted_by(chain_in_file(host, kind), bundle_of(survivor, kind)))


def new_order(
    host: HostFacts,
    kinds: tuple[str, ...],
    signers: Mapping[str, Signer],
    names: Collection[str],
    reached: Mapping[str, HostFacts],
    member: HostFacts,
) -> CertificateOrder:
    """Return an order for certificates that cover `names` too. They inherit from old ones that `member` trusts."""
    contents = []
    for kind in kinds:
        content = plan_content(host, kind, trust_of(member, kind, reached.values()), names, reached.values())
        if kind in signers:
            content = add_chain(content, chain_in_file(host, kind), signers[kind].chain)
        contents.append((kind, content))
    return CertificateOrder(
        host=host.name,
        kinds=kinds,
        files=tuple(paths_of(host, kind) for kind in kinds),
        trusted=(),
        authority=next((signer.host for signer in signers.values()), ""),
        common_name=common_name_of(host),
        names=san_entries(host, names),
        ca_keys=tuple((kind, one.key, as_pem([one.certificate])) for kind, one in signers.items() if one.key),
        contents=tuple(contents),
    )


def check_order(order: CertificateOrder, reached: Mapping[str, HostFacts]) -> Iterator[Problem]:
    host = reached[order.host]
    if not host.ca.has_openssl:
        summary = (
            f"It needs new certificates ({', '.join(order.kinds)}), but has no openssl command to create their keys."
        )
        yield Problem("openssl-missing", host.name, summary, "Install the openssl package, then rerun.")
    if order.authority:
        yield from _check_signers_clock(order, reached)
    for common_name, names in dict.fromkeys(order.subject(kind) for kind in order.kinds if kind in PAIRS):
        if not names or not all(map(_SAFE_NAME.fullmatch, names)) or len(common_name) > MAX_COMMON_NAME:
            yield Problem(
                "certificate-name-invalid",
                host.name,
                f"No certificate can be issued for the name {common_name!r} with the SAN {', '.join(names) or '(empty)'}.",
                f"Use a host name of at most {MAX_COMMON_NAME} letters, digits, dots, hyphens and underscores.",
            )


def _check_signers_clock(order: CertificateOrder, reached: Mapping[str, HostFacts]) -> list[Problem]:
    """Compare the signer's clock with the hosts' and the control node's. It sets the dates of the new certificates."""
    signer = reached[order.authority]
    problems = []
    for other in reached.values() if order.is_renewal else [reached[order.host]]:
        ahead = signer.machine.seconds_ahead_of(other.machine)
        if abs(ahead) > (MAX_CLOCK_SKEW_SECONDS if other.name == order.host else TOLERANCE_SECONDS):
            summary = (
                f"The clock of {signer.name}, which signs the certificates, differs from its own by {ahead:+.0f} s."
            )
            problems.append(Problem("ca-clock-skew", other.name, summary, clock_advice(signer, other)))
    return problems or check_clock(signer)


def _kinds_to_issue(host: HostFacts, survivor: HostFacts, *, reissue: bool) -> tuple[str, ...]:
    """Return the kinds whose certificate and key are both missing, or that an interrupted run began to issue.

    With `reissue`, return every configured kind if the host's certificates have any problem. A kubeadm node that
    lacks the CA's certificate gets them all too.
    """
    files, conf = host.certificates, host.conf
    configured = configured_kinds(host)
    if reissue and (
        files.problems(conf, host.machine.time)
        or trust_mismatch(files, host.name, survivor.certificates, survivor.name)
    ):
        return tuple(configured)
    if host.ca.kubeadm and not all(_file(host, PAIRS[kind].ca).there for kind in configured):
        return tuple(configured)
    begun = begun_kinds(host)
    return tuple(
        k for k in configured if k in begun or not (_file(host, PAIRS[k].cert).there or _file(host, PAIRS[k].key).there)
    )


def kinds_to_renew(moved: HostFacts) -> tuple[str, ...]:
    """Return the kinds whose certificate lacks a moved host's new address, or that an interrupted run began to issue."""

    def lacks_address(kind: str) -> bool:
        chain = moved.certificates.certificates_in(PAIRS[kind].cert)
        hosts = (urlsplit(url).hostname or "" for url in PAIRS[kind].urls_in(moved.conf))
        return bool(chain) and not all(matches_name(name, names_in(chain[0])) for name in hosts)

    return tuple(kind for kind in configured_kinds(moved) if kind in begun_kinds(moved) or lacks_address(kind))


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


def ca_hosts(reached: Mapping[str, HostFacts], survivor: HostFacts) -> set[str]:
    """Return the hosts that have the key of the CA that the survivor trusts, or a key that cannot be identified."""
    trusted = trust_of(survivor, "peer", reached.values()).authorities()
    return {
        name
        for name, facts in reached.items()
        if facts.ca.has_key and not (trusted and facts.ca.own and facts.ca.own not in trusted)
    }


def find_cluster_signer(reached: Mapping[str, HostFacts], survivor: HostFacts) -> tuple[Signer | None, list[str]]:
    """Return what can sign with a CA that the survivor trusts, or else the faults of each CA found."""
    trust = trust_of(survivor, "peer", reached.values())
    in_use = _direct_issuers(trust.authorities(), [survivor], "peer")
    signer, faults = find_signer(reached.values(), in_use, survivor.name, trust)
    if signer is None:
        signer, faults = find_signer(reached.values(), trust.authorities(), survivor.name, trust)
    if faults and not trust.bundle:
        setting = survivor.conf.spell(PAIRS["peer"].ca)
        faults = [f"The CA that {survivor.name} trusts is unknown, because its {setting} is unset or unreadable."]
    return signer, faults


def find_signers(
    host: HostFacts, kinds: Collection[str], reached: Mapping[str, HostFacts]
) -> tuple[dict[str, Signer], list[str]]:
    """Return a signer for each kind to replace, all on one host, or else the faults of the keys found."""
    trusts = {kind: trust_of(host, kind, reached.values()) for kind in sorted(kinds)}
    acceptable = {kind: _acceptable_signers(host, kind, trust, reached) for kind, trust in trusts.items()}
    preferred = {kind: _direct_issuers(cas, reached.values(), kind) or cas for kind, cas in acceptable.items()}
    all_faults: list[str] = []
    for candidates in (preferred, acceptable):
        all_faults = []
        for facts in reached.values():
            signers = {}
            for kind, trust in trusts.items():
                signer, faults = find_signer([facts], candidates[kind], "every member", trust)
                all_faults += faults
                if signer:
                    signers[kind] = signer
            if len(signers) == len(trusts):
                return signers, []
    return {}, list(dict.fromkeys(all_faults))


def _acceptable_signers(
    host: HostFacts, kind: str, trust: Trust, reached: Mapping[str, HostFacts]
) -> list[x509.Certificate]:
    """Return the CAs that may sign a replacement. Every member with data must trust them.

    The CA of the old certificate signs again, because clients may trust no other. Once it has expired, one above it may.
    """
    candidates = trust.authorities()
    if issuers := _direct_issuers(candidates, [host], kind):
        issuer = max(issuers, key=end_of)
        above = trust.chain_of(issuer) if end_of(issuer) < host.machine.time else []
        candidates = [ca for ca in candidates if ca in (*issuers, *above)]
    for member in reached.values():
        if member.has_data and (bundle := bundle_of(member, kind)):
            candidates = [ca for ca in candidates if _leads_to(trust.chain_of(ca), bundle)]
    return candidates


def _leads_to(chain: Sequence[x509.Certificate], bundle: Sequence[x509.Certificate]) -> bool:
    return any(is_same_authority(link, trusted) for link in chain for trusted in bundle)


def _direct_issuers(
    authorities: Sequence[x509.Certificate], hosts: Iterable[HostFacts], kind: str
) -> list[x509.Certificate]:
    """Return those of some CAs that have signed a certificate of these hosts."""
    leaves = [leaf for host in hosts for leaf in chain_in_file(host, kind)[:1]]
    return [authority for authority in authorities if any(has_issued(authority, leaf) for leaf in leaves)]


def no_signer_problem(facts: HostFacts, kinds: Iterable[str], faults: list[str]) -> Problem:
    reason, remedy = explain_no_signer(faults, facts.ca.kubeadm.directory if facts.ca.kubeadm else ca.FOLDER)
    return Problem("ca-unavailable", facts.name, f"It needs new certificates ({', '.join(kinds)}). {reason}", remedy)


def _ca_bundles(
    host: HostFacts, survivor: HostFacts, signers: Mapping[str, Signer], kinds: Iterable[str], *, reissue: bool
) -> tuple[dict[str, str], list[Problem]]:
    """Return the CA bundles to copy from the survivor, by path, and the problems of those that stay in place."""
    bundles, problems = dict[str, str](), list[Problem]()
    for kind in (kind for kind in kinds if kind in PAIRS):
        file = _file(host, PAIRS[kind].ca)
        if file.there and (kind not in signers or set(signers[kind].chain) & set(bundle_of(host, kind))):
            continue
        if file.there and not reissue:
            summary = f"{file.path} does not contain the CA that signs the new certificates."
            remedy = f"{_reissue_remedy(host.name)}\nAlternatively, install the right CA bundle yourself."
            problems.append(Problem("ca-bundle-mismatch", host.name, summary, remedy))
            continue
        source = survivor.certificates.file(PAIRS[kind].ca) or survivor.certificates.file(PAIRS["peer"].ca)
        if source:  # Without one there is no signer either, which is reported.
            bundles[file.path] = source.pem.decode("ascii", "replace")
    return bundles, list(dict.fromkeys(problems))  # both kinds usually share one bundle


def clients_to_issue(host: HostFacts, trusted: list[x509.Certificate], *, reissue: bool) -> list[str]:
    """Return the client certificates that a node lacks. With `reissue`, add those that etcd would not accept."""
    now = host.machine.time

    def is_usable(pem: bytes) -> bool:
        chain = certificates_of(pem)
        return bool(chain and trusted_by(chain, trusted)) and is_valid(chain[0], now)

    clients = host.ca.kubeadm.clients if host.ca.kubeadm else ()
    return [kind for kind, pem in clients if not pem or (reissue and not is_usable(pem))]


def find_signer(
    hosts: Iterable[HostFacts], candidates: Sequence[x509.Certificate], truster: str, trust: Trust
) -> tuple[Signer | None, list[str]]:
    """Return the first signer for one of the CAs that the host `truster` accepts, or else the faults of each key found."""
    faults = []
    for facts in hosts:
        for found in _signers_or_faults(facts, candidates, truster):
            if isinstance(found, str):
                faults.append(f"{facts.name}: {found}")
                continue
            chain = trust.chain_of(found.certificate)
            invalid = next((ca for ca in chain if not is_valid(ca, facts.machine.time)), None)
            if invalid is None:
                return replace(found, chain=tuple(chain)), []
            faults.append(
                f"{facts.name}: The CA above it, {invalid.subject.rfc4514_string()!r}, {_describe_dates(invalid)}"
            )
    return None, faults


def _describe_dates(authority: x509.Certificate) -> str:
    return f"is valid from {authority.not_valid_before_utc:%Y-%m-%d} to {authority.not_valid_after_utc:%Y-%m-%d}."


def _signers_or_faults(facts: HostFacts, trusted: Sequence[x509.Certificate], truster: str) -> Iterator[Signer | str]:
    # A CA that has a database must record what it signs, so its key is never used directly.
    is_installers = facts.ca.has_key and not {ca.CONFIG, ca.DATABASE} <= set(facts.ca.missing)
    if is_installers:
        if faults := facts.ca.faults(facts.machine.time):
            yield from faults
        elif (own := facts.ca.own) is not None and own in trusted:
            yield Signer(facts.name, own)
        else:
            yield f"This CA is not the one that {truster} trusts."
    for key in facts.ca.keys:
        if not (is_installers and key.path == ca.KEY):
            yield _plain_signer(facts, key, trusted, truster)


def _plain_signer(facts: HostFacts, key: CaKey, trusted: Sequence[x509.Certificate], truster: str) -> Signer | str:
    if not facts.ca.has_openssl:
        return "The openssl command is not installed."
    if not key.public:
        return f"{key.path} has a passphrase or is damaged."
    own = [one for one in trusted if public_pem(one).split() == key.public.split()]
    if not own:
        return f"The CA that {truster} trusts is not the certificate of {key.path}."
    if any((file := facts.certificates.file(pair.key)) and file.path == key.path for pair in PAIRS.values()):
        return f"{key.path} is the key of a member's self-signed certificate."
    if valid := [authority for authority in own if is_valid(authority, facts.machine.time)]:
        return Signer(facts.name, max(valid, key=end_of), key.path)
    return f"The CA {_describe_dates(own[0])}"


def explain_no_signer(faults: Sequence[str], directory: str = ca.FOLDER) -> tuple[str, str]:
    if faults:
        return "\n".join(["The CA cannot sign.", *faults]), "Repair the CA."
    return (
        f"No reachable host has the CA's key, {directory}/ca.key.",
        f"Bring the CA's host back, or restore {directory} from a backup to a reachable host, with its owners and modes.",
    )
