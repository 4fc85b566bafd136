"""Follow a certificate's issuers up to the root. A chain is only as good as the first of its certificates to expire."""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from datetime import datetime

from cryptography import x509
from cryptography.hazmat.primitives.serialization import Encoding

from requorum.etcd.tls.certificates import has_issued, trusted_by
from requorum.etcd.tls.pem import public_pem


def is_root(authority: x509.Certificate) -> bool:
    return authority.subject == authority.issuer


def is_authority(certificate: x509.Certificate) -> bool:
    """Return whether a certificate is a CA's. An old root has no extension that says so."""
    try:
        return certificate.extensions.get_extension_for_class(x509.BasicConstraints).value.ca
    except x509.ExtensionNotFound:
        return is_root(certificate)


def is_same_authority(first: x509.Certificate, second: x509.Certificate) -> bool:
    """Return whether two certificates have the same name and key, as those of a renewed CA do."""
    return first.subject == second.subject and public_pem(first) == public_pem(second)


def end_of(certificate: x509.Certificate) -> datetime:
    return certificate.not_valid_after_utc


def as_pem(certificates: Iterable[x509.Certificate]) -> str:
    return "".join(certificate.public_bytes(Encoding.PEM).decode() for certificate in certificates)


@dataclass(frozen=True)
class Trust:
    """The CAs that one port of etcd trusts, and the other CAs that may link a certificate to them."""

    bundle: Sequence[x509.Certificate]
    known: Sequence[x509.Certificate] = ()

    def accepts(self, certificate: x509.Certificate) -> bool:
        """Return whether a certificate is in the bundle or leads to it, whatever its dates."""
        if certificate in self.bundle:
            return True
        return bool(trusted_by([certificate, *self.known], self.bundle))

    def authorities(self) -> list[x509.Certificate]:
        """Return the CAs of the bundle, and the intermediate CAs that lead to them."""
        # A root counts only if it is in the bundle itself.
        intermediates = [authority for authority in self.known if not is_root(authority) and self.accepts(authority)]
        return list(dict.fromkeys([*self.bundle, *intermediates]))

    def issuers_of(self, certificate: x509.Certificate) -> list[x509.Certificate]:
        """Return a certificate's issuer, the issuer of that, and so on, as far as they are known.

        Of several certificates of one CA, a trusted one counts, and then the one that lasts longest.
        """
        trusted = self.authorities()
        issuers: list[x509.Certificate] = []
        current = certificate
        while True:
            # No CA is taken twice, because two CAs that have signed each other would never end the loop.
            candidates = [ca for ca in (*trusted, *self.known) if ca not in issuers and has_issued(ca, current)]
            if not candidates:
                break
            current = max(candidates, key=lambda ca: (ca in trusted, end_of(ca)))
            issuers.append(current)
            # Only an issuer is tested, because a member's certificate may have its CA's subject and so look like a root.
            if is_root(current):
                break
        return issuers

    def chain_of(self, authority: x509.Certificate) -> list[x509.Certificate]:
        """Return a CA, followed by the CAs above it."""
        if is_root(authority):
            return [authority]
        return [authority, *self.issuers_of(authority)]
