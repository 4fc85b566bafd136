"""Issue certificates with openssl."""

from datetime import UTC, datetime, timedelta
from ipaddress import ip_address

from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec, rsa
from cryptography.hazmat.primitives.serialization import Encoding

SUBJECT = x509.Name.from_rfc4514_string("CN=etcd,O=example")
NEW_KEY = {
    "rsa": lambda: rsa.generate_private_key(65537, 2048),
    "ecdsa": lambda: ec.generate_private_key(ec.SECP256R1()),
}


def issue(key, ca_key, days=9):
    """Return a certificate in PEM without an authority key ID, which Go omits if subject and issuer are equal."""
    is_ca = key is ca_key
    begins = datetime.now(UTC) - timedelta(days=2)
    builder = x509.CertificateBuilder(
        SUBJECT, SUBJECT, key.public_key(), x509.random_serial_number(), begins, begins + timedelta(days)
    )
    usage = x509.KeyUsage(
        digital_signature=not is_ca,
        key_encipherment=not is_ca,
        key_cert_sign=is_ca,
        crl_sign=is_ca,
        content_commitment=False,
        data_encipherment=False,
        key_agreement=False,
        encipher_only=False,
        decipher_only=False,
    )
    extensions = [
        usage,
        x509.BasicConstraints(is_ca, None),
        x509.SubjectKeyIdentifier.from_public_key(key.public_key()),
    ]
    if not is_ca:
        extensions.append(x509.SubjectAlternativeName([x509.IPAddress(ip_address("127.0.0.1"))]))
    for extension in extensions:
        builder = builder.add_extension(extension, critical=False)
    return builder.sign(ca_key, hashes.SHA256()).public_bytes(Encoding.PEM)
