"""Read OpenSSH public keys and certificates in their wire format."""

import base64
from datetime import UTC, datetime

import paramiko
from cryptography.exceptions import UnsupportedAlgorithm
from cryptography.hazmat.primitives.serialization import (
    Encoding,
    PublicFormat,
    SSHCertificate,
    SSHCertPublicKeyTypes,
    load_ssh_public_identity,
)

SUFFIX = "-cert-v01@openssh.com"
"""The end of the key type of every certificate."""
RSA = f"ssh-rsa{SUFFIX}"
"""The key type of a certificate for an RSA key."""


def key_type(blob: bytes) -> str:
    """Return the type of a key or certificate, such as ``ssh-ed25519``."""
    return paramiko.Message(blob).get_binary().decode(errors="replace")


def as_line(blob: bytes) -> str:
    """Return a key or certificate as it appears in a .pub file."""
    return f"{key_type(blob)} {base64.b64encode(blob).decode()}"


def from_line(line: bytes) -> bytes | None:
    """Return the key or certificate in a line of a .pub file, or None if it has none."""
    try:
        kind, encoded = line.split()[:2]
        blob = base64.b64decode(encoded, validate=True)
    except ValueError:
        return None
    return blob if blob[4:].startswith(kind) else None


def as_blob(key: SSHCertPublicKeyTypes) -> bytes:
    return base64.b64decode(key.public_bytes(Encoding.OpenSSH, PublicFormat.OpenSSH).split()[1])


def parse(blob: bytes) -> SSHCertificate | None:
    """Return the certificate, unverified. None means a plain key, or a damaged or unsupported certificate."""
    if not key_type(blob).endswith(SUFFIX):
        return None
    try:
        identity = load_ssh_public_identity(as_line(blob).encode())
    except ValueError, UnsupportedAlgorithm:
        return None
    return identity if isinstance(identity, SSHCertificate) else None


def plain_key(blob: bytes) -> bytes:
    """Return the key that a certificate certifies. Anything else is returned as it is."""
    certificate = parse(blob)
    return as_blob(certificate.public_key()) if certificate else blob


def validity_fault(certificate: SSHCertificate) -> str:
    """Return why the certificate is not valid now by the control node's clock, or "" if it is."""
    now = datetime.now(UTC).timestamp()
    if now < certificate.valid_after:
        return f"is not valid before {_time(certificate.valid_after)}"
    return f"expired on {_time(certificate.valid_before)}" if now >= certificate.valid_before else ""


def _time(seconds: int) -> str:
    return datetime.fromtimestamp(min(seconds, 2**37), UTC).strftime("%Y-%m-%d %H:%M:%S UTC")
