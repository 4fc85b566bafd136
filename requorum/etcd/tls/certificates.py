"""Check a member's TLS certificates. This needs no private key."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Sequence
from dataclasses import dataclass, replace
from datetime import datetime
from functools import lru_cache
from ipaddress import ip_address
from urllib.parse import urlsplit

from cryptography import x509
from cryptography.exceptions import InvalidSignature
from cryptography.x509.oid import ExtendedKeyUsageOID

from requorum.common import bundle, invocation
from requorum.common.problems import Problem
from requorum.etcd.config.env_file import PATH
from requorum.etcd.config.model import EtcdConfig
from requorum.etcd.config.values import is_true
from requorum.etcd.tls.pem import certificates_of, is_valid, public_pem

RENAME_CA_SETTINGS = (
    r"sed -i --follow-symlinks -E 's/^ETCD_(PEER_)?CA_FILE=(.*)/ETCD_\1TRUSTED_CA_FILE=\2\nETCD_\1CLIENT_CERT_AUTH=true/' "
    f"{PATH}"
)
"""The command that replaces the deprecated CA settings. They also required client certificates, so it keeps that on."""

RENEWAL = f"{bundle.shown('docs/guides/certificates.md')}, *Renewing expired certificates*"
"""The page and heading that describe how to renew certificates."""
NOT_YET_VALID = "certificate-not-yet-valid"
_RENEW = f"Renew it. The commands are in {RENEWAL}."
_RENEW_OUTGOING = "Requorum does not issue this certificate. Replace it with the tool that issued it."
_NAME_CLIENT_CERTIFICATE = "Name a client certificate in the inventory, as `cert` and `key` under etcd.auth."
_USAGES = {ExtendedKeyUsageOID.SERVER_AUTH: "serverAuth", ExtendedKeyUsageOID.CLIENT_AUTH: "clientAuth"}

CERTIFICATE_DAYS = 30
NO_CERTIFICATES = "etcd's settings have no certificate files"
"""The reason to skip a check of certificates. Unlike other reasons, it leaves nothing unchecked."""


@dataclass(frozen=True, slots=True)
class Pair:
    """The settings for one certificate and its key, and what etcd requires of them."""

    cert: str
    key: str
    ca: str
    """The setting for the CA bundle that is trusted on the same port."""
    urls: str
    """The URLs at which the certificate is presented: `client` or `peer`."""
    usages: tuple[x509.ObjectIdentifier, ...]
    """The required extended key usages. A member is both a server and a client to its peers."""

    @property
    def deprecated_ca(self) -> str:
        """The former name of the `ca` setting. etcd accepts it up to 3.3, and OpenShift wrote it up to 3.5."""
        return self.ca.replace("trusted-", "")

    def is_automatic(self, conf: EtcdConfig) -> bool:
        """Return whether etcd generates this certificate itself, in its data directory, and nobody verifies it."""
        return not conf.get(self.cert) and is_true(conf.get(self.cert.replace("cert-file", "auto-tls")))

    def urls_in(self, conf: EtcdConfig) -> tuple[str, ...]:
        """Return the HTTPS URLs whose hosts the certificate must cover."""
        urls = conf.client_urls if self.urls == "client" else conf.peer_urls
        return tuple(url for url in urls if url.startswith("https:"))

    def required_settings(self, conf: EtcdConfig) -> tuple[str, ...]:
        """Return the settings that must be set. A CA for clients is needed only if they must present a certificate."""
        open_to_all = self.urls == "client" and not is_true(conf.get("client-cert-auth"))
        return (self.cert, self.key) if open_to_all else (self.cert, self.key, self.ca)


PAIRS: dict[str, Pair] = {
    "server": Pair("cert-file", "key-file", "trusted-ca-file", "client", (ExtendedKeyUsageOID.SERVER_AUTH,)),
    "peer": Pair(
        "peer-cert-file", "peer-key-file", "peer-trusted-ca-file", "peer",
        (ExtendedKeyUsageOID.SERVER_AUTH, ExtendedKeyUsageOID.CLIENT_AUTH),
    ),
}  # fmt: skip

OUTGOING: dict[str, Pair] = {
    "server": Pair("client-cert-file", "client-key-file", "trusted-ca-file", "client", (ExtendedKeyUsageOID.CLIENT_AUTH,)),
    "peer": Pair(
        "peer-client-cert-file", "peer-client-key-file", "peer-trusted-ca-file", "peer",
        (ExtendedKeyUsageOID.CLIENT_AUTH,),
    ),
}  # fmt: skip
"""The optional certificates with which etcd itself connects to each port. Requorum checks them, and issues none."""


@dataclass(frozen=True, slots=True)
class CertificateFile:
    setting: str
    path: str
    readable: bool
    """The user that runs etcd can read the file."""
    pem: bytes
    """The content without private keys, or for a key its public part. Empty if it could not be read."""
    there: bool = True
    """The file exists, or a symbolic link of that name does."""
    exposed: bool = False
    """It is a private key with permissions for users other than its owner and group."""
    access: str = ""
    """If etcd's user cannot read the file: the owner and mode of `closed_directory`, or else of the file."""
    closed_directory: str = ""
    """A directory above the file that etcd's user cannot enter."""
    target: str = ""
    """The file that `path` leads to, if a symbolic link is on the way."""


