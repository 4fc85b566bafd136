"""The certificates that a member starts with: read on the host, judged here. No private key leaves its host."""

from __future__ import annotations

import base64
from collections.abc import Collection, Iterable, Sequence
from dataclasses import dataclass
from datetime import datetime
from ipaddress import ip_address
from urllib.parse import urlsplit

from cryptography import x509
from cryptography.exceptions import InvalidSignature
from cryptography.x509.oid import ExtendedKeyUsageOID

from requorum.etcd.config.env_file import PATH
from requorum.etcd.config.model import EtcdConfig
from requorum.facts.ca import public_pem
from requorum.facts.process import TRUE
from requorum.facts.runtime import FIND
from requorum.facts.shell import CONF

_VARIABLES = (
    "ETCD_TRUSTED_CA_FILE", "ETCD_CERT_FILE", "ETCD_KEY_FILE",
    "ETCD_PEER_TRUSTED_CA_FILE", "ETCD_PEER_CERT_FILE", "ETCD_PEER_KEY_FILE",
)  # fmt: skip

NEW_NAMES = (
    r"sed -i --follow-symlinks -E 's/^ETCD_(PEER_)?CA_FILE=(.*)/ETCD_\1TRUSTED_CA_FILE=\2\nETCD_\1CLIENT_CERT_AUTH=true/' "
    f"{PATH}"
)
"""What gives the variables of CAs their present names. An old one had etcd demand certificates, too: that is to stay so."""


@dataclass(frozen=True, slots=True)
class Pair:
    """One certificate with its key: the variables of etcd.conf that name them and the CA that is trusted there.

    `urls` says which urls it is for; `usages` what etcd needs of it: a member is its peers' server and their client.
    """

    cert: str
    key: str
    ca: str
    urls: str
    usages: tuple[x509.ObjectIdentifier, ...]

    @property
    def old_ca(self) -> str:
        """The variable that named the CA before (OpenShift up to 3.5); etcd takes it until 3.3."""
        return self.ca.replace("TRUSTED_", "")

    def urls_in(self, conf: EtcdConfig) -> tuple[str, ...]:
        """The urls that it has to name: those at which TLS is spoken."""
        urls = conf.client_urls if self.urls == "client" else conf.peer_urls
        return tuple(url for url in urls if url.startswith("https:"))

    def wanted_in(self, conf: EtcdConfig) -> tuple[str, ...]:
        """The variables that etcd.conf has to set for it; a CA for clients only where they have to show a certificate."""
        open_to_all = self.urls == "client" and conf.get("ETCD_CLIENT_CERT_AUTH") not in TRUE
        return (self.cert, self.key) if open_to_all else (self.cert, self.key, self.ca)


PAIRS: dict[str, Pair] = {
    "server": Pair(
        "ETCD_CERT_FILE", "ETCD_KEY_FILE", "ETCD_TRUSTED_CA_FILE", "client", (ExtendedKeyUsageOID.SERVER_AUTH,)
    ),
    "peer": Pair(
        "ETCD_PEER_CERT_FILE", "ETCD_PEER_KEY_FILE", "ETCD_PEER_TRUSTED_CA_FILE", "peer",
        (ExtendedKeyUsageOID.SERVER_AUTH, ExtendedKeyUsageOID.CLIENT_AUTH),
    ),
}  # fmt: skip
"""By what the installer calls them."""

COMMAND = (
    "#: the certificates\n"
    + CONF
    + FIND
    + f"find_runtime\nvariables='{' '.join(_VARIABLES)}'\n"
    + r"""
user=$(systemctl show "$unit" -p User | cut -d= -f2)
paths=()
for variable in $variables; do conf_value $variable; paths+=("$value"); done
ask=(bash -c 'for path; do [ -r "$path" ] && echo "$path"; done' readable)
[ -z "$user" ] || ask=(runuser -u "$user" -- "${ask[@]}")  # one session of the user for all of them
readable=$("${ask[@]}" "${paths[@]}" 2>/dev/null)
for variable in $variables; do
  path=${paths[0]}; paths=("${paths[@]:1}")
  [ -n "$path" ] || continue
  case $variable in
    *KEY_FILE) public=$(openssl pkey -in "$path" -pubout 2>/dev/null | base64 -w0) ;;
    *) public=$(base64 -w0 < "$path" 2>/dev/null) ;;
  esac
  reads=no; [[ $'\n'$readable$'\n' != *$'\n'"$path"$'\n'* ]] || reads=yes
  [ -e "$path" ] || [ -L "$path" ] || reads=missing
  [[ $reads$variable != yes*KEY_FILE || $(stat -L -c %a "$path") == *0 ]] || reads=open
  printf '%s %s %s %s\n' "$variable" "$reads" "$path" "$public"
done
"""
)


