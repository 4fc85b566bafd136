"""Checks of a member's certificate files, and the parsing of pending certificate requests."""

import base64
import os
import tempfile
from dataclasses import replace
from datetime import timedelta
from pathlib import Path

import pytest
from cryptography.x509.oid import ExtendedKeyUsageOID

from requorum.common.shell import shell_script
from requorum.etcd.config.env_file import PATH
from requorum.etcd.tls.certificates import RENAME_CA_SETTINGS, Certificates
from requorum.hosts.facts.pki import certificate_requests, certificates
from requorum.hosts.facts.pki.certificate_requests import CertificateRequests
from tests.unit.builders import conf, name, parse_conf
from tests.unit.local_shell import LocalShell
from tests.unit.made_certificates import CA, CONF, NOW, OTHER, certificate, encoded, files

HTTPS = conf(
    0,
    ETCD_INITIAL_ADVERTISE_PEER_URLS="https://10.0.0.10:2380",
    ETCD_ADVERTISE_CLIENT_URLS="https://10.0.0.10:2379",
    **CONF,
)
REQUEST = "-----BEGIN CERTIFICATE REQUEST-----\n"


def test_a_file_that_is_missing_and_a_key_that_is_exposed() -> None:
    found = certificates.parse(
        "ETCD_CERT_FILE missing /a.crt \nETCD_KEY_FILE open /a.key \nETCD_PEER_KEY_FILE no /b.key \n"
    )
    assert [(f.there, f.readable, f.exposed) for f in found.files] == [
        (False, False, False),
        (True, True, True),
        (True, False, False),
    ]
    (problem,) = found.exposed_keys("etcd-0")
    assert (problem.code, problem.host) == ("private-key-exposed", "etcd-0")
    assert problem.remedy.splitlines()[-1] == "chmod o= /a.key"


def test_an_unreadable_key_is_named_with_its_owner_and_mode(tmp_path: Path) -> None:
    (key := tmp_path / "peer  of etcd.key").touch(0o600)
    functions = shell_script("hosts/facts/pki/certificates.sh")
    fakes = "show_unit() { echo User=etcd; }; runuser() { :; }"
    script = f"{fakes}\netcd_peer_key_file='{key}'\n{functions}print_tls_files ETCD_PEER_KEY_FILE"
    problem = certificates.parse(LocalShell().run(script, seconds=30).stdout).problems(HTTPS, NOW)[0]
    owner = f"owner {key.owner()}:{key.group()}"
    assert problem.summary.endswith(f"It has {owner}, mode 600.")
    assert str(key) in problem.summary


@pytest.mark.skipif(os.geteuid() != 0, reason="runuser needs root")
def test_a_closed_directory_is_one_problem() -> None:
    with tempfile.TemporaryDirectory(" with_a space", dir="/tmp") as closed:  # Other users cannot enter pytest's own.
        pki = Path(closed, "pki")
        pki.mkdir()
        (pki / "a.crt").touch()
        (pki / "a.key").touch()
        settings = f"etcd_cert_file='{pki}/a.crt' etcd_key_file='{pki}/a.key'"
        functions = shell_script("hosts/facts/pki/certificates.sh")
        script = f"{settings}\n{functions}print_tls_files ETCD_CERT_FILE ETCD_KEY_FILE"
        output = LocalShell().run(f"show_unit() {{ echo User=nobody; }}\n{script}", seconds=30).stdout
    [problem] = certificates.parse(output).problems(conf(0), NOW)
    expected = f"etcd's user cannot enter {closed} (owner root:root, mode 700), so it cannot read pki/a.crt, pki/a.key."
    assert problem.summary == expected


def test_files_about_to_be_issued_are_not_reported() -> None:
    """Both certificates, both keys and the CA bundle are missing."""
    member_files = files(None, None)
    assert len(member_files.problems(HTTPS, NOW)) == len(set(CONF.values()))
    assert member_files.problems(HTTPS, NOW, but=("server", "peer")) == []
    assert all("peer" in one.summary.lower() for one in member_files.problems(HTTPS, NOW, but=("server",)))


def test_client_name_missing_from_the_certificate() -> None:
    member_files = files(certificate("leaf", "ca", ["10.0.0.10", name(0)]))
    assert member_files.uncovered_names([name(0), "api.example.com"]) == ("api.example.com",)
    assert files(None).uncovered_names(["api.example.com"]) == ()


