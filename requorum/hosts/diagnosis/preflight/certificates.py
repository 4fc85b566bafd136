"""Decide which hosts need new certificates, what is in them, and what prevents that.

A replacement keeps what the old certificate had (see `certificate_contents`). Any other matches those of the installer
that created the CA (see `requorum.hosts.facts.pki.ca`): the CN is the host's name, and the SAN lists its addresses and names.
On a kubeadm node the CN is the member's name, the SAN has the loopback names, and the client certificates are issued too.
"""

import re
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import NamedTuple

from cryptography import x509

from requorum.common.problems import Problem
from requorum.etcd.tls.certificates import (
    PAIRS,
    CertificateFile,
    has_issued,
    names_in,
    trust_mismatch,
    trusted_by,
)
from requorum.etcd.tls.chains import Trust, as_pem, end_of, is_same_authority
from requorum.etcd.tls.clocks import MAX_CLOCK_SKEW_SECONDS, TOLERANCE_SECONDS
from requorum.etcd.tls.constraints import find_forbidding_ca
from requorum.etcd.tls.pem import certificates_of, has_public_key, is_valid
from requorum.hosts.diagnosis.preflight.certificate_contents import (
    Content,
    add_chain,
    common_name_of,
    drop_forbidden_names,
    find_verified_names,
    plan_content,
    san_entries,
)
from requorum.hosts.diagnosis.preflight.certificate_files import (
    add_kinds_sharing_files,
    begun_kinds,
    bundle_of,
    chain_in_file,
    configured_kinds,
    is_trusted,
    missing_names,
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
EXPIRING = "expiring on "
"""Followed by a host's name, the key in that repair's details that says that its certificates are renewed on request."""


@dataclass(frozen=True)
class Signer:
    """A CA that can sign now."""

    host: str
    certificate: x509.Certificate
    key: str = ""
    """The path of the key; empty for the CA in `ca.FOLDER`, which has its own settings and database."""
    chain: tuple[x509.Certificate, ...] = ()
    """`certificate`, followed by the CAs above it."""


class SignerSearch(NamedTuple):
    """A signer, or else why each key that was found cannot sign."""

    signer: Signer | None
    faults: list[str]


class SignersSearch(NamedTuple):
    """A signer for every kind, or else none, and why each key that was found cannot sign."""

    signers: dict[str, Signer]
    faults: list[str]


class Explanation(NamedTuple):
    reason: str
    remedy: str


class _Bundles(NamedTuple):
    to_copy: dict[str, str]
    problems: list[Problem]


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
        for signed_kind, key_path, certificate in self.ca_keys:
            if signed_kind == kind:
                return key_path, certificate
        return None


@dataclass(frozen=True)
class Renewal:
    """The plan of the repair that replaces expired or wrong certificates."""

    orders: tuple[CertificateOrder, ...] = ()
    """All orders of the run, including those for joining hosts."""
    expiring: tuple[str, ...] = ()
    """The members whose certificates are renewed before they expire, one member at a time."""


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
    if survivor not in reached:
        return []  # Only the survivor shows which CA the cluster trusts.
    orders = []
    for name in dict.fromkeys(hosts):
        if name not in reached:
            continue
        reissue = inventory.host(name).certificates == "make"
        order = _order(reached, reached[survivor], reached[name], called.get(name, ()), reissue=reissue)
        if order is not None:
            orders.append(order)
    return orders


def reissue_advice(reached: Mapping[str, HostFacts], survivor: str, host: str) -> list[Problem]:
    """Offer to replace a host's unusable certificates. Returns nothing if they are usable or no host can sign."""
    order = _order(reached, reached[survivor], reached[host], (), reissue=True)
    if order is None:
        return []
    if order.problems:
        return []  # The advice would only lead to another refusal.
    if PAIRS.keys().isdisjoint(order.kinds):
        return []  # Only client certificates would be issued, and those do not keep the host from joining.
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
    """Return the order for a host that joins or has a new address; None if it needs no certificate."""
    needed = set(host.move.certificates if host.move else ())
    signer, faults = find_cluster_signer(reached, survivor)
    # The survivor does not join, so it needs certificates only for a new address.
    if host.name != survivor.name:
        needed.update(_kinds_to_issue(host, survivor, reissue=reissue))
        # etcd itself needs no client certificate, so a node joins without them if no host can sign.
        # If etcd has no CA for its clients, it does not ask for them.
        if signer and host.certificates.file(PAIRS["server"].ca):
            needed.update(clients_to_issue(host, bundle_of(survivor, "server"), reissue=reissue))
            needed.update(begun_kinds(host) & CLIENTS.keys())
    needed = add_kinds_sharing_files(host, needed)
    kinds = tuple(kind for kind in (*PAIRS, *CLIENTS) if kind in needed)
    if not kinds:
        return None
    signers = dict.fromkeys(kinds, signer) if signer else {}
    # These replace certificates that work, so each keeps its own CA. The peers' CA may not be the one that clients trust.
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
    files = []
    for kind in kinds:
        content = plan_content(host, kind, trust_of(member, kind, reached.values()), names, reached.values())
        if kind in signers:  # An order without a signer is made too, to report its problems.
            content = add_chain(content, chain_in_file(host, kind), signers[kind].chain)
            content = drop_forbidden_names(content, host, kind, signers[kind].chain)
        contents.append((kind, content))
        paths = paths_of(host, kind)
        files.append((paths.certificate, paths.key, paths.bundle))
    ca_keys = [(kind, signer.key, as_pem([signer.certificate])) for kind, signer in signers.items() if signer.key]
    return CertificateOrder(
        host=host.name,
        kinds=kinds,
        files=tuple(files),
        trusted=(),
        authority=next((signer.host for signer in signers.values()), ""),
        common_name=common_name_of(host),
        names=san_entries(host, names),
        ca_keys=tuple(ca_keys),
        contents=tuple(contents),
    )


def check_order(order: CertificateOrder, reached: Mapping[str, HostFacts]) -> Iterator[Problem]:
    """Yield why an order cannot be carried out, apart from a missing signer."""
    host = reached[order.host]
    if not host.ca.has_openssl:
        summary = (
            f"It needs new certificates ({', '.join(order.kinds)}), but has no openssl command to create their keys."
        )
        yield Problem("openssl-missing", host.name, summary, "Install the openssl package, then rerun.")
    if order.authority:
        yield from _check_signers_clock(order, reached)
    for common_name, names in dict.fromkeys(order.subject(kind) for kind in order.kinds if kind in PAIRS):
        if not _can_certify(common_name, names):
            yield Problem(
                "certificate-name-invalid",
                host.name,
                f"No certificate can be issued for the name {common_name!r} with the SAN {', '.join(names) or '(empty)'}.",
                f"Use a host name of at most {MAX_COMMON_NAME} letters, digits, dots, hyphens and underscores.",
            )
    yield from _check_name_constraints(order)


def _check_name_constraints(order: CertificateOrder) -> list[Problem]:
    """Return a problem for each name that the new certificates need, and that a CA above them forbids."""
    problems = []
    for _, content in order.contents:
        authorities = certificates_of((content.chain + content.root).encode())
        for name in find_verified_names(content):
            if authority := find_forbidding_ca(name, authorities):
                summary = f"The name constraints of the CA {authority.subject.rfc4514_string()!r} forbid {name}."
                remedy = "Install certificates from a CA that may certify that name, then rerun."
                problems.append(Problem("certificate-name-invalid", order.host, summary, remedy))
    return list(dict.fromkeys(problems))


def _can_certify(common_name: str, names: Sequence[str]) -> bool:
    if not names:
        return False  # Peers and clients look for the member's address in the SAN.
    if len(common_name) > MAX_COMMON_NAME:
        return False  # openssl would reject the request in the middle of the run.
    # The names are written into openssl's configuration, where a comma or a dollar sign has a meaning.
    return all(_SAFE_NAME.fullmatch(name) for name in names)


def _check_signers_clock(order: CertificateOrder, reached: Mapping[str, HostFacts]) -> list[Problem]:
    """Compare the signer's clock with the hosts' and the control node's. It sets the dates of the new certificates."""
    signer = reached[order.authority]
    problems = []
    # A repair replaces the certificates of members. Any peer to which the new ones are not valid yet would reject them.
    compared = list(reached.values()) if order.is_renewal else [reached[order.host]]
    for other in compared:
        ahead = signer.machine.seconds_ahead_of(other.machine)
        # The host itself verifies its certificates within seconds of their signing, so its limit is stricter.
        limit = MAX_CLOCK_SKEW_SECONDS if other.name == order.host else TOLERANCE_SECONDS
        if abs(ahead) > limit:
            summary = (
                f"The clock of {signer.name}, which signs the certificates, differs from its own by {ahead:+.0f} s."
            )
            problems.append(Problem("ca-clock-skew", other.name, summary, clock_advice(signer, other)))
    # The hosts may agree and all be wrong. No correct clock would then accept the new certificates.
    return problems or check_clock(signer)


def _kinds_to_issue(host: HostFacts, survivor: HostFacts, *, reissue: bool) -> tuple[str, ...]:
    """Return the kinds whose certificate and key are both missing, or that an interrupted run began to issue.

    With `reissue`, return every configured kind if the host's certificates have any problem. A kubeadm node that
    lacks the CA's certificate gets them all too.
    """
    configured = configured_kinds(host)
    if reissue and _has_unusable_certificates(host, survivor):
        return tuple(configured)
    if host.ca.kubeadm and not all(_file(host, PAIRS[kind].ca).there for kind in configured):
        return tuple(configured)
    begun = begun_kinds(host)
    kinds = []
    for kind in configured:
        pair = PAIRS[kind]
        if kind in begun:
            kinds.append(kind)  # The interrupted run may have installed the certificate without its key.
        elif not _file(host, pair.cert).there and not _file(host, pair.key).there:
            kinds.append(kind)  # If either file exists, it is the operator's, and is replaced only on request.
    return tuple(kinds)


def _has_unusable_certificates(host: HostFacts, survivor: HostFacts) -> bool:
    if host.certificates.problems(host.conf, host.machine.time):
        return True
    # The files of another cluster fit each other, so only the survivor's can show that they are wrong.
    return bool(trust_mismatch(host.certificates, host.name, survivor.certificates, survivor.name))


def kinds_to_renew(moved: HostFacts) -> tuple[str, ...]:
    """Return the kinds whose certificate lacks a moved host's new address, or that an interrupted run began to issue."""
    kinds = []
    for kind in configured_kinds(moved):
        chain = chain_in_file(moved, kind)
        lacks_address = bool(chain and missing_names(moved, kind, chain[0]))
        if lacks_address or kind in begun_kinds(moved):
            kinds.append(kind)
    return tuple(kinds)


def is_renewed(host: HostFacts) -> bool:
    """Return whether a member serves with certificates that the unfinished run has renewed on request.

    An abort keeps those. They work, and the old ones may have expired since.
    """
    details = [key for work in (host.marker.repairs if host.marker else ()) for key, _ in work.details]
    return EXPIRING + host.name in details and host.issuing.placed and host.api.is_healthy and not host.move


def _names_to_keep(host: HostFacts) -> set[str]:
    """Return the names in a moved host's certificates, which clients may use, without its old addresses."""
    if host.move is None:
        return set()
    names: set[str] = set()
    for kind in PAIRS:
        chain = chain_in_file(host, kind)
        if chain:
            names |= names_in(chain[0])
    return names - set(host.move.old)


def _file(host: HostFacts, setting: str) -> CertificateFile:
    file = host.certificates.file(setting)
    if file is None:
        raise ValueError(f"{host.name}: {host.conf.path} does not set {host.conf.spell(setting)}")
    return file


def ca_hosts(reached: Mapping[str, HostFacts], survivor: HostFacts) -> set[str]:
    """Return the hosts that have the key of the CA that the survivor trusts, or a key that cannot be identified."""
    trusted = trust_of(survivor, "peer", reached.values()).authorities()
    hosts = set()
    for name, facts in reached.items():
        if not facts.ca.has_key:
            continue
        # Unless both certificates are known, this may be the only key of the cluster's CA.
        can_compare = bool(trusted and facts.ca.own)
        if not can_compare or facts.ca.own in trusted:
            hosts.add(name)
    return hosts


def find_cluster_signer(reached: Mapping[str, HostFacts], survivor: HostFacts) -> SignerSearch:
    """Return what can sign with a CA that the survivor trusts, or else the faults of each CA found."""
    trust = trust_of(survivor, "peer", reached.values())
    # The CA of the survivor's own certificate is tried first, so that a rebuilt host gets the chain of the others.
    in_use = _direct_issuers(trust.authorities(), [survivor], "peer")
    signer, faults = find_signer(reached.values(), in_use, survivor.name, trust)
    if signer is None:
        signer, faults = find_signer(reached.values(), trust.authorities(), survivor.name, trust)
    # Without a bundle, every key looks like that of a foreign CA, which would blame the wrong file.
    if faults and not trust.bundle:
        setting = survivor.conf.spell(PAIRS["peer"].ca)
        faults = [f"The CA that {survivor.name} trusts is unknown, because its {setting} is unset or unreadable."]
    return SignerSearch(signer, faults)


def find_signers(host: HostFacts, kinds: Collection[str], reached: Mapping[str, HostFacts]) -> SignersSearch:
    """Return a signer for each kind to replace, all on one host, or else the faults of the keys found."""
    trusts = {}
    acceptable = {}
    preferred = {}
    for kind in sorted(kinds):
        trusts[kind] = trust_of(host, kind, reached.values())
        acceptable[kind] = _acceptable_signers(host, kind, trusts[kind], reached)
        # Clients evidently trust a CA whose certificates are in use. That is unknown of the others in the bundle.
        in_use = _direct_issuers(acceptable[kind], reached.values(), kind)
        preferred[kind] = in_use or acceptable[kind]
    search = _find_signing_host(reached.values(), preferred, trusts)
    if search.signers:
        return search
    return _find_signing_host(reached.values(), acceptable, trusts)


def _find_signing_host(
    hosts: Iterable[HostFacts], candidates: Mapping[str, Sequence[x509.Certificate]], trusts: Mapping[str, Trust]
) -> SignersSearch:
    """Return the signers of the first host that can sign every kind, because an order is signed on one host."""
    all_faults = []
    for facts in hosts:
        signers = {}
        for kind, trust in trusts.items():
            search = find_signer([facts], candidates[kind], "every member", trust)
            all_faults += search.faults
            if search.signer:
                signers[kind] = search.signer
        if len(signers) == len(trusts):
            return SignersSearch(signers, [])
    return SignersSearch({}, list(dict.fromkeys(all_faults)))


def _acceptable_signers(
    host: HostFacts, kind: str, trust: Trust, reached: Mapping[str, HostFacts]
) -> list[x509.Certificate]:
    """Return the CAs that may sign a replacement. Every member with data must trust them.

    The CA of the old certificate signs again, because clients may trust no other. Once it has expired, one above it may.
    """
    candidates = trust.authorities()
    issuers = _direct_issuers(candidates, [host], kind)
    if issuers:
        allowed = list(issuers)
        # A renewed CA has several certificates, and has expired only if the last of them has.
        newest = max(issuers, key=end_of)
        if end_of(newest) < host.machine.time:
            allowed += trust.chain_of(newest)
        candidates = [authority for authority in candidates if authority in allowed]
    for member in reached.values():
        if not member.has_data:
            continue  # An empty host with a foreign bundle must not keep the members from being repaired.
        bundle = bundle_of(member, kind)
        if not bundle:
            continue  # An unset or unreadable bundle would rule out every CA.
        candidates = [authority for authority in candidates if _leads_to(trust.chain_of(authority), bundle)]
    return candidates


def _leads_to(chain: Sequence[x509.Certificate], bundle: Sequence[x509.Certificate]) -> bool:
    return any(is_same_authority(link, trusted) for link in chain for trusted in bundle)


def _direct_issuers(
    authorities: Sequence[x509.Certificate], hosts: Iterable[HostFacts], kind: str
) -> list[x509.Certificate]:
    """Return those of some CAs that have signed a certificate of these hosts."""
    leaves = []
    for host in hosts:
        leaves += chain_in_file(host, kind)[:1]
    return [authority for authority in authorities if any(has_issued(authority, leaf) for leaf in leaves)]


def no_signer_problem(facts: HostFacts, kinds: Iterable[str], faults: list[str]) -> Problem:
    reason, remedy = explain_no_signer(faults, facts.ca.kubeadm.directory if facts.ca.kubeadm else ca.FOLDER)
    return Problem("ca-unavailable", facts.name, f"It needs new certificates ({', '.join(kinds)}). {reason}", remedy)


def _ca_bundles(
    host: HostFacts, survivor: HostFacts, signers: Mapping[str, Signer], kinds: Iterable[str], *, reissue: bool
) -> _Bundles:
    """Return the CA bundles to copy from the survivor, by path, and the problems of those that stay in place."""
    bundles = {}
    problems = []
    for kind in kinds:
        if kind not in PAIRS:
            continue  # A client certificate has no bundle of its own.
        file = _file(host, PAIRS[kind].ca)
        if file.there:
            if kind not in signers:
                continue  # There is no CA to look for, which is reported already.
            if set(signers[kind].chain) & set(bundle_of(host, kind)):
                continue  # The host trusts the signer.
            if not reissue:
                # The host may belong to another cluster, so only the operator may change whom it trusts.
                summary = f"{file.path} does not contain the CA that signs the new certificates."
                remedy = f"{_reissue_remedy(host.name)}\nAlternatively, install the right CA bundle yourself."
                problems.append(Problem("ca-bundle-mismatch", host.name, summary, remedy))
                continue
        # The survivor may have no CA for its clients.
        source = survivor.certificates.file(PAIRS[kind].ca) or survivor.certificates.file(PAIRS["peer"].ca)
        if source:  # Without one there is no signer either, which is reported.
            bundles[file.path] = source.pem.decode("ascii", "replace")
    return _Bundles(bundles, list(dict.fromkeys(problems)))  # Both kinds usually share one bundle.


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
) -> SignerSearch:
    """Return the first signer for one of the CAs that the host `truster` accepts, or else the faults of each key found."""
    faults = []
    for facts in hosts:
        for signer_or_fault in _signers_or_faults(facts, candidates, truster):
            if isinstance(signer_or_fault, str):
                faults.append(f"{facts.name}: {signer_or_fault}")
                continue
            signer = signer_or_fault
            chain = trust.chain_of(signer.certificate)
            # A valid CA below an expired root can sign, but nobody would accept the result.
            invalid = [authority for authority in chain if not is_valid(authority, facts.machine.time)]
            if not invalid:
                return SignerSearch(replace(signer, chain=tuple(chain)), [])
            subject = invalid[0].subject.rfc4514_string()
            faults.append(f"{facts.name}: The CA above it, {subject!r}, {_describe_dates(invalid[0])}")
    return SignerSearch(None, faults)


