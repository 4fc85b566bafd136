"""Check a member's TLS certificates. This needs no private key."""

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
from requorum.etcd.tls.pem import certificates_of, has_public_key, is_valid

RENAME_CA_SETTINGS = (
    r"sed -i --follow-symlinks -E 's/^ETCD_(PEER_)?CA_FILE=(.*)/ETCD_\1TRUSTED_CA_FILE=\2\nETCD_\1CLIENT_CERT_AUTH=true/' "
    f"{PATH}"
)
"""The command that replaces the deprecated CA settings. They also required client certificates, so it keeps that on."""

RENEWAL = f"{bundle.shown('docs/guides/certificates.md')}, *What you have to renew yourself*"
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
    is_unread: bool = False
    """The files could not be inspected, so nothing is known to be wrong with them."""
    nearby_certificates: tuple[CertificateFile, ...] = ()
    """The files with certificates in the same directories. They are read only if the named files do not fit."""
    nearby_keys: tuple[CertificateFile, ...] = ()
    """The same for private keys."""

    def file(self, setting: str) -> CertificateFile | None:
        return next((file for file in self.files if file.setting == setting), None)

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
        if self.is_unread:
            return []
        replaced_kinds = {*but, *self.renewed}
        outgoing = self._separate_outgoing_pairs()
        problems = _explain_unreadable(host, conf, self._find_unreadable(replaced_kinds, outgoing))
        for kind, pair in PAIRS.items():
            urls = pair.urls_in(conf)
            if not urls or pair.is_automatic(conf):
                continue  # This port needs no files.
            unset = [setting for setting in pair.required_settings(conf) if self.file(setting) is None]
            if unset:
                # Even a new certificate needs these settings, because they say where it is installed.
                problems.append(_unset_problem(host, conf, pair, unset))
            elif kind not in replaced_kinds:
                problems += self._check_pair(host, pair, urls, now)
        for pair in outgoing:
            if pair.urls_in(conf):
                faults = self._check_pair(host, pair, (), now)
                problems += [replace(problem, remedy=_RENEW_OUTGOING) for problem in faults]
        if problems:
            return problems  # The check below would report the same fault again, with the wrong remedy.
        if replaced_kinds:
            return []  # The certificate with which Requorum will query the member may not exist yet.
        if self.has_client_certificate:
            return []  # Requorum does not query the member with any of these files.
        return self._check_local_access(host, conf)

    def _find_unreadable(self, replaced_kinds: Iterable[str], outgoing: Collection[Pair]) -> list[CertificateFile]:
        """Return the files that etcd cannot read, and that new certificates would not correct."""
        skipped = set()
        for kind in replaced_kinds:
            pair = PAIRS[kind]
            skipped |= {pair.cert, pair.key}
            ca = self.file(pair.ca)
            # A missing CA bundle comes with the new certificates. One that exists stays, so etcd must be able to read it.
            if ca is None or not ca.there:
                skipped.add(pair.ca)
        for pair in OUTGOING.values():
            if pair not in outgoing:  # It is unset, or is judged as the server or peer certificate.
                skipped |= {pair.cert, pair.key}
        return [file for file in self.files if not file.readable and file.setting not in skipped]

    def _separate_outgoing_pairs(self) -> list[Pair]:
        """Return those of `OUTGOING` that are set, and are not just the server or peer certificate again."""
        paths = {file.setting: self.resolve(file.path) for file in self.files}
        own = {paths.get(pair.cert) for pair in PAIRS.values()}
        return [pair for pair in OUTGOING.values() if pair.cert in paths and paths[pair.cert] not in own]

    @property
    def needs_server_certificate(self) -> bool:
        """The member must be queried with its server certificate, because the clients' CA has not signed the peer's."""
        if self.has_client_certificate:
            return False
        server = self.certificates_in(PAIRS["server"].cert)
        peer = self.certificates_in(PAIRS["peer"].cert)
        if not server or not peer:
            return False  # There is nothing to choose between.
        bundle = self.certificates_in(PAIRS["server"].ca)
        return bool(trusted_by(server, bundle)) and not trusted_by(peer, bundle)

    def _check_local_access(self, host: str, conf: EtcdConfig) -> list[Problem]:
        """Check that the member accepts the certificate with which Requorum queries it (see `requorum.hosts.facts.shell`)."""
        server = PAIRS["server"]
        if not server.urls_in(conf):
            return []  # The client port has no TLS.
        ca = self.file(server.ca)
        if ca is None:
            return []  # Without a CA, etcd asks no client for a certificate.
        client = self._choose_query_certificate()
        if client is None:
            return []
        chain = self.certificates_in(client.setting)
        if not chain:
            return []  # A file that cannot be read shows nothing about its issuer.
        use = f"Requorum queries this member with {client.path} ({conf.spell(client.setting)})."
        if not trusted_by(chain, self.certificates_in(ca.setting)):
            summary = f"{use} No CA in {ca.path} ({conf.spell(ca.setting)}) has signed that certificate."
            return [Problem("certificate-untrusted", host, summary, _NAME_CLIENT_CERTIFICATE)]
        if missing_usages(chain[0], (ExtendedKeyUsageOID.CLIENT_AUTH,)):
            summary = f"{use} Its extendedKeyUsage lacks clientAuth."
            return [Problem("certificate-usage", host, summary, _NAME_CLIENT_CERTIFICATE)]
        return []

    def _choose_query_certificate(self) -> CertificateFile | None:
        """Return the certificate that Requorum presents: the peer's, unless the clients' CA has signed only the server's."""
        peer = self.file(PAIRS["peer"].cert)
        server = self.file(PAIRS["server"].cert)
        bundle = self.certificates_in(PAIRS["server"].ca)
        for file in (peer, server):
            if file and trusted_by(self.certificates_in(file.setting), bundle):
                return file
        return peer or server

    def _check_pair(self, host: str, pair: Pair, urls: tuple[str, ...], now: datetime) -> list[Problem]:
        """Check one certificate's dates, issuer, key, usages and names."""
        cert = self.file(pair.cert)
        key = self.file(pair.key)
        ca = self.file(pair.ca)
        if cert is None or key is None:
            return []
        # An unreadable file has its own problem. Here it would also be called damaged.
        if not cert.readable:
            return []
        if ca is not None and not ca.readable:
            return []
        try:
            chain = x509.load_pem_x509_certificates(cert.pem)
            bundle = x509.load_pem_x509_certificates(ca.pem) if ca else []
        except ValueError as error:
            suspects = f"{cert.path} or {ca.path}" if ca else cert.path
            summary = f"{suspects} is not a PEM certificate: {error}"
            return [Problem("certificate-unreadable", host, summary, "Restore the file.")]
        leaf = chain[0]
        problems = []
        if not is_valid(leaf, now):
            problems.append(validity_problem(host, cert.path, leaf, now, replacement_advice()))
        if ca:
            problems += _check_issuer(host, chain, bundle, cert.path, ca.path, now)
        # A host without openssl cannot print the public part of its key, which is no sign of a mismatch.
        if key.pem and not has_public_key(leaf, key.pem):
            summary = f"{key.path} is not the key of {cert.path}."
            problems.append(Problem("certificate-key-mismatch", host, summary, replacement_advice()))
        names = [urlsplit(url).hostname or "" for url in urls]
        return problems + check_purpose(host, cert.path, leaf, pair.usages, names)

    def exposed_keys(self, host: str) -> list[Problem]:
        problems = []
        for file in self.files:
            if file.exposed:
                summary = f"Every user of the host can read the private key {file.path}."
                problems.append(Problem("private-key-exposed", host, summary, f"Restrict it:\nchmod o= {file.path}"))
        return problems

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
            if ca is None or not bundle:
                continue
            if cert and trusted_by(chain, bundle):
                problems += _check_issuer(host, chain, bundle, cert.path, ca.path, now)
            elif not any(is_valid(authority, now) for authority in bundle):
                # It is unknown which of these CAs the other side needs. But if none is valid, nobody can connect.
                problems.append(validity_problem(host, f"The CA in {ca.path}", bundle[-1], now, _RENEW))
        return list(dict.fromkeys(problems))

    def expiring(self, now: datetime, before: datetime, *, host: str = "") -> list[Problem]:
        """Return a problem for each certificate or CA that expires between `now` and `before`.

        Those that have already expired are left to `problems`, because a bundle may keep a replaced CA for good.
        Raises ValueError for a file that is not PEM.
        """
        # Requorum renews neither a CA nor a certificate from a CA that etcd does not trust, so those get other advice.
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
                if not now < end <= before:
                    continue
                is_chained_ca = position > 0 and file.setting.endswith("cert-file")
                subject = f"A CA in {file.path}" if is_chained_ca else file.path
                summary = f"{subject} expires on {end:%Y-%m-%d %H:%M} UTC."
                if file.setting in outgoing:
                    remedy = _RENEW_OUTGOING
                elif certificate in renewable:
                    remedy = renewal_advice()
                else:
                    remedy = _RENEW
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
    missing = missing_usages(leaf, usages)
    if missing:
        summary = f"The extendedKeyUsage of {path} lacks {', '.join(missing)}."
        problems.append(Problem("certificate-usage", host, summary, replacement_advice()))
    listed = names_in(leaf)
    for name in names:
        if not matches_name(name, listed):
            summary = f"{path} is not valid for {name}. Its SAN lists {', '.join(sorted(listed)) or 'nothing'}."
            problems.append(Problem("certificate-name-missing", host, summary, replacement_advice()))
    return problems


