"""The names that the serving certificate of a master's API server covers."""

from __future__ import annotations

from collections.abc import Collection, Iterable

from cryptography import x509
from cryptography.x509.oid import NameOID

from requorum.facts.certificates import matches_name, names_in


def names_of(pem: bytes) -> frozenset[str]:
    """Return the names in a file's first certificate: its SAN or, failing that, its CN, as Go did in 2018. Raises ValueError."""
    leaf = x509.load_pem_x509_certificate(pem)
    common = (str(one.value) for one in leaf.subject.get_attributes_for_oid(NameOID.COMMON_NAME))
    return frozenset(name.lower() for name in names_in(leaf) or common)


def first_covered(candidates: Iterable[str], names: Collection[str]) -> str:
    """Return the first candidate that a certificate with these names covers; empty if there is none."""
    return next((one for one in candidates if matches_name(one, names)), "")
