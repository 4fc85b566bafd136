"""Find the expired client certificates beside a member's own.

They are named, not renewed: their users and copies are unknown, and an expiry may be meant to end someone's access.
"""

from __future__ import annotations

import base64
import posixpath
import shlex
from collections.abc import Collection, Mapping
from contextlib import suppress
from datetime import datetime

from cryptography import x509
from cryptography.x509.oid import ExtendedKeyUsageOID

from requorum.common import bundle
from requorum.etcd.tls.clocks import Clock
from requorum.hosts.diagnosis.preflight.certificate_files import configured_kinds, paths_of
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.facts.pki.certificates import PAIRS, Certificates, missing_usages, trusted_by

_NAMED_FILES = 6


def build_listing_script(host: HostFacts) -> str:
    """Return a script that prints the certificates in the directories of the member's TLS files; empty if it has none."""
    directories: set[str] = set()
    for kind in configured_kinds(host):
        directories.update(posixpath.dirname(path) for path in paths_of(host, kind) if posixpath.isabs(path))
    if not directories:
        return ""
    return f"set -- {shlex.join(sorted(directories))}\n" + bundle.shell_script(
        "hosts/procedures/certificates/clients.sh"
    )


def describe_expired(host: HostFacts, listing: str, renewed: Collection[str]) -> list[str]:
    """Return the operator's task if the script's output has expired client certificates whose paths are not `renewed`."""
    leaves = {}
    for line in listing.splitlines():
        encoded, _, path = line.partition(" ")
        if path not in renewed:
            with suppress(ValueError, x509.InvalidVersion):
                leaves[path] = x509.load_der_x509_certificate(base64.b64decode(encoded))
    return describe_expired_clients(host.name, leaves, host.certificates, Clock.of(host))


def describe_expired_clients(
    member: str, leaves: Mapping[str, x509.Certificate], own: Certificates, clock: Clock
) -> list[str]:
    """Return the operator's task if any of these files has an expired client certificate for the member."""
    now = min(clock.time, clock.control_time)
    expired = [path for path, leaf in leaves.items() if _is_expired_client(leaf, own, now)]
    if not expired:
        return []
    named = ", ".join(sorted(expired)[:_NAMED_FILES])
    if len(expired) > _NAMED_FILES:
        named += f" and {len(expired) - _NAMED_FILES} more"
    return [
        f"On {member}, renew these expired client certificates if they are still in use: {named}. "
        f"See {bundle.shown('docs/guides/certificates.md')}."
    ]


def _is_expired_client(leaf: x509.Certificate, own: Certificates, now: datetime) -> bool:
    """Return whether a certificate has expired, and would otherwise let a client connect to this member."""
    if leaf.not_valid_after_utc >= now or leaf.subject == leaf.issuer:
        return False
    server = PAIRS["server"]
    intermediates = own.certificates_in(server.cert)[1:]
    if not trusted_by([leaf, *intermediates], own.certificates_in(server.ca)):
        return False
    return not missing_usages(leaf, [ExtendedKeyUsageOID.CLIENT_AUTH])
