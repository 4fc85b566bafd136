"""The certificate commands give the same results with this machine's OpenSSL and with RHEL 7's 1.0.2k.

The peer is a real etcd 3.2 on loopback.
"""

import os
import shlex
import shutil
import socket
import subprocess
from datetime import UTC, datetime, timedelta

import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import rsa
from cryptography.x509.oid import NameOID

from lab import binaries, pki, rhel7, wait
from requorum.etcd.tls.certificates import PAIRS, CertificateFile, Certificates
from requorum.hosts.facts.network import peers
from requorum.hosts.facts.pki import ca
from requorum.hosts.facts.pki.certificate_requests import FOLDER
from requorum.hosts.facts.shell import CTL
from requorum.hosts.procedures.certificates.changes import InstallCertificates, MakeRequest, SignWithKey, signed_path
from requorum.hosts.procedures.certificates.fixture import _handshake_script
from requorum.run.change import ChangeFailedError
from tests.unit import ca_folder
from tests.unit.ca_folder import JOINER, NAMES
from tests.unit.cluster_pki import ROOT
from tests.unit.hosts.procedures.certificates.installs import CERT, install, prepare_signed
from tests.unit.hosts.procedures.certificates.kubeadm_node import Node
from tests.unit.hosts.procedures.certificates.served_chains import check_presented_chain
from tests.unit.hosts.procedures.certificates.shapes import SEPARATE, Member, check_content_is_kept
from tests.unit.local_shell import LocalShell

pytestmark = pytest.mark.skipif(os.geteuid() != 0, reason="needs root: the programs are kept with the lab's")


@pytest.fixture(params=["installed", "1.0.2k"])
def programs(request):
    """Return the directory to put first in PATH, if any."""
    return None if request.param == "installed" else rhel7.programs() / "bin"


def ca_certificate(name, key, issuer, issuer_key, days):
    def named(text):
        return x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, text)])

    begins = datetime.now(UTC) - timedelta(days=2)
    builder = x509.CertificateBuilder(
        named(issuer), named(name), key.public_key(), x509.random_serial_number(), begins, begins + timedelta(days)
    ).add_extension(x509.BasicConstraints(ca=True, path_length=None), critical=True)
    if name != "other":  # that one is like the CA of an old kubeadm
        builder = builder.add_extension(x509.SubjectKeyIdentifier.from_public_key(key.public_key()), critical=False)
    return builder.sign(issuer_key, hashes.SHA256()).public_bytes(serialization.Encoding.PEM).decode()


@pytest.fixture(scope="module")
def files(tmp_path_factory):
    """Return a directory with three CAs, of which `root` has signed `middle`, and with certificates from each."""
    directory = tmp_path_factory.mktemp("certificates")
    issuers = {"root": "root", "middle": "root", "other": "other"}
    keys = {name: rsa.generate_private_key(65537, 2048) for name in issuers}
    plain = (serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption())
    for name, issuer in issuers.items():
        (own := directory / name).mkdir()
        (own / "ca.key").write_bytes(keys[name].private_bytes(*plain))
        (own / "ca.crt").write_text(ca_certificate(name, keys[name], issuer, keys[issuer], 9))
        pki.make_certificate(own, own / "peer", 1, "peer", "IP:127.0.0.1", "serverAuth,clientAuth")
    with (directory / "middle/peer.crt").open("a") as chain:
        chain.write((directory / "middle/ca.crt").read_text())
    (directory / "sha512").mkdir()
    shutil.copy(directory / "root/peer.key", directory / "sha512")
    peer = x509.load_pem_x509_certificate((directory / "root/peer.crt").read_bytes())
    dates = (peer.not_valid_before_utc, peer.not_valid_after_utc)
    again = x509.CertificateBuilder(peer.issuer, peer.subject, peer.public_key(), 2, *dates, list(peer.extensions))
    signed = again.sign(keys["root"], hashes.SHA512())
    (directory / "sha512/peer.crt").write_bytes(signed.public_bytes(serialization.Encoding.PEM))
    expired = ca_certificate("root", keys["root"], "root", keys["root"], 1)
    (directory / "expired.crt").write_text(expired)
    (directory / "renewed.crt").write_text(expired + (directory / "root/ca.crt").read_text())
    return directory


@pytest.fixture(scope="module")
def port(files):
    """Run an etcd that trusts `root`, and return its peer port. It listens at 127.0.0.2 too, which its certificate lacks."""
    with socket.create_server(("127.0.0.1", 0)) as peer, socket.create_server(("127.0.0.1", 0)) as client:
        peer_port, client_port = peer.getsockname()[1], client.getsockname()[1]
    url, client_url = f"https://127.0.0.1:{peer_port}", f"http://127.0.0.1:{client_port}"
    settings = {
        "data-dir": files / "data",
        "listen-peer-urls": f"{url},https://127.0.0.2:{peer_port}",
        "initial-advertise-peer-urls": url,
        "initial-cluster": f"default={url}",
        "listen-client-urls": client_url,
        "advertise-client-urls": client_url,
        "peer-cert-file": files / "root/peer.crt",
        "peer-key-file": files / "root/peer.key",
        "peer-trusted-ca-file": files / "root/ca.crt",
        "peer-client-cert-auth": "true",
    }
    log = files / "etcd.log"
    words = [f"{binaries.directory('3.2')}/etcd", *(f"--{name}={value}" for name, value in settings.items())]
    with log.open("w") as output, subprocess.Popen(words, stderr=output) as etcd:
        try:
            wait.until(lambda: "serving insecure client requests" in log.read_text(), "etcd serves", 30)
            yield peer_port
        finally:
            etcd.kill()


