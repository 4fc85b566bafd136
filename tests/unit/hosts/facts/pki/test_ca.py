"""Parsing what a host has of a CA, and the faults that keep the installer's CA from signing."""

from dataclasses import replace
from datetime import UTC, datetime, timedelta

import pytest
from cryptography import x509
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from cryptography.hazmat.primitives.serialization import Encoding

from requorum.etcd.tls.pem import public_pem
from requorum.hosts.facts.pki import ca, certificate_requests, kubeadm_pki

NOW = datetime(2026, 3, 1, tzinfo=UTC)
DAY = timedelta(days=1)
SETTINGS = (
    ("dir", ca.FOLDER),
    ("database", "$dir/index.txt"),
    ("serial", ca.SERIAL),
    ("new_certs_dir", ca.ISSUED),
    ("certificate", ca.CERTIFICATE),
    ("private_key", ca.KEY),
    ("copy_extensions", "copy"),
)


def new_ca() -> ca.Ca:
    key = Ed25519PrivateKey.generate()
    name = x509.Name.from_rfc4514_string("CN=etcd-signer")
    certificate = x509.CertificateBuilder(name, name, key.public_key(), 1, NOW - DAY, NOW + DAY).sign(key, None)
    return ca.Ca(
        certificate=certificate.public_bytes(Encoding.PEM),
        public=public_pem(certificate),
        sections=frozenset({ca.NAME, *ca.SECTIONS.values()}),
        settings=SETTINGS,
    )


def test_a_ca_in_a_bundle_can_sign_until_it_expires() -> None:
    own = new_ca()
    bundled = replace(own, certificate=new_ca().certificate + own.certificate)
    assert bundled.faults(NOW) == ()
    [fault] = bundled.faults(NOW + 2 * DAY)
    assert fault.startswith("The CA is valid from 2026-02-28 to 2026-03-02.")


@pytest.mark.parametrize(
    ("damage", "expected"),
    [
        ({"public": b""}, "ca.key does not exist"),
        ({"public": b"", "locked": True}, "has a passphrase"),
        ({"public": b"another"}, "is not the key of"),
        ({"missing": (ca.SERIAL,)}, "serial does not exist"),
        ({"sections": frozenset(ca.SECTIONS.values()), "settings": ()}, "has no section [etcd_ca]"),
        ({"sections": frozenset({ca.NAME, ca.SECTIONS["server"]})}, "has no section [etcd_v3_ca_peer]"),
        ({"settings": (*SETTINGS, ("dir", "/other"))}, "sets database to $dir/index.txt instead"),
        ({"settings": SETTINGS[:-1]}, "lacks copy_extensions"),
    ],
)
def test_each_damage_is_one_fault(damage, expected) -> None:
    [fault] = replace(new_ca(), **damage).faults(NOW)
    assert expected in fault


@pytest.mark.parametrize(
    ("output", "expected"),
    [
        ("", ca.NO_CA),
        ("beside no-openssl", ca.Ca(has_openssl=False)),
        ("beside key YQ== /my pki/ca.key", ca.Ca(keys=(ca.CaKey("/my pki/ca.key", b"a"),))),
        ("folder\nkey ", ca.Ca(there=True, locked=True)),
        ("key YQ==\nsetting dir /my ca", ca.Ca(public=b"a", settings=(("dir", "/my ca"),))),
        ("kubeadm directory /pki/etcd", ca.Ca(kubeadm=kubeadm_pki.KubeadmPki("/pki/etcd"))),
    ],
)
def test_output_is_parsed(output, expected) -> None:
    assert ca.parse(output) == expected


@pytest.mark.parametrize(
    "output",
    [
        "what",
        "key !",
        "certificate !",
        "beside key",
        "kubeadm healthcheck-client YQ==",
        "kubeadm directory /pki\nkubeadm what",
    ],
)
def test_malformed_output_is_refused(output) -> None:
    with pytest.raises(ValueError, match="expected"):
        ca.parse(output)


@pytest.mark.parametrize("output", ["request what YQ==", "request peer", "request peer !"])
def test_a_malformed_request_is_refused(output) -> None:
    with pytest.raises(ValueError, match="expected a line about"):
        certificate_requests.parse(output)
