"""Decide what a new certificate contains.

Invariant: it keeps the subject, names, usages, key type and chain of the one that it replaces, if the cluster's CA has
signed that one. The common name may be a user of etcd, and clients may use any of the names or trust only the root.
"""

import re
from collections.abc import Collection, Iterable, Sequence
from dataclasses import dataclass, replace
from urllib.parse import urlsplit

from cryptography import x509
from cryptography.hazmat.primitives.asymmetric import ec, rsa
from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID

from requorum.common.parsing.urls import THIS_MACHINE
from requorum.etcd.tls.certificates import PAIRS, has_issued, is_address, names_in
from requorum.etcd.tls.chains import Trust, as_pem, is_root, is_same_authority
from requorum.etcd.tls.constraints import find_forbidding_ca
from requorum.hosts.diagnosis.preflight.certificate_files import chain_in_file, kinds_sharing_files, missing_names
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.facts.pki.kubeadm_pki import CLIENTS

DEFAULT_KEY = "rsa:2048"

ATTRIBUTES = {
    NameOID.COMMON_NAME: "CN",
    NameOID.COUNTRY_NAME: "C",
    NameOID.DOMAIN_COMPONENT: "DC",
    NameOID.EMAIL_ADDRESS: "emailAddress",
    NameOID.GIVEN_NAME: "GN",
    NameOID.LOCALITY_NAME: "L",
    NameOID.ORGANIZATION_NAME: "O",
    NameOID.ORGANIZATIONAL_UNIT_NAME: "OU",
    NameOID.POSTAL_CODE: "postalCode",
    NameOID.SERIAL_NUMBER: "serialNumber",
    NameOID.STATE_OR_PROVINCE_NAME: "ST",
    NameOID.STREET_ADDRESS: "street",
    NameOID.SURNAME: "SN",
    NameOID.TITLE: "title",
    NameOID.USER_ID: "UID",
}
"""The parts of a subject that can be kept, with openssl's names for them."""
OTHER_NAMES: dict[type, str] = {x509.UniformResourceIdentifier: "URI", x509.RFC822Name: "email"}
"""The SAN entries that can be kept besides host names and addresses, with openssl's prefixes."""

_CURVES = {"secp256r1": "prime256v1", "secp384r1": "secp384r1", "secp521r1": "secp521r1"}
_FQDN = re.compile(r"[A-Za-z0-9-]+(\.[A-Za-z0-9-]+)+")


@dataclass(frozen=True)
class Content:
    """One new certificate, in openssl's terms."""

    subject: tuple[tuple[str, str], ...]
    """Pairs such as `("CN", "etcd-1")`, in order."""
    names: tuple[str, ...]
    """The SAN entries."""
    usages: tuple[str, ...] = ()
    """The OIDs of the extended key usages; empty for the CA's default."""
    key: str = DEFAULT_KEY
    """`rsa:BITS` or `ec:CURVE`."""
    chain: str = ""
    """The CAs that follow the certificate in its file, in PEM."""
    root: str = ""
    """The highest known CA above it, in PEM. A client may trust no other."""

    @property
    def common_name(self) -> str:
        return dict(self.subject).get("CN", "")


def plan_content(
    host: HostFacts, kind: str, trust: Trust, wanted_names: Collection[str], hosts: Iterable[HostFacts]
) -> Content:
    """Return the content of a host's new certificate, without its chain.

    Args:
        trust: What the cluster trusts. Nothing is kept of a certificate from another CA.
        wanted_names: The names that it must cover, besides the host's own.
        hosts: All reached hosts. A certificate that was made for one of the others loses that host's names.
    """
    old = find_kept_certificates(host, kind, trust)
    wrong_names = _find_wrong_names(host, old, hosts)
    kept_names: set[str] = set()
    other_names: list[str] = []
    for leaf in old.values():
        kept_names |= names_in(leaf) - wrong_names
        for name in alternative_names(leaf):
            if type(name) in OTHER_NAMES:
                other_names.append(f"{OTHER_NAMES[type(name)]}:{name.value}")
    # Nobody connects to a client, so its certificate does not get the host's names.
    names = san_entries(host, {*wanted_names, *kept_names}) if kind in PAIRS else _as_entries(sorted(kept_names))

    common_name = _default_common_name(host, kind)
    if not old:
        return Content((("CN", common_name),), names)
    # There are two only if they share a file. The guards refuse them if their subjects differ.
    first = next(iter(old.values()))
    return Content(
        subject=_keep_subject(first, common_name, wrong_names),
        names=tuple(dict.fromkeys((*names, *other_names))),
        usages=_keep_usages(old),
        key=key_type_of(first) or DEFAULT_KEY,
    )