UNREAD = Certificates((), is_unread=True)


def trust_mismatch(own: Certificates, own_name: str, other: Certificates, other_name: str) -> list[Problem]:
    """Check that each of two members trusts the other's peer certificate. Problems are reported for the first host.

    Unreadable files are left to `Certificates.problems`.
    """
    summaries = []
    if _is_rejected_by(own, other):
        summaries.append(f"The peer certificate of {own_name} is not signed by a CA that {other_name} trusts.")
    if _is_rejected_by(other, own):
        summaries.append(f"The peer certificate of {other_name} is not signed by a CA that {own_name} trusts.")
    remedy = f"Install a peer certificate and CA bundle from the cluster's CA on {own_name}."
    return [Problem("peer-certificate-untrusted", own_name, summary, remedy) for summary in summaries]


def _is_rejected_by(presenter: Certificates, verifier: Certificates) -> bool:
    if "peer" in presenter.renewed:
        return False  # The fault that a repair is about to correct must not block that repair.
    chain = presenter.certificates_in(PAIRS["peer"].cert)
    bundle = verifier.certificates_in(PAIRS["peer"].ca)
    if not chain or not bundle:
        return False  # An unset or unreadable file is no evidence of another CA.
    return not trusted_by(chain, bundle)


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
            remedy = "Restore the file." if first.setting.endswith("ca-file") else replacement_advice()
        problems.append(Problem("certificate-unreadable", host, summary, remedy))
    return problems


