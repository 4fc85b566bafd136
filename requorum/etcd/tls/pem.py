"""Read the certificates in PEM text, their dates and their public keys."""

from datetime import datetime

from cryptography import x509
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat


def certificates_of(pem: bytes) -> list[x509.Certificate]:
    """Return the certificates in a PEM file; none if it is damaged."""
    try:
        return x509.load_pem_x509_certificates(pem)
    except ValueError:
        return []


def is_valid(certificate: x509.Certificate, now: datetime) -> bool:
    return certificate.not_valid_before_utc <= now <= certificate.not_valid_after_utc


def public_pem(certificate: x509.Certificate) -> bytes:
    return certificate.public_key().public_bytes(Encoding.PEM, PublicFormat.SubjectPublicKeyInfo)


def has_public_key(certificate: x509.Certificate, key_pem: bytes) -> bool:
    """Return whether a certificate is for this public key, whatever white space surrounds the lines of its PEM."""
    return public_pem(certificate).split() == key_pem.split()