@dataclass(frozen=True, slots=True)
class Certificates:
    """The certificate files of one member. The `host` arguments only label the problems that are returned."""

    files: tuple[CertificateFile, ...]
    has_client_certificate: bool = False
    """Requorum queries the member with the certificate in `etcd.auth` instead of one of these."""
    renewed: tuple[str, ...] = ()
    """The kinds that a repair is going to replace. They count as correct. The survey itself never sets this."""
    rejected: tuple[str, ...] = ()
    """The kinds whose files have changed since etcd started, and with which a TLS connection to it fails."""

    def file(self, setting: str) -> CertificateFile | None:
        return next((f for f in self.files if f.setting == setting), None)

    def resolve(self, path: str) -> str:
        """Return the file that a configured path leads to."""
        return next((file.target for file in self.files if file.path == path and file.target), path)

    def certificates_in(self, setting: str) -> list[x509.Certificate]:
        """Return the certificates in the file of a setting; none if it cannot be read."""
        file = self.file(setting)
        return certificates_of(file.pem) if file and file.readable else []

    def problems(self, conf: EtcdConfig, now: datetime, *, but: Collection[str] = (), host: str = "") -> list[Problem]:
        """Return what would keep peers and clients from trusting this member at the time `now`.

        `but` lists the kinds (`server`, `peer`) that Requorum is about to issue. Their certificates and keys are not
        checked, and their CA files may be missing.
        """
        but = {*but, *self.renewed}
        skipped = {setting for kind in but for setting in (PAIRS[kind].cert, PAIRS[kind].key)}
        skipped |= {PAIRS[k].ca for k in but if (ca := self.file(PAIRS[k].ca)) is None or not ca.there}
        outgoing = self._separate_outgoing_pairs()
        for pair in OUTGOING.values():
            if pair not in outgoing:
                skipped |= {pair.cert, pair.key}
        unreadable = [file for file in self.files if not file.readable and file.setting not in skipped]
        problems = _explain_unreadable(host, conf, unreadable)
        for kind, pair in PAIRS.items():
            urls = pair.urls_in(conf)
            if not urls or pair.is_automatic(conf):
                continue
            unset = [setting for setting in pair.required_settings(conf) if self.file(setting) is None]
            if unset:
                problems.append(_unset_problem(host, conf, pair, unset))
            elif kind not in but:
                problems += self._check_pair(host, pair, urls, now)
        for pair in outgoing:
            if pair.urls_in(conf):
                problems += self._check_outgoing(host, pair, now)
        return problems if problems or but or self.has_client_certificate else self._check_local_access(host, conf)

    def _separate_outgoing_pairs(self) -> list[Pair]:
        """Return those of `OUTGOING` that are set, and are not just the server or peer certificate again."""
        own = {self.resolve(file.path) for pair in PAIRS.values() if (file := self.file(pair.cert))}
        pairs = []
        for pair in OUTGOING.values():
            file = self.file(pair.cert)
            if file and self.resolve(file.path) not in own:
                pairs.append(pair)
        return pairs

    def _check_outgoing(self, host: str, pair: Pair, now: datetime) -> list[Problem]:
        problems = self._check_pair(host, pair, (), now)
        return [replace(problem, remedy=_RENEW_OUTGOING) for problem in problems]

    @property
    def needs_server_certificate(self) -> bool:
        """The member must be queried with its server certificate, because the clients' CA has not signed the peer's."""
        server, peer = (self.certificates_in(PAIRS[kind].cert) for kind in ("server", "peer"))
        if self.has_client_certificate or not server or not peer:
            return False
        bundle = self.certificates_in(PAIRS["server"].ca)
        return bool(trusted_by(server, bundle)) and not trusted_by(peer, bundle)

    def _check_local_access(self, host: str, conf: EtcdConfig) -> list[Problem]:
        """Check that the member accepts the certificate with which Requorum queries it (see `requorum.hosts.facts.shell`)."""
        server = PAIRS["server"]
        own = [file for file in (self.file(PAIRS["peer"].cert), self.file(server.cert)) if file]
        ca, bundle = self.file(server.ca), self.certificates_in(server.ca)
        signed = [file for file in own if (chain := self.certificates_in(file.setting)) and trusted_by(chain, bundle)]
        client = next(iter(signed or own), None)
        chain = self.certificates_in(client.setting) if client else []
        if client is None or ca is None or not chain or not server.urls_in(conf):
            return []
        use = f"Requorum queries this member with {client.path} ({conf.spell(client.setting)})."
        if not trusted_by(chain, self.certificates_in(ca.setting)):
            summary = f"{use} No CA in {ca.path} ({conf.spell(ca.setting)}) has signed that certificate."
            return [Problem("certificate-untrusted", host, summary, _NAME_CLIENT_CERTIFICATE)]
        if missing_usages(chain[0], (ExtendedKeyUsageOID.CLIENT_AUTH,)):
            summary = f"{use} Its extendedKeyUsage lacks clientAuth."
            return [Problem("certificate-usage", host, summary, _NAME_CLIENT_CERTIFICATE)]
        return []

    def _check_pair(self, host: str, pair: Pair, urls: tuple[str, ...], now: datetime) -> list[Problem]:
        cert, key, ca = self.file(pair.cert), self.file(pair.key), self.file(pair.ca)
        if cert is None or key is None or not cert.readable or (ca is not None and not ca.readable):
            return []
        try:
            chain = x509.load_pem_x509_certificates(cert.pem)
            bundle = x509.load_pem_x509_certificates(ca.pem) if ca else []
        except ValueError as error:
            summary = f"{cert.path}{f' or {ca.path}' if ca else ''} is not a PEM certificate: {error}"
            return [Problem("certificate-unreadable", host, summary, "Restore the file.")]
        leaf = chain[0]
        problems = [] if is_valid(leaf, now) else [validity_problem(host, cert.path, leaf, now, replacement_advice())]
        problems += _check_issuer(host, chain, bundle, cert.path, ca.path, now) if ca else []
        if key.pem and key.pem.split() != public_pem(leaf).split():
            summary = f"{key.path} is not the key of {cert.path}."
            problems.append(Problem("certificate-key-mismatch", host, summary, replacement_advice()))
        names = [urlsplit(url).hostname or "" for url in urls]
        return problems + check_purpose(host, cert.path, leaf, pair.usages, names)

    def exposed_keys(self, host: str) -> list[Problem]:
        return [
            Problem(
                "private-key-exposed",
                host,
                f"Every user of the host can read the private key {f.path}.",
                f"Restrict it:\nchmod o= {f.path}",
            )
            for f in self.files
            if f.exposed
        ]

    def uncovered_names(self, names: Iterable[str]) -> tuple[str, ...]:
        """Return those of the given host names and addresses that the server certificate does not cover."""
        chain = self.certificates_in(PAIRS["server"].cert)
        if not chain:
            return ()
        return tuple(sorted(name for name in set(names) if not matches_name(name, names_in(chain[0]))))

    def check_dates(self, now: datetime, *, host: str = "") -> list[Problem]:
        """Return a problem for each certificate that is not valid at the time `now`, or whose CA is not."""
        problems = []
        for pair in (*PAIRS.values(), *self._separate_outgoing_pairs()):
            cert = self.file(pair.cert)
            chain = self.certificates_in(pair.cert)
            if cert and chain and not is_valid(chain[0], now):
                problems.append(validity_problem(host, cert.path, chain[0], now, _RENEW))
            ca = self.file(pair.ca)
            bundle = self.certificates_in(pair.ca)
            if cert and ca and trusted_by(chain, bundle):
                problems += _check_issuer(host, chain, bundle, cert.path, ca.path, now)
            elif ca and bundle and not any(is_valid(authority, now) for authority in bundle):
                problems.append(validity_problem(host, f"The CA in {ca.path}", bundle[-1], now, _RENEW))
        return list(dict.fromkeys(problems))

    def expiring(self, now: datetime, before: datetime, *, host: str = "") -> list[Problem]:
        """Return a problem for each certificate or CA that expires between `now` and `before`.

        Those that have already expired are left to `problems`, because a bundle may keep a replaced CA for good.
        Raises ValueError for a file that is not PEM.
        """
        renewable = []
        for pair in PAIRS.values():
            chain = self.certificates_in(pair.cert)
            if trusted_by(chain, self.certificates_in(pair.ca)):
                renewable.append(chain[0])
        outgoing = [pair.cert for pair in self._separate_outgoing_pairs()]
        problems = []
        for file in self.files:
            if not file.readable or file.setting.endswith("key-file"):
                continue
            for position, certificate in enumerate(x509.load_pem_x509_certificates(file.pem)):
                end = certificate.not_valid_after_utc
                if now < end <= before:
                    is_chained_ca = position > 0 and file.setting.endswith("cert-file")
                    summary = f"{'A CA in ' if is_chained_ca else ''}{file.path} expires on {end:%Y-%m-%d %H:%M} UTC."
                    remedy = renewal_advice() if certificate in renewable else _RENEW
                    if file.setting in outgoing:
                        remedy = _RENEW_OUTGOING
                    problems.append(Problem("certificate-expiring", host, summary, remedy))
        return list(dict.fromkeys(problems))

    def expiring_outgoing(self, now: datetime, before: datetime, *, host: str = "") -> list[Problem]:
        """Return those of the problems of `expiring` that concern a separate certificate of `OUTGOING`."""
        settings = [pair.cert for pair in self._separate_outgoing_pairs()]
        files = tuple(file for file in self.files if file.setting in settings)
        return Certificates(files).expiring(now, before, host=host)


