"""The certificates with which clients connect to a member."""

from collections.abc import Mapping
from dataclasses import dataclass
from datetime import datetime

from cryptography import x509
from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID

from requorum.common import bundle
from requorum.common.text import name_some
from requorum.etcd.tls.certificates import PAIRS, Certificates, missing_usages, trusted_by
from requorum.etcd.tls.clocks import Clock


@dataclass(frozen=True, slots=True)
class ClientCertificate:
    """The certificate that etcdctl presents on one host."""

    path: str
    key_path: str
    chain: tuple[x509.Certificate, ...]
    """Empty if the file cannot be read."""
    public_key: bytes
    """The public part of the key, in PEM; empty if it cannot be read."""

    @property
    def common_name(self) -> str:
        """The name that etcd takes for the user; empty if there is none."""
        names = self.chain[0].subject.get_attributes_for_oid(NameOID.COMMON_NAME) if self.chain else []
        return str(names[-1].value) if names else ""

    @property
    def allows_clients(self) -> bool:
        """Whether the certificate's extendedKeyUsage, if it has one, allows client authentication."""
        return not missing_usages(self.chain[0], [ExtendedKeyUsageOID.CLIENT_AUTH])


_NAMED_FILES = 6


def describe_expired_clients(
    member: str, leaves: Mapping[str, x509.Certificate], own: Certificates, clock: Clock
) -> list[str]:
    """Return the operator's task if any of these files has an expired client certificate for the member."""
    # A certificate counts as expired only if both clocks say so, because either may be wrong.
    now = min(clock.time, clock.control_time)
    expired = [path for path, leaf in leaves.items() if _is_expired_client(leaf, own, now)]
    if not expired:
        return []
    named = name_some(sorted(expired), _NAMED_FILES)
    return [
        f"On {member}, renew these expired client certificates if they are still in use: {named}. "
        f"See {bundle.shown('docs/guides/certificates.md')}."
    ]


def _is_expired_client(leaf: x509.Certificate, own: Certificates, now: datetime) -> bool:
    """Return whether a certificate has expired, and would otherwise let a client connect to this member."""
    if leaf.not_valid_after_utc >= now:
        return False
    if leaf.subject == leaf.issuer:
        return False  # The old certificate of a renewed CA would pass the checks below.
    server = PAIRS["server"]
    # Only the first certificate of the client's file was read, so the server's chain supplies the intermediate CAs.
    intermediates = own.certificates_in(server.cert)[1:]
    if not trusted_by([leaf, *intermediates], own.certificates_in(server.ca)):
        return False
    return not missing_usages(leaf, [ExtendedKeyUsageOID.CLIENT_AUTH])