def test_pending_requests_are_parsed() -> None:
    output = f"folder\nrequest peer {encoded(REQUEST.encode())}\nplaced\n"
    assert certificate_requests.parse(output) == CertificateRequests(True, (("peer", REQUEST),), True)
    assert certificate_requests.parse("") == CertificateRequests()
    assert certificate_requests.parse(output).request("server") == ""


@pytest.mark.parametrize(
    "line",
    ["a banner", "request other eA==", "request peer !!!", f"request peer {base64.b64encode(bytes([200])).decode()}"],
)
def test_malformed_line_is_an_error(line: str) -> None:
    with pytest.raises(ValueError, match="expected a line about /var/lib/requorum/certificates"):
        certificate_requests.parse(f"folder\n{line}\n")


def of_member(
    names: list[str], client_url: str, *without: str, peer: str = "https://10.0.0.10:2380", **more: str
) -> list[str]:
    """Return the problems of a certificate with these names. `without` lists the variables that are not set."""
    variables = {key: path for key, path in CONF.items() if key not in without}
    urls = {"ETCD_ADVERTISE_CLIENT_URLS": client_url, "ETCD_INITIAL_ADVERTISE_PEER_URLS": peer}
    member_files = files(certificate("leaf", "ca", names)).files
    found = Certificates(tuple(f for f in member_files if HTTPS.spell(f.setting) in variables))
    return [str(one) for one in found.problems(conf(0, **variables, **urls, **more), NOW)]


@pytest.mark.parametrize(
    ("names", "host"),
    [
        (["10.0.0.10"], "10.0.0.10"),
        (["10.0.0.10", "*.example.com"], "etcd-0.example.com"),
        (["10.0.0.10", "ETCD-0.example.com"], "etcd-0.example.com"),
        (["10.0.0.10", "2001:db8::10"], "[2001:DB8:0:0:0:0:0:10]"),
    ],
)
def test_names_match_in_every_form(names: list[str], host: str) -> None:
    assert of_member(names, f"https://{host}:2379") == []
    assert of_member(names, f"https://{host}:2379,http://127.0.0.1:2379") == []
    (problem,) = of_member(names, "https://etcd-0.deeper.example.com:2379")
    assert "is not valid for etcd-0.deeper.example.com" in problem


def test_clients_that_need_no_certificate_need_no_ca() -> None:
    """Once ETCD_TRUSTED_CA_FILE is set, etcd refuses clients without a certificate."""
    client, ca = "https://10.0.0.10:2379", "ETCD_TRUSTED_CA_FILE"
    assert of_member(["10.0.0.10"], client, ca) == []
    assert "is not valid for" in of_member(["10.0.0.11"], client, ca)[0]
    (problem,) = of_member(["10.0.0.10"], client, ca, ETCD_CLIENT_CERT_AUTH="true")
    assert f"does not set {ca}" in problem


def test_deprecated_ca_setting_is_replaced(tmp_path: Path) -> None:
    """OpenShift wrote it up to 3.5, and etcd 3.2 accepts it. It also requires client certificates, which must stay so."""
    client, ca = "https://10.0.0.10:2379", "ETCD_PEER_TRUSTED_CA_FILE"
    (problem,) = of_member(["10.0.0.10"], client, ca, ETCD_PEER_CA_FILE="/etc/etcd/ca.crt")
    assert f"does not set {ca}" in problem
    assert problem.endswith(RENAME_CA_SETTINGS)
    file = tmp_path / "etcd.conf"
    file.write_text("ETCD_NAME=m0\nETCD_CA_FILE=/a.crt\n#ETCD_CA_FILE=\nETCD_PEER_CA_FILE=/b.crt\n")
    for _ in range(2):
        assert LocalShell().run(RENAME_CA_SETTINGS.replace(PATH, str(file)), seconds=10).exit == 0
    assert parse_conf(file.read_text()).environment == {
        "ETCD_NAME": "m0",
        "ETCD_TRUSTED_CA_FILE": "/a.crt",
        "ETCD_CLIENT_CERT_AUTH": "true",
        "ETCD_PEER_TRUSTED_CA_FILE": "/b.crt",
        "ETCD_PEER_CLIENT_CERT_AUTH": "true",
    }


PEERS = [key for key in CONF if "PEER" in key]