def _describe_dates(authority: x509.Certificate) -> str:
    return f"is valid from {authority.not_valid_before_utc:%Y-%m-%d} to {authority.not_valid_after_utc:%Y-%m-%d}."


def _signers_or_faults(facts: HostFacts, trusted: Sequence[x509.Certificate], truster: str) -> Iterator[Signer | str]:
    """Yield, for each CA key on a host, a signer or the reasons why it cannot sign."""
    if "ca" in facts.unknown:
        yield f"Requorum could not read whether this host has the CA's key ({facts.unknown['ca']})."
    # If only one of these files is missing, it is a damaged CA of the installer. Without both, it is a plain key.
    is_plain_key = ca.CONFIG in facts.ca.missing and ca.DATABASE in facts.ca.missing
    has_installers_ca = facts.ca.has_key and not is_plain_key
    if has_installers_ca:
        faults = facts.ca.faults(facts.machine.time)
        certificate = facts.ca.own
        if faults:
            yield from faults
        elif certificate is not None and certificate in trusted:
            yield Signer(facts.name, certificate)
        else:
            yield f"This CA is not the one that {truster} trusts."
    for key in facts.ca.keys:
        if has_installers_ca and key.path == ca.KEY:
            continue  # A CA that has a database must record what it signs, so its key is never used directly.
        yield _plain_signer(facts, key, trusted, truster)