CONNECTIONS = {
    "good certificates": ("127.0.0.1", "root/ca.crt", "root", ""),
    "a certificate that is signed with SHA-512": ("127.0.0.1", "root/ca.crt", "sha512", ""),
    "a good chain": ("127.0.0.1", "root/ca.crt", "middle", ""),
    "a renewed CA after the expired one": ("127.0.0.1", "renewed.crt", "root", ""),
    "an expired CA": ("127.0.0.1", "expired.crt", "root", "expired"),
    "the peer has another CA": ("127.0.0.1", "other/ca.crt", "root", "certificate"),
    "this host has another CA": ("127.0.0.1", "root/ca.crt", "other", "certificate"),
    "the peer's certificate lacks the address": ("127.0.0.2", "root/ca.crt", "root", "IP address mismatch"),
}
connections = pytest.mark.parametrize(("address", "trusted", "own", "reason"), CONNECTIONS.values(), ids=CONNECTIONS)


@connections
def test_the_peer_probe(programs, files, port, address, trusted, own, reason):
    paths = (files / trusted, files / own / "peer.crt", files / own / "peer.key")
    ask = shlex.join(["ask", f"https://{address}:{port}", *map(str, paths)])
    said = LocalShell(programs).run(f"pid=0{peers.ASK}{ask}", seconds=30).stdout
    assert said.split()[0] == ("REJECTED" if reason else "ANSWERED"), said
    assert reason in said


@connections
def test_the_handshake_before_a_join(programs, files, port, address, trusted, own, reason):
    peer = PAIRS["peer"]
    paths = {peer.ca: files / trusted, peer.cert: files / own / "peer.crt", peer.key: files / own / "peer.key"}
    found = tuple(CertificateFile(setting, str(path), True, path.read_bytes()) for setting, path in paths.items())
    script = _handshake_script(f"https://{address}:{port}", Certificates(found))
    said = LocalShell(programs).run(script, seconds=30).stdout
    assert bool(said) == bool(reason), said


@pytest.mark.parametrize(
    ("trusted", "certificate", "is_signed"),
    [
        ("root/ca.crt", "root/peer.crt", True),
        ("root/ca.crt", "middle/peer.crt", True),
        ("renewed.crt", "root/peer.crt", True),
        ("expired.crt", "root/peer.crt", False),
        ("root/ca.crt", "other/peer.crt", False),
        ("root/ca.crt", "other/ca.crt", False),
    ],
)
def test_the_choice_of_a_client_certificate(programs, files, trusted, certificate, is_signed):
    said = LocalShell(programs).run(f"{CTL}\nis_signed {files / trusted} {files / certificate}", seconds=30)
    assert (said.exit == 0) == is_signed, said


@pytest.fixture
def place(programs, tmp_path):
    made = ca_folder.make(tmp_path)
    made.shell.stands_in = programs
    return made


def test_a_certificate_from_the_installers_ca_is_installed(place):
    prepare_signed(place)
    assert install().do(place.shell)
    assert place.read(CERT) == "".join(place.read(f"{ca.ISSUED}/01.pem").partition("-----BEGIN")[1:])


@pytest.mark.parametrize("signer", ["root", "other"])
def test_a_certificate_from_kubeadms_ca_is_installed(programs, files, tmp_path, signer):
    node = Node(programs, root=tmp_path)
    MakeRequest(JOINER, "peer", JOINER, NAMES).do(node)
    request, trusted = node.path(f"{FOLDER}/peer.csr").read_text(), files / signer / "ca.crt"
    SignWithKey(JOINER, str(files / signer / "ca.key"), trusted.read_text(), JOINER, NAMES, request).do(node)
    node.path(signed_path(request)).rename(node.path(f"{FOLDER}/peer.crt"))
    InstallCertificates(JOINER, (("peer.crt", CERT),), (("peer", str(trusted)),), "root", "/etc/etcd/aside").do(node)
    assert x509.load_pem_x509_certificate(node.path(CERT).read_bytes()).issuer.rfc4514_string() == f"CN={signer}"


def test_an_unrelated_self_signed_certificate_is_not_installed(place, files):
    prepare_signed(place)
    for suffix in ("crt", "key"):
        place.path(f"{FOLDER}/peer.{suffix}").write_text((files / f"other/ca.{suffix}").read_text())
    with pytest.raises(ChangeFailedError, match=r"self.signed certificate"):
        install().do(place.shell)
    assert not place.path(CERT).exists()


@pytest.mark.parametrize("has_database", [True, False])
def test_a_renewal_keeps_what_the_certificate_had(programs, tmp_path, has_database):
    member = Member(tmp_path, SEPARATE)
    member.stands_in = programs
    check_content_is_kept(member, has_database, ROOT.pem, 10)


@pytest.mark.parametrize("presents_chain", [True, False])
def test_the_presented_chain_is_verified(programs, tmp_path, monkeypatch, presents_chain):
    check_presented_chain(presents_chain, tmp_path, monkeypatch, LocalShell(programs))