def check_purpose(
    host: str, path: str, leaf: x509.Certificate, usages: Iterable[x509.ObjectIdentifier], names: Iterable[str]
) -> list[Problem]:
    """Check that a certificate allows some usages, and covers some host names or addresses."""
    problems = []
    if missing := missing_usages(leaf, usages):
        summary = f"The extendedKeyUsage of {path} lacks {', '.join(missing)}."
        problems.append(Problem("certificate-usage", host, summary, replacement_advice()))
    listed = names_in(leaf)
    for name in names:
        if not matches_name(name, listed):
            summary = f"{path} is not valid for {name}. Its SAN lists {', '.join(sorted(listed)) or 'nothing'}."
            problems.append(Problem("certificate-name-missing", host, summary, replacement_advice()))
    return problems


def trust_mismatch(one: Certificates, one_name: str, other: Certificates, other_name: str) -> list[Problem]:
    """Check that each of two members trusts the other's peer certificate. Problems are reported for the first host.

    Unreadable files are left to `Certificates.problems`.
    """
    problems = []
    for mine, my_name, theirs, their_name in ((one, one_name, other, other_name), (other, other_name, one, one_name)):
        chain, bundle = mine.certificates_in(PAIRS["peer"].cert), theirs.certificates_in(PAIRS["peer"].ca)
        if chain and bundle and "peer" not in mine.renewed and not trusted_by(chain, bundle):
            summary = f"The peer certificate of {my_name} is not signed by a CA that {their_name} trusts."
            remedy = f"Install a peer certificate and CA bundle from the cluster's CA on {one_name}."
            problems.append(Problem("peer-certificate-untrusted", one_name, summary, remedy))
    return problems