@dataclass(frozen=True, slots=True)
class CertificateFile:
    """One file that etcd.conf names: may etcd's user read it, and its public part in PEM (empty for an unread key).

    `there`: it, or a link of its name, lies there. `exposed`: a private key that others than owner and group may use.
    """

    variable: str
    path: str
    readable: bool
    pem: bytes
    there: bool = True
    exposed: bool = False


@dataclass(frozen=True, slots=True)
class Certificates:
    """The certificate files of one member."""

    files: tuple[CertificateFile, ...]

    def file(self, variable: str) -> CertificateFile | None:
        """The file that a variable names; None where etcd.conf does not set it."""
        return next((f for f in self.files if f.variable == variable), None)

    def held(self, variable: str) -> list[x509.Certificate]:
        """The certificates in the file that a variable names; none where it cannot be read."""
        file = self.file(variable)
        try:
            return x509.load_pem_x509_certificates(file.pem) if file and file.readable else []
        except ValueError:
            return []

    def problems(self, conf: EtcdConfig, now: datetime, *, but: Collection[str] = ()) -> tuple[str, ...]:
        """What would keep this member from being trusted by peers and clients at `now`; empty where nothing does.

        `but`: of these pairs (`server`, `peer`), and of a CA of theirs that is not there, nothing is said.
        """
        ours = {v for kind in but for v in (PAIRS[kind].cert, PAIRS[kind].key)}
        ours |= {PAIRS[k].ca for k in but if (ca := self.file(PAIRS[k].ca)) is None or not ca.there}
        found: list[str] = [
            f"{f.path} ({f.variable}) is not there or not readable for etcd"
            for f in self.files
            if not f.readable and f.variable not in ours
        ]
        for kind, pair in PAIRS.items():
            urls = pair.urls_in(conf)
            if not urls:
                continue
            missing = [v for v in pair.wanted_in(conf) if self.file(v) is None]
            if missing:
                found.append(f"etcd.conf does not set {', '.join(missing)}, and its {pair.urls} URL is https")
                if pair.ca in missing and pair.old_ca in conf.environment:
                    found[-1] += f"; it has {pair.old_ca}, the old name: {NEW_NAMES}"
            elif kind not in but:
                found += self._pair_problems(pair, urls, now)
        return tuple(found if found or but else self._refused(conf))

    def _refused(self, conf: EtcdConfig) -> list[str]:
        """Why the member would not take the certificate that it is asked with on its own host (`requorum.facts.shell`)."""
        server = PAIRS["server"]
        shown, ca = self.file(PAIRS["peer"].cert) or self.file(server.cert), self.file(server.ca)
        leaf = self.held(shown.variable) if shown else []
        if shown is None or ca is None or not leaf or not server.urls_in(conf):
            return []
        how = f"{shown.path} ({shown.variable}), with which this host asks its own member,"
        if not trusted_by(leaf, self.held(ca.variable)):
            return [f"{how} is not signed by a CA in {ca.path} ({ca.variable}): add its CA to that file"]
        if _lacking(leaf[0], (ExtendedKeyUsageOID.CLIENT_AUTH,)):
            return [
                f"{how} may not be used for clientAuth (its extendedKeyUsage): have it issued anew, with both usages"
            ]
        return []

    def _pair_problems(self, pair: Pair, urls: tuple[str, ...], now: datetime) -> list[str]:
        cert, key, ca = self.file(pair.cert), self.file(pair.key), self.file(pair.ca)
        if cert is None or key is None or not cert.readable or (ca is not None and not ca.readable):
            return []
        return _pair_problems(cert, key, ca, pair, urls, now)

    @property
    def exposed(self) -> tuple[str, ...]:
        """The private keys that everybody on the host may use, each with its cure."""
        return tuple(
            f"{f.path} ({f.variable}) is a private key that everybody on the host may read: chmod o= {f.path}"
            for f in self.files
            if f.exposed
        )

    def unnamed(self, names: Iterable[str]) -> tuple[str, ...]:
        """The names, of those by which clients call this member, that its certificate does not have."""
        leaf = self.held(PAIRS["server"].cert)
        return tuple(sorted(name for name in set(names) if not matches_name(name, names_in(leaf[0])))) if leaf else ()

    def ending(self, now: datetime, before: datetime) -> tuple[str, ...]:
        """The certificates, CAs among them, that end until `before`. Raises ValueError for no PEM.

        Of what has ended already `problems` tells, where it matters: a bundle keeps a CA that was replaced.
        """
        found: list[str] = []
        for file in self.files:
            if file.variable.endswith("KEY_FILE") or not file.readable:
                continue
            for one in x509.load_pem_x509_certificates(file.pem):
                if now < one.not_valid_after_utc <= before:
                    found.append(f"{file.path} ({file.variable}) ends on {one.not_valid_after_utc:%Y-%m-%d %H:%M} UTC")
        return tuple(dict.fromkeys(found))


