"""Find the expired client certificates beside a member's own.

They are named, not renewed: their users and copies are unknown, and an expiry may be meant to end someone's access.
"""

import base64
import posixpath
from collections.abc import Collection
from contextlib import suppress

from cryptography import x509

from requorum.common.shell import sh, shell_script
from requorum.etcd.tls.clients import describe_expired_clients
from requorum.hosts.diagnosis.preflight.certificate_files import configured_kinds, paths_of
from requorum.hosts.diagnosis.preflight.clocks import clock_of
from requorum.hosts.facts.host import HostFacts


def build_listing_script(host: HostFacts) -> str:
    """Return a script that prints the certificates in the directories of the member's TLS files; empty if it has none."""
    directories: set[str] = set()
    for kind in configured_kinds(host):
        directories.update(posixpath.dirname(path) for path in paths_of(host, kind) if posixpath.isabs(path))
    if not directories:
        return ""
    return sh(t"set -- {sorted(directories):words}\n") + shell_script("hosts/procedures/certificates/clients.sh")


def describe_expired(host: HostFacts, listing: str, renewed: Collection[str]) -> list[str]:
    """Return the operator's task if the script's output has expired client certificates whose paths are not `renewed`."""
    leaves = {}
    for line in listing.splitlines():
        encoded, _, path = line.partition(" ")
        if path not in renewed:
            # These files are not etcd's, so a damaged one must not stop the run.
            with suppress(ValueError, x509.InvalidVersion):
                leaves[path] = x509.load_der_x509_certificate(base64.b64decode(encoded))
    return describe_expired_clients(host.name, leaves, host.certificates, clock_of(host))