def renewal_advice() -> str:
    command = invocation.plain("recovery", renew_certificates=True)
    return f"Renew it, which needs the CA's key on an etcd host:\n  {command}"


def replacement_advice() -> str:
    return (
        f"{invocation.name('recovery')} replaces it, provided that the CA is valid and its key is on an etcd host. "
        f"Otherwise see {RENEWAL}."
    )


def _explain_unreadable(host: str, conf: EtcdConfig, files: Iterable[CertificateFile]) -> list[Problem]:
    """Return one problem for each file or directory at fault, however many settings lead to it."""
    files_by_cause: dict[str, list[CertificateFile]] = {}
    for file in files:
        files_by_cause.setdefault(file.closed_directory or file.path, []).append(file)
    problems = []
    for path, affected in files_by_cause.items():
        first = affected[0]
        settings = ", ".join(conf.spell(file.setting) for file in affected)
        if first.closed_directory:
            names = ", ".join(sorted({file.path.removeprefix(f"{path}/") for file in affected}))
            summary = f"etcd's user cannot enter {path} ({first.access}), so it cannot read {names}."
            remedy = "Correct the owner or mode of that directory."
        elif first.access:
            summary = f"etcd's user cannot read {path} ({settings}). It has {first.access}."
            remedy = "Correct the owner or mode of the file."
        elif first.there:
            summary = f"etcd's user cannot read {path} ({settings})."
            remedy = "If it is a symlink, restore its target."
        else:
            summary = f"{path} ({settings}) is missing."
            remedy = "Restore the file."
        problems.append(Problem("certificate-unreadable", host, summary, remedy))
    return problems