RENEWAL = "docs/certificates.md, *When they have ended*"
"""Where an operator finds how to renew what has ended."""
_RENEW = f"; {RENEWAL}, has the commands that renew it"


def trust_mismatch(one: Certificates, one_name: str, other: Certificates, other_name: str) -> list[str]:
    """Why two members would not take each other for peers, by their CAs; what is not readable is told elsewhere."""
    found = []
    for mine, my_name, theirs, their_name in ((one, one_name, other, other_name), (other, other_name, one, one_name)):
        leaf, bundle = mine.held(PAIRS["peer"].cert), theirs.held(PAIRS["peer"].ca)
        if leaf and bundle and not trusted_by(leaf, bundle):
            found.append(f"the peer certificate of {my_name} is not signed by the CA that {their_name} trusts")
    return found


def _pair_problems(
    cert: CertificateFile,
    key: CertificateFile,
    ca: CertificateFile | None,
    pair: Pair,
    urls: tuple[str, ...],
    now: datetime,
) -> list[str]:
    try:
        shown = x509.load_pem_x509_certificates(cert.pem)
        bundle = x509.load_pem_x509_certificates(ca.pem) if ca else []
    except ValueError as error:
        return [f"{cert.path}{f' or {ca.path}' if ca else ''} is no certificate in PEM: {error}"]
    found, leaf = [], shown[0]
    if not _is_valid(leaf, now):
        found.append(
            f"{cert.path} is valid from {leaf.not_valid_before_utc:%Y-%m-%d} to {leaf.not_valid_after_utc:%Y-%m-%d}, "
            f"and the time is {now:%Y-%m-%d %H:%M} UTC{_RENEW * (now > leaf.not_valid_after_utc)}"
        )
    found += _issuer_problems(shown, bundle, cert.path, ca.path, now) if ca else []
    if key.pem and key.pem.split() != public_pem(leaf).split():
        found.append(f"{key.path} is not the key of {cert.path}")
    if lacking := _lacking(leaf, pair.usages):
        found.append(f"{cert.path} may not be used for {', '.join(lacking)} (its extendedKeyUsage)")
    names = names_in(leaf)
    found += [
        f"{cert.path} does not name {urlsplit(url).hostname} (it names {', '.join(sorted(names)) or 'nothing'})"
        for url in urls
        if not matches_name(urlsplit(url).hostname or "", names)
    ]
    return found


