"""Read the certificates of an API server: which have expired, and which names they cover."""

import base64
from collections.abc import Iterable
from datetime import datetime

from cryptography import x509
from cryptography.x509.oid import NameOID

from requorum.etcd.tls.certificates import names_in
from requorum.etcd.tls.pem import is_valid


def describe_expired(certificates: Iterable[tuple[str, str]], now: datetime) -> tuple[str, ...]:
    """Describe the files in which no certificate is valid now. A kubeconfig may keep an old user after a renewal.

    `certificates` has pairs of a path and a PEM file in base64.
    """
    leaves: dict[str, list[x509.Certificate]] = {}
    for path, pem in certificates:
        try:
            leaf = x509.load_pem_x509_certificate(base64.b64decode(pem, validate=True))
        except ValueError:
            continue  # unreadable is not expired; the API server will report it more precisely
        leaves.setdefault(path, []).append(leaf)
    invalid = {path: in_file for path, in_file in leaves.items() if not any(is_valid(leaf, now) for leaf in in_file)}
    return tuple(
        f"{path} expired on {end:%Y-%m-%d %H:%M} UTC"
        if (end := max(leaf.not_valid_after_utc for leaf in in_file)) < now
        else f"{path} is not valid before {max(leaf.not_valid_before_utc for leaf in in_file):%Y-%m-%d %H:%M} UTC"
        for path, in_file in invalid.items()
    )


def names_of(pem: bytes) -> frozenset[str]:
    """Return the names in a file's first certificate: its SAN or, failing that, its CN, as Go did in 2018. Raises ValueError."""
    leaf = x509.load_pem_x509_certificate(pem)
    common = (str(attribute.value) for attribute in leaf.subject.get_attributes_for_oid(NameOID.COMMON_NAME))
    return frozenset(name.lower() for name in names_in(leaf) or common)