def add_chain(content: Content, old_file: Sequence[x509.Certificate], signers: Sequence[x509.Certificate]) -> Content:
    """Return the content with the CAs of its file. `signers` is the CA that signs, followed by those above it.

    If that CA signed the old certificate too, the file keeps its other certificates in their order, and a renewed CA
    takes the place of its older certificate. Intermediate CAs that the file lacks are added.
    """
    chain = []
    if old_file and has_issued(signers[0], old_file[0]):
        for authority in old_file[1:]:
            current_versions = [signer for signer in signers if is_same_authority(signer, authority)]
            chain.append(current_versions[0] if current_versions else authority)
    # Without the intermediate CAs, a client that trusts only the root would be locked out.
    chain += [authority for authority in signers if not is_root(authority) and authority not in chain]
    return replace(content, chain=as_pem(chain), root=as_pem(signers[-1:]))


def drop_forbidden_names(content: Content, host: HostFacts, kind: str, signers: Sequence[x509.Certificate]) -> Content:
    """Return the content without the names that a CA in `signers` forbids. No client could have used those.

    A name in etcd's advertised URLs stays, because the certificate is useless without it. `check_order` refuses it.
    """
    advertised: set[str | None] = set()
    for sharing in kinds_sharing_files(host, kind) & PAIRS.keys():
        advertised.update(urlsplit(url).hostname for url in PAIRS[sharing].urls_in(host.conf))
    entries = []
    for entry in content.names:
        name = name_in_entry(entry)
        if not name or name in advertised or not find_forbidding_ca(name, signers):
            entries.append(entry)
    return replace(content, names=tuple(entries))


def find_verified_names(content: Content) -> list[str]:
    """Return the names that a verifier compares with the name constraints of the CAs."""
    names = list(filter(None, map(name_in_entry, content.names)))
    # If no host name is among them, openssl takes the common name for one.
    if all(map(is_address, names)) and _FQDN.fullmatch(content.common_name) and not is_address(content.common_name):
        names.append(content.common_name)
    return names


def name_in_entry(entry: str) -> str:
    """Return the host name or the address in a SAN entry; empty for any other kind of entry."""
    prefix, _, name = entry.partition(":")
    return name if prefix in ("DNS", "IP") else ""


def find_kept_certificates(host: HostFacts, kind: str, trust: Trust) -> dict[str, x509.Certificate]:
    """Return the old certificates from which a new one inherits, by kind. The peer certificate comes first."""
    leaves = {}
    for sharing in sorted(kinds_sharing_files(host, kind)):
        chain = chain_in_file(host, sharing)
        if not chain:
            continue
        # Otherwise the cluster's CA would vouch for a user name and host names that a foreign CA has chosen.
        if Trust(trust.bundle, [*chain[1:], *trust.known]).accepts(chain[0]):
            leaves[sharing] = chain[0]
    return leaves


def alternative_names(leaf: x509.Certificate) -> list[x509.GeneralName]:
    try:
        return list(leaf.extensions.get_extension_for_class(x509.SubjectAlternativeName).value)
    except x509.ExtensionNotFound:
        return []


def key_type_of(leaf: x509.Certificate) -> str:
    """Return the `Content.key` that equals a certificate's key; empty if openssl 1.0.2 cannot create such a key."""
    key = leaf.public_key()
    if isinstance(key, rsa.RSAPublicKey):
        return f"rsa:{max(key.key_size, 2048)}"
    if isinstance(key, ec.EllipticCurvePublicKey) and key.curve.name in _CURVES:
        return f"ec:{_CURVES[key.curve.name]}"
    return ""


