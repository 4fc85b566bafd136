"""In-memory certificates for tests: CAs, signed certificates, and a member's files as the survey reports them."""

import base64
from collections.abc import Iterable
from datetime import UTC, datetime, timedelta
from ipaddress import ip_address

from cryptography import x509
from cryptography.hazmat.primitives.asymmetric.ec import SECP256R1, generate_private_key
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat
from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID

from requorum.etcd.tls.certificates import CertificateFile, Certificates
from tests.unit.builders import machine

NOW = datetime.fromtimestamp(machine(0).clock, UTC)
"""The clock of the hosts in `builders`."""
BOTH = (ExtendedKeyUsageOID.SERVER_AUTH, ExtendedKeyUsageOID.CLIENT_AUTH)
KEYS = {one: generate_private_key(SECP256R1()) for one in ("ca", "other", "leaf")}
CONF = {
    f"ETCD_{prefix}{key}_FILE": f"/etc/etcd/{path}"
    for prefix, kind in (("", "server"), ("PEER_", "peer"))
    for key, path in (("CERT", f"{kind}.crt"), ("KEY", f"{kind}.key"), ("TRUSTED_CA", "ca.crt"))
}


def public(key: str) -> bytes:
    return KEYS[key].public_key().public_bytes(Encoding.PEM, PublicFormat.SubjectPublicKeyInfo)


def certificate(
    key: str,
    issuer: str = "ca",
    names: Iterable[str] = (),
    *,
    usages: Iterable[x509.ObjectIdentifier] | None = BOTH,
    begins: datetime = NOW - timedelta(days=1),
    days: int = 1825,
    constraints: x509.NameConstraints | None = None,
) -> bytes:
    """Return a certificate for one of KEYS. Only `leaf` gets usages."""

    def common_name(text: str) -> x509.Name:
        return x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, text)])

    builder = x509.CertificateBuilder(
        common_name(issuer), common_name(key), KEYS[key].public_key(), 7, begins, begins + timedelta(days=days)
    )
    san = [x509.IPAddress(ip_address(n)) if n[0].isdigit() else x509.DNSName(n) for n in names]
    if san:
        builder = builder.add_extension(x509.SubjectAlternativeName(san), critical=False)
    if usages is not None and key == "leaf":
        builder = builder.add_extension(x509.ExtendedKeyUsage(list(usages)), critical=False)
    if constraints is not None:
        builder = builder.add_extension(constraints, critical=True)
    return builder.sign(KEYS[issuer], SHA256()).public_bytes(Encoding.PEM)


CA, OTHER = certificate("ca"), certificate("other", "other")


def files(leaf: bytes | None, trusted: bytes | None = CA, *, key: str = "leaf") -> Certificates:
    """Return a member's server and peer files with this certificate and CA bundle. None stands for a missing file."""
    found = []
    for variable, path in CONF.items():
        pem = trusted if "CA" in variable else leaf
        if "KEY" in variable and leaf is not None:
            pem = public(key)
        setting = variable.removeprefix("ETCD_").lower().replace("_", "-")
        found.append(CertificateFile(setting, path, pem is not None, pem or b"", pem is not None))
    return Certificates(tuple(found))


def encoded(pem: bytes) -> str:
    return base64.b64encode(pem).decode()