def _unset_problem(host: str, conf: EtcdConfig, pair: Pair, unset: Sequence[str]) -> Problem:
    summary = f"The {pair.urls} URL uses HTTPS, but {conf.place} does not set {', '.join(map(conf.spell, unset))}."
    remedy = f"Add the missing settings to {conf.place}."
    if pair.ca in unset and pair.deprecated_ca in conf.settings:
        summary += f" It sets the deprecated {conf.spell(pair.deprecated_ca)}."
        remedy = f"Replace the deprecated setting:\n{RENAME_CA_SETTINGS}"
        if conf.settings[pair.deprecated_ca].path != PATH:
            requires = conf.spell(pair.cert.replace("cert-file", "client-cert-auth"))
            remedy = f"Rename {conf.locate(pair.deprecated_ca)} to {conf.spell(pair.ca)}, and set {requires} to true."
    return Problem("certificate-setting-missing", host, summary, remedy)


def validity_problem(host: str, subject: str, certificate: x509.Certificate, now: datetime, renewal: str) -> Problem:
    """Return the problem of a certificate that is not valid at the time `now`. `renewal` says how to get a new one."""
    start, end = certificate.not_valid_before_utc, certificate.not_valid_after_utc
    clock = f"The host's time is {now:%Y-%m-%d %H:%M} UTC."
    if now > end:
        return Problem("certificate-expired", host, f"{subject} expired on {end:%Y-%m-%d}. {clock}", renewal)
    summary = f"{subject} is not valid before {start:%Y-%m-%d %H:%M} UTC. {clock}"
    remedy = f"If that time is right, issue a new certificate or wait until {start:%Y-%m-%d %H:%M:%S} UTC.\n{renewal}"
    return Problem(NOT_YET_VALID, host, summary, remedy)