def _unset_problem(host: str, conf: EtcdConfig, pair: Pair, unset: Sequence[str]) -> Problem:
    summary = f"The {pair.urls} URL uses HTTPS, but {conf.place} does not set {', '.join(map(conf.spell, unset))}."
    remedy = f"Add the missing settings to {conf.place}."
    if pair.ca in unset and pair.deprecated_ca in conf.settings:
        summary += f" It sets the deprecated {conf.spell(pair.deprecated_ca)}."
        remedy = f"Replace the deprecated setting:\n{RENAME_CA_SETTINGS}"
        # That command edits only the usual environment file.
        if conf.settings[pair.deprecated_ca].path != PATH:
            requires = conf.spell(pair.cert.replace("cert-file", "client-cert-auth"))
            remedy = f"Rename {conf.locate(pair.deprecated_ca)} to {conf.spell(pair.ca)}, and set {requires} to true."
    return Problem("certificate-setting-missing", host, summary, remedy)


def validity_problem(host: str, subject: str, certificate: x509.Certificate, now: datetime, renewal: str) -> Problem:
    """Return the problem of a certificate that is not valid at the time `now`. `renewal` says how to get a new one."""
    start = certificate.not_valid_before_utc
    end = certificate.not_valid_after_utc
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
    valid_issuers = [ca for ca in issuers if is_valid(ca, now)]
    if not valid_issuers:
        return [validity_problem(host, f"The CA in {ca_path}", issuers[0], now, _RENEW)]
    leaf, *intermediates = chain
    valid_intermediates = [ca for ca in intermediates if is_valid(ca, now)]
    if trusted_by([leaf, *valid_intermediates], valid_issuers):
        return []
    # The trusted CA is valid, so the path breaks at an intermediate CA in the certificate's own file.
    invalid = next(ca for ca in intermediates if not is_valid(ca, now))
    return [validity_problem(host, f"The CA in {path}", invalid, now, _RENEW)]


def trusted_by(chain: Sequence[x509.Certificate], bundle: Iterable[x509.Certificate]) -> list[x509.Certificate]:
    """Return the CAs in a bundle that the first certificate of a chain leads to.

    etcd presents every certificate in its file, so the others may serve as intermediate CAs.
    """
    links = list(chain[:1])
    for link in links:  # also visits the links that the loop appends
        links += [issuer for issuer in chain[1:] if issuer not in links and has_issued(issuer, link)]
    return [ca for ca in bundle if any(has_issued(ca, link) for link in links)]


@lru_cache(maxsize=256)  # each check of each host verifies the same few signatures
def has_issued(ca: x509.Certificate, leaf: x509.Certificate) -> bool:
    try:
        leaf.verify_directly_issued_by(ca)
    except ValueError, TypeError, InvalidSignature:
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
    addresses = {str(address) for address in san.get_values_for_type(x509.IPAddress)}
    return addresses | {name.lower() for name in san.get_values_for_type(x509.DNSName)}


def matches_name(host: str, names: Collection[str]) -> bool:
    """Return whether a SAN (see `names_in`) covers a host name or address. A `*` matches one label."""
    if is_address(host):
        return str(ip_address(host)) in names
    name = host.lower()
    domain = name.partition(".")[2]
    return name in names or f"*.{domain}" in names


def is_address(host: str) -> bool:
    try:
        ip_address(host)
    except ValueError:
        return False
    return True
