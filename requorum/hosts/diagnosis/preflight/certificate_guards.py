"""Find the certificates that cannot be replaced without losing something that works.

Invariant: a renewal, a repair, a new address and a join all pass these guards before their first change.
"""

import re
from collections.abc import Collection, Iterator, Mapping

from cryptography import x509

from requorum.common.problems import Problem
from requorum.etcd.tls.certificates import OUTGOING, PAIRS
from requorum.hosts.diagnosis.preflight.certificate_contents import (
    ATTRIBUTES,
    DEFAULT_KEY,
    OTHER_NAMES,
    alternative_names,
    find_kept_certificates,
    key_type_of,
)
from requorum.hosts.diagnosis.preflight.certificate_files import (
    has_separate_server_ca,
    paths_of,
    trust_of,
    written_files,
)
from requorum.hosts.diagnosis.preflight.certificate_settings import check_file_settings
from requorum.hosts.facts.host import HostFacts

_SAFE_ENTRY = re.compile(r"[A-Za-z0-9.:*_/@%+~=-]+")
"""What openssl's configuration takes literally in a list of names."""


def check_replaceable(
    host: HostFacts, kinds: Collection[str], reached: Mapping[str, HostFacts], member: HostFacts
) -> list[Problem]:
    """Return why new certificates of these kinds could lock out the host's peers or clients.

    Only an old certificate that `member` trusts has content to keep.
    """
    if wrong_settings := check_file_settings(host):
        return wrong_settings  # The files may be valid, and the setting would stay wrong.
    reasons: list[str] = []
    for kind in kinds:
        old = find_kept_certificates(host, kind, trust_of(member, kind, reached.values()))
        reasons += _check_other_uses(host, kind)
        reasons += _check_shared_key(host, old)
        for old_kind, leaf in old.items():
            reasons += _check_content(paths_of(host, old_kind).certificate, leaf)
        if kind in PAIRS:  # A cipher suite restricts only the key of a server.
            reasons += _check_cipher_suites(host, list(old.values()))
    if "server" in kinds and has_separate_server_ca(host, reached.values()):
        path, _, bundle = paths_of(host, "server")
        reasons.append(f"{path} is from a CA that is not in {bundle}, and clients may trust only that CA.")
    remedy = "Replace this member's certificates with the tool that issued them, then rerun."
    return [Problem("renewal-unsafe", host.name, reason, remedy) for reason in dict.fromkeys(reasons)]


def _check_other_uses(host: HostFacts, kind: str) -> Iterator[str]:
    """Yield a reason if a file to replace is also a CA bundle, or has the key of a certificate that stays."""
    written = written_files(host, kind)
    files = host.certificates

    def is_written(setting: str) -> bool:
        file = files.file(setting)
        return file is not None and files.resolve(file.path) in written

    path = paths_of(host, kind).certificate
    for pair in PAIRS.values():
        if is_written(pair.ca):
            yield f"Replacing {path} would also change the trusted CAs in {host.conf.spell(pair.ca)}."
    for pair in OUTGOING.values():
        # If both files are replaced, or neither is, the certificate and its key still match.
        if is_written(pair.cert) != is_written(pair.key):
            yield f"Replacing {path} would leave {host.conf.spell(pair.cert)} without its key."


def _check_shared_key(host: HostFacts, old: Mapping[str, x509.Certificate]) -> Iterator[str]:
    """Yield a reason if two certificates with one key file differ in more than one new certificate can cover."""
    if len({(leaf.subject, leaf.issuer) for leaf in old.values()}) > 1:
        paths = " and ".join(paths_of(host, kind).certificate for kind in old)
        yield f"{paths} share a key, but have different subjects or issuers. Requorum cannot keep both."


def _check_content(path: str, leaf: x509.Certificate) -> Iterator[str]:
    """Yield each part of a certificate that cannot be handed to openssl, and that the new one would therefore lack."""
    for attribute in leaf.subject:
        if attribute.oid not in ATTRIBUTES or not str(attribute.value).isprintable():
            yield f"Requorum cannot keep {attribute.rfc4514_string()!r} in the subject of {path}."
    for name in alternative_names(leaf):
        if isinstance(name, (x509.DNSName, x509.IPAddress)):
            continue  # `check_order` checks these, together with the names that are added.
        if type(name) not in OTHER_NAMES or not _SAFE_ENTRY.fullmatch(name.value):
            yield f"Requorum cannot keep the alternative name {name.value!r} of {path}."


def _check_cipher_suites(host: HostFacts, old: list[x509.Certificate]) -> Iterator[str]:
    """Yield a reason if no allowed cipher suite would fit the new key, so that handshakes would fail."""
    kept_type = key_type_of(old[0]) if old else ""
    new_type = kept_type or DEFAULT_KEY
    suites = host.conf.get("cipher-suites")
    allows_only_ecdsa = "_ECDSA_" in suites and "_RSA_" not in suites
    if allows_only_ecdsa and new_type.startswith("rsa:"):
        yield "`cipher-suites` allows only ECDSA, but the new key would be RSA."
