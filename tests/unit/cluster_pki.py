"""A root CA and an intermediate CA in memory, with the certificates and keys that they give to a member."""

from collections.abc import Sequence
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from ipaddress import ip_address

from cryptography import x509
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat

from requorum.etcd.tls.certificates import is_address
from tests.unit.made_certificates import BOTH


@dataclass(frozen=True)
class Identity:
    certificate: x509.Certificate
    key: ec.EllipticCurvePrivateKey

    @property
    def pem(self) -> str:
        return self.certificate.public_bytes(Encoding.PEM).decode()

    @property
    def key_pem(self) -> str:
        return self.key.private_bytes(Encoding.PEM, PrivateFormat.TraditionalOpenSSL, NoEncryption()).decode()


def make_identity(
    subject: str,
    issuer: Identity | None,
    days: int,
    *extensions: x509.ExtensionType,
    key: ec.EllipticCurvePrivateKey | None = None,
) -> Identity:
    """Return a certificate that has been valid for long, and ends in `days`. Without an issuer, it signs itself."""
    key = key or ec.generate_private_key(ec.SECP256R1())
    name = x509.Name.from_rfc4514_string(subject)
    now = datetime.now(UTC)
    builder = x509.CertificateBuilder(
        issuer.certificate.subject if issuer else name,
        name,
        key.public_key(),
        x509.random_serial_number(),
        now - timedelta(days=300),
        now + timedelta(days=days),
    )
    for extension in (*extensions, x509.SubjectKeyIdentifier.from_public_key(key.public_key())):
        builder = builder.add_extension(extension, critical=isinstance(extension, x509.BasicConstraints))
    return Identity(builder.sign(issuer.key if issuer else key, SHA256()), key)


def make_ca(
    name: str, issuer: Identity | None = None, days: int = 3000, key: ec.EllipticCurvePrivateKey | None = None
) -> Identity:
    return make_identity(f"CN={name}", issuer, days, x509.BasicConstraints(ca=True, path_length=None), key=key)


def make_leaf(
    issuer: Identity,
    names: Sequence[str | x509.GeneralName],
    days: int = 10,
    subject: str = "CN=member",
    usages: Sequence[x509.ObjectIdentifier] = BOTH,
) -> Identity:
    entries = []
    for name in names:
        if not isinstance(name, str):
            entries.append(name)
        elif is_address(name):
            entries.append(x509.IPAddress(ip_address(name)))
        else:
            entries.append(x509.DNSName(name))
    return make_identity(subject, issuer, days, x509.SubjectAlternativeName(entries), x509.ExtendedKeyUsage(usages))


ROOT = make_ca("root")
ISSUING = make_ca("issuing", ROOT)