def _issuer_problems(
    shown: Sequence[x509.Certificate], bundle: Sequence[x509.Certificate], path: str, ca_path: str, now: datetime
) -> list[str]:
    """One way that is valid is enough: a CA that was renewed with its key stands in a bundle beside the expired one."""
    issuers = trusted_by(shown, bundle)
    if not issuers:
        return [f"{path} is not signed by the CA in {ca_path}"]
    valid = [ca for ca in issuers if _is_valid(ca, now)]
    if valid and trusted_by([shown[0], *(one for one in shown[1:] if _is_valid(one, now))], valid):
        return []
    where, cas = (path, shown[1:]) if valid else (ca_path, issuers)
    late = next(ca for ca in cas if not _is_valid(ca, now))
    ends, begins = f"{late.not_valid_after_utc:%Y-%m-%d}", f"{late.not_valid_before_utc:%Y-%m-%d}"
    early = now < late.not_valid_before_utc
    return [f"the CA in {where} {f'is not valid before {begins}' if early else f'expired on {ends}{_RENEW}'}"]


def _is_valid(one: x509.Certificate, now: datetime) -> bool:
    return one.not_valid_before_utc <= now <= one.not_valid_after_utc


def trusted_by(shown: Sequence[x509.Certificate], bundle: Iterable[x509.Certificate]) -> list[x509.Certificate]:
    """The CAs of a bundle by which the first of these certificates is trusted.

    Etcd shows all that its file holds: the CA may have signed another one there, which has signed the first.
    """
    links = list(shown[:1])
    for link in links:  # and those that are found on the way
        links += [one for one in shown[1:] if one not in links and issued(one, link)]
    return [ca for ca in bundle if any(issued(ca, link) for link in links)]


def issued(ca: x509.Certificate, leaf: x509.Certificate) -> bool:
    """The CA has signed this certificate."""
    try:
        leaf.verify_directly_issued_by(ca)
    except (ValueError, TypeError, InvalidSignature):
        return False
    return True


def _lacking(leaf: x509.Certificate, wanted: Iterable[x509.ObjectIdentifier]) -> list[str]:
    """The usages that a certificate does not have; one that says nothing about it has all of them."""
    try:
        said = set(leaf.extensions.get_extension_for_class(x509.ExtendedKeyUsage).value)
    except x509.ExtensionNotFound:
        return []
    if ExtendedKeyUsageOID.ANY_EXTENDED_KEY_USAGE in said:
        return []
    return [_USAGES[one] for one in wanted if one not in said]


_USAGES = {ExtendedKeyUsageOID.SERVER_AUTH: "serverAuth", ExtendedKeyUsageOID.CLIENT_AUTH: "clientAuth"}


def names_in(leaf: x509.Certificate) -> set[str]:
    """The names, in small letters, and addresses in the SAN of a certificate; none where it has no SAN."""
    try:
        san = leaf.extensions.get_extension_for_class(x509.SubjectAlternativeName).value
    except x509.ExtensionNotFound:
        return set()
    addresses = {str(a) for a in san.get_values_for_type(x509.IPAddress)}
    return addresses | {name.lower() for name in san.get_values_for_type(x509.DNSName)}


def matches_name(host: str, names: Collection[str]) -> bool:
    """A certificate with these names (`names_in`) has this one, or this address; a `*` stands for one label."""
    if is_address(host):
        return str(ip_address(host)) in names
    return not {host.lower(), f"*.{host.lower().partition('.')[2]}"}.isdisjoint(names)


def is_address(host: str) -> bool:
    """It is an IP address, and no name."""
    try:
        ip_address(host)
    except ValueError:
        return False
    return True


def parse(output: str) -> Certificates:
    """The certificate files from the output of COMMAND. Raises ValueError for a line of another shape."""
    files = []
    for line in output.splitlines():
        words = line.split(" ")
        if len(words) != 4 or words[0] not in _VARIABLES or words[1] not in ("yes", "no", "missing", "open"):
            raise ValueError(
                f"expected variable, readable, path and content of a certificate file, found {line[:200]!r}"
            )
        try:
            pem = base64.b64decode(words[3], validate=True)
        except ValueError as error:
            raise ValueError(f"expected a certificate file in base64, found {line[:200]!r} ({error})") from None
        how = words[1]
        files.append(CertificateFile(words[0], words[2], how in ("yes", "open"), pem, how != "missing", how == "open"))
    return Certificates(tuple(files))
