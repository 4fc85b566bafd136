"""Whether two members trust each other: each one's peer certificate is checked against the other's CA bundle."""

from datetime import UTC, datetime, timedelta

import pytest
from cryptography import x509
from cryptography.hazmat.primitives.asymmetric.ec import SECP256R1, EllipticCurvePrivateKey, generate_private_key
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.serialization import Encoding
from cryptography.x509.oid import NameOID

from requorum.etcd.tls.certificates import CertificateFile, Certificates, trust_mismatch

NOW = datetime.now(UTC)
KEYS = {name: generate_private_key(SECP256R1()) for name in ("ca", "other", "m")}
MINE = "The peer certificate of a is not signed by a CA that b trusts."
THEIRS = "The peer certificate of b is not signed by a CA that a trusts."


def certificate(subject: str, issuer: str) -> bytes:
    def name(text: str) -> x509.Name:
        return x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, text)])

    def key(text: str) -> EllipticCurvePrivateKey:
        return KEYS[text]

    made = x509.CertificateBuilder(
        name(issuer), name(subject), key(subject).public_key(), 7, NOW, NOW + timedelta(days=1)
    )
    return made.sign(key(issuer), SHA256()).public_bytes(Encoding.PEM)


def member(signer: str, trusted: bytes, *, readable: bool = True, shown: bytes = b"") -> Certificates:
    """`shown` is the rest of the chain, which follows the member's certificate in the same file."""
    leaf = CertificateFile("peer-cert-file", "/peer.crt", readable, certificate("m", signer) + shown)
    return Certificates((leaf, CertificateFile("peer-trusted-ca-file", "/ca.crt", True, trusted)))


CA, OTHER = certificate("ca", "ca"), certificate("other", "other")


@pytest.mark.parametrize(
    ("one", "found"),
    [
        (member("ca", CA), []),
        (member("ca", CA + OTHER), []),
        (member("other", OTHER), [MINE, THEIRS]),
        (member("other", CA + OTHER), [MINE]),
        (member("ca", OTHER), [THEIRS]),
        (member("other", CA + OTHER, shown=certificate("other", "ca")), []),
        (member("other", CA + OTHER, shown=OTHER), [MINE]),
        (member("ca", b"no PEM"), []),  # reported by `Certificates.problems`
        (member("other", CA, readable=False), []),
        (Certificates(()), []),
    ],
)
def test_trust_mismatch(one: Certificates, found: list[str]) -> None:
    problems = trust_mismatch(one, "a", member("ca", CA), "b")
    assert [problem.summary for problem in problems] == found
    assert all(problem.code == "peer-certificate-untrusted" for problem in problems)