def _plain_signer(facts: HostFacts, key: CaKey, trusted: Sequence[x509.Certificate], truster: str) -> Signer | str:
    """Return the signer for a key that has no database, or the reason why it cannot sign."""
    if not facts.ca.has_openssl:
        return "The openssl command is not installed."
    if not key.public:
        return f"{key.path} has a passphrase or is damaged."
    own = [authority for authority in trusted if has_public_key(authority, key.public)]
    if not own:
        return f"The CA that {truster} trusts is not the certificate of {key.path}."
    # A self-signed certificate in the bundle looks like a CA, but its key is one that a renewal replaces.
    for pair in PAIRS.values():
        member_key = facts.certificates.file(pair.key)
        if member_key and member_key.path == key.path:
            return f"{key.path} is the key of a member's self-signed certificate."
    # A CA that was renewed with the same key may be in the bundle next to its expired certificate.
    valid = [authority for authority in own if is_valid(authority, facts.machine.time)]
    if not valid:
        return f"The CA {_describe_dates(own[0])}"
    return Signer(facts.name, max(valid, key=end_of), key.path)


def explain_no_signer(faults: Sequence[str], directory: str = ca.FOLDER) -> Explanation:
    if faults:
        return Explanation("\n".join(["The CA cannot sign.", *faults]), "Repair the CA.")
    return Explanation(
        f"No reachable host has the CA's key, {directory}/ca.key.",
        f"Bring the CA's host back, or restore {directory} from a backup to a reachable host, with its owners and modes.",
    )