def _find_wrong_names(host: HostFacts, old: dict[str, x509.Certificate], hosts: Iterable[HostFacts]) -> set[str]:
    """Return a moved host's old addresses and, if a certificate was made for another host, the other hosts' names."""
    wrong = set(host.move.old if host.move else ())
    own = _own_names(host)
    for kind, leaf in old.items():
        if not missing_names(host, kind, leaf):
            continue  # It fits this host. One certificate may be meant for all members, and then keeps their names.
        if not names_in(leaf).isdisjoint(own | wrong):
            continue  # It has a present or former name of this host, so it is only incomplete.
        for other in hosts:
            wrong |= _own_names(other) - own
    return wrong


def _keep_subject(leaf: x509.Certificate, common_name: str, wrong_names: set[str]) -> tuple[tuple[str, str], ...]:
    """Return a certificate's subject. `common_name` takes the place of a wrong one.

    None is added. With authentication, etcd's JSON gateway rejects a client whose certificate has a common name.
    """
    subject = []
    for attribute in leaf.subject:
        name = ATTRIBUTES.get(attribute.oid, attribute.oid.dotted_string)
        value = str(attribute.value)
        if name == "CN" and value.lower() in wrong_names:
            value = common_name
        subject.append((name, value))
    return tuple(subject) or (("O", common_name),)  # openssl cannot make a request without a subject.


def _keep_usages(old: dict[str, x509.Certificate]) -> tuple[str, ...]:
    """Return the usages of the old certificates, and those that etcd requires of their kinds."""
    usages: list[x509.ObjectIdentifier] = []
    for kind, leaf in old.items():
        try:
            usages += leaf.extensions.get_extension_for_class(x509.ExtendedKeyUsage).value
        except x509.ExtensionNotFound:  # That allows every usage.
            usages += PAIRS["peer"].usages
        usages += PAIRS[kind].usages if kind in PAIRS else [ExtendedKeyUsageOID.CLIENT_AUTH]
    return tuple(dict.fromkeys(usage.dotted_string for usage in usages))


def _own_names(host: HostFacts) -> set[str]:
    """Return the names that tell this host from the others. Every host has the loopback names."""
    names = (*_advertised_names(host), host.name, host.machine.hostname, host.conf.name)
    return {name.lower() for name in names} - set(THIS_MACHINE)


def _advertised_names(host: HostFacts) -> list[str]:
    return [urlsplit(url).hostname or "" for url in (*host.conf.peer_urls, *host.conf.client_urls)]


def _default_common_name(host: HostFacts, kind: str) -> str:
    if kind in CLIENTS:
        return CLIENTS[kind]
    allowed = host.conf.get("peer-cert-allowed-cn").partition(",")[0]
    if allowed and "peer" in kinds_sharing_files(host, kind):
        return allowed  # The peers would reject any other name.
    return common_name_of(host)


def common_name_of(host: HostFacts) -> str:
    """Return the host's name as `hostname -f` would. The inventory or the member's name may supply the domain."""
    if host.ca.kubeadm:
        return host.conf.name  # kubeadm uses the node's name, which is also the member's.
    hostname = host.machine.hostname
    # The kernel's host name may lack the domain.
    for full_name in (host.name, _member_fqdn(host)):
        if full_name.startswith(f"{hostname}."):
            return full_name
    return hostname


def _member_fqdn(host: HostFacts) -> str:
    """Return the member's name if it is a fully qualified host name, which clients may connect to; otherwise empty."""
    return host.conf.name if _FQDN.fullmatch(host.conf.name) else ""


def san_entries(host: HostFacts, client_names: Collection[str]) -> tuple[str, ...]:
    """Return every address and then every name of a host, such as `IP:192.0.2.1` and `DNS:etcd-1.example.com`."""
    names = _advertised_names(host)
    if host.ca.kubeadm:
        names += [host.conf.name, *THIS_MACHINE]  # The API server connects through the loopback address.
    else:
        names += [host.name, host.machine.hostname, _member_fqdn(host)]
    return _as_entries([*names, *sorted(client_names)])


def _as_entries(names: Iterable[str]) -> tuple[str, ...]:
    unique = dict.fromkeys(filter(None, names))
    addresses = [f"IP:{name}" for name in unique if is_address(name)]
    return (*addresses, *(f"DNS:{name}" for name in unique if not is_address(name)))