def _check_issuer(
    host: str,
    chain: Sequence[x509.Certificate],
    bundle: Sequence[x509.Certificate],
    path: str,
    ca_path: str,
    now: datetime,
) -> list[Problem]:
    """Check that there is a valid path from a certificate to a CA in the bundle.

    One path is enough: a CA that was renewed with the same key may be in the bundle next to its expired certificate.
    """
    issuers = trusted_by(chain, bundle)
    if not issuers:
        summary = f"{path} is not signed by a CA in {ca_path}."
        return [Problem("certificate-untrusted", host, summary, "Install the right certificate or CA bundle.")]
    valid = [ca for ca in issuers if is_valid(ca, now)]
    if valid and trusted_by([chain[0], *(one for one in chain[1:] if is_valid(one, now))], valid):
        return []
    where, cas = (path, chain[1:]) if valid else (ca_path, issuers)
    invalid = next(ca for ca in cas if not is_valid(ca, now))
    return [validity_problem(host, f"The CA in {where}", invalid, now, _RENEW)]


def trusted_by(chain: Sequence[x509.Certificate], bundle: Iterable[x509.Certificate]) -> list[x509.Certificate]:
    """Return the CAs in a bundle that the first certificate of a chain leads to.

    etcd presents every certificate in its file, so the others may serve as intermediate CAs.
    """
    links = list(chain[:1])
    for link in links:  # also visits the links that the loop appends
        links += [one for one in chain[1:] if one not in links and has_issued(one, link)]
    return [ca for ca in bundle if any(has_issued(ca, link) for link in links)]


@lru_cache(maxsize=256)  # each check of each host verifies the same few signatures
def has_issued(ca: x509.Certificate, leaf: x509.Certificate) -> bool:
    try:
        leaf.verify_directly_issued_by(ca)
    except (ValueError, TypeError, InvalidSignature):
        return False
    return True


def missing_usages(leaf: x509.Certificate, required: Iterable[x509.ObjectIdentifier]) -> list[str]:
    """Return the required usages that a certificate lacks. One without extendedKeyUsage allows them all."""
    try:
        allowed = set(leaf.extensions.get_extension_for_class(x509.ExtendedKeyUsage).value)
    except x509.ExtensionNotFound:
        return []
    if ExtendedKeyUsageOID.ANY_EXTENDED_KEY_USAGE in allowed:
        return []
    return [_USAGES[usage] for usage in required if usage not in allowed]


def names_in(leaf: x509.Certificate) -> set[str]:
    """Return the addresses and the lower-case names in a certificate's SAN; none if it has no SAN."""
    try:
        san = leaf.extensions.get_extension_for_class(x509.SubjectAlternativeName).value
    except x509.ExtensionNotFound:
        return set()
    addresses = {str(a) for a in san.get_values_for_type(x509.IPAddress)}
    return addresses | {name.lower() for name in san.get_values_for_type(x509.DNSName)}


def matches_name(host: str, names: Collection[str]) -> bool:
    """Return whether a SAN (see `names_in`) covers a host name or address. A `*` matches one label."""
    if is_address(host):
        return str(ip_address(host)) in names
    return not {host.lower(), f"*.{host.lower().partition('.')[2]}"}.isdisjoint(names)


def is_address(host: str) -> bool:
    try:
        ip_address(host)
    except ValueError:
        return False
    return True