def test_a_member_that_would_refuse_its_own_host() -> None:
    """If this were found only after the forced start, the result could not be verified."""
    serving = certificate("leaf", "ca", ["10.0.0.10"], usages=[ExtendedKeyUsageOID.SERVER_AUTH])
    member_files = Certificates(tuple(f for f in files(serving).files if not f.setting.startswith("peer-")))
    plain = conf(0, ETCD_ADVERTISE_CLIENT_URLS="https://10.0.0.10:2379", **CONF)
    (problem,) = member_files.problems(plain, NOW)
    assert "queries this member with /etc/etcd/server.crt (ETCD_CERT_FILE)" in problem.summary
    assert "lacks clientAuth" in problem.summary
    assert replace(member_files, has_client_certificate=True).problems(plain, NOW) == []
    assert certificates.parse("etcd.auth\n").has_client_certificate
    assert of_member(["10.0.0.10"], "https://10.0.0.10:2379", *PEERS, peer="http://10.0.0.10:2380") == []

    two = [replace(f, pem=OTHER) if f.setting == "peer-trusted-ca-file" else f for f in files(serving).files]
    own = certificate("leaf", "other", ["10.0.0.10"])
    two = [replace(f, pem=own) if f.setting == "peer-cert-file" else f for f in two]
    (problem,) = Certificates(tuple(two)).problems(HTTPS, NOW)
    assert (problem.code, "/etc/etcd/server.crt" in problem.summary) == ("certificate-usage", True)
    assert problem.remedy.startswith("Name a client certificate in the inventory")
    both = certificate("leaf", "ca", ["10.0.0.10"])
    two = [replace(f, pem=both) if f.setting == "cert-file" else f for f in two]
    assert Certificates(tuple(two)).problems(HTTPS, NOW) == []


EXPIRED_CA = certificate("ca", begins=NOW - timedelta(days=3), days=1)


@pytest.mark.parametrize(
    ("signer", "intermediate", "trusted", "wrong"),
    [
        ("ca", b"", EXPIRED_CA + CA, ""),
        ("ca", b"", EXPIRED_CA, "The CA in /etc/etcd/ca.crt expired on"),
        ("other", certificate("other"), CA, ""),
        ("other", b"", CA, ".crt is not signed by a CA in /etc/etcd/ca.crt"),
        ("other", certificate("other", begins=NOW - timedelta(days=3), days=1), CA, ".crt expired on"),
    ],
    ids=["renewed CA", "expired CA", "intermediate CA", "missing intermediate", "expired intermediate"],
)
def test_one_valid_path_to_a_trusted_ca_is_enough(signer: str, intermediate: bytes, trusted: bytes, wrong: str) -> None:
    """etcd 3.3 and 3.5 accept each case that is expected to pass here."""
    member_files = files(certificate("leaf", signer, ["10.0.0.10"]) + intermediate, trusted)
    found = member_files.problems(HTTPS, NOW)
    assert bool(found) == bool(wrong)
    assert all(wrong in one.summary for one in found)


def test_replaced_and_expired_ca_is_not_reported() -> None:
    """openshift-ansible leaves it in the bundle for good, so it must not fail the daily checks."""
    leaf, soon = certificate("leaf", "ca", ["10.0.0.10"]), NOW + timedelta(days=30)
    assert files(leaf, EXPIRED_CA + CA).expiring(NOW, soon) == []
    (ending,) = {one.summary.partition(" ")[0] for one in files(leaf, certificate("ca", days=9)).expiring(NOW, soon)}
    assert ending == "/etc/etcd/ca.crt"


def test_auto_tls_needs_no_certificate_files() -> None:
    def codes(text: str) -> list[str]:
        urls = "ETCD_ADVERTISE_CLIENT_URLS=https://a:2379\nETCD_INITIAL_ADVERTISE_PEER_URLS=https://a:2380\n"
        return [problem.code for problem in Certificates(()).problems(parse_conf(urls + text), NOW)]

    assert codes("ETCD_AUTO_TLS=true\nETCD_PEER_AUTO_TLS=true\n") == []
    assert codes("ETCD_PEER_AUTO_TLS=true\n") == ["certificate-setting-missing"]


@pytest.mark.parametrize(
    ("signer", "address", "key", "code"),
    [
        ("other", "10.0.0.10", "leaf", "certificate-untrusted"),
        ("ca", "10.0.0.99", "leaf", "certificate-name-missing"),
        ("ca", "10.0.0.10", "other", "certificate-key-mismatch"),
    ],
)
def test_each_fault_of_a_certificate_has_its_own_code(signer: str, address: str, key: str, code: str) -> None:
    found = files(certificate("leaf", signer, [address]), key=key).problems(HTTPS, NOW)
    assert {problem.code for problem in found} == {code}
