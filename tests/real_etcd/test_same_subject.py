"""A member's certificate may have the subject of its CA. Real etcd and etcdctl decide which connections work."""

import os
import shlex
import socket
import subprocess

import pytest
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat

from lab import binaries, rhel7, wait
from requorum.etcd.tls.certificates import PAIRS, CertificateFile, Certificates
from requorum.hosts.facts.network import peers
from requorum.hosts.facts.shell import IS_SIGNED
from requorum.hosts.procedures.certificates.fixture import _handshake_script
from tests.real_etcd.issuing import NEW_KEY, issue
from tests.unit.local_shell import LocalShell

pytestmark = pytest.mark.skipif(os.geteuid() != 0, reason="needs root: the programs are kept with the lab's")


@pytest.fixture(scope="module", params=["rsa", "ecdsa"])
def files(request, tmp_path_factory):
    """Return a directory of certificates that all have the same subject."""
    directory = tmp_path_factory.mktemp("certificates")
    new_key = NEW_KEY[request.param]
    for name in ("good", "other"):
        ca_key = new_key()
        (directory / f"{name}-ca.crt").write_bytes(issue(ca_key, ca_key))
        (directory / f"{name}-expired-ca.crt").write_bytes(issue(ca_key, ca_key, days=1))
        for member in (name, f"{name}-server"):
            key = new_key()
            (directory / f"{member}.crt").write_bytes(issue(key, ca_key))
            (directory / f"{member}.key").write_bytes(
                key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption())
            )
    both = (directory / "other-ca.crt").read_text() + (directory / "good-ca.crt").read_text()
    (directory / "both.crt").write_text(both)
    return directory


@pytest.fixture(scope="module")
def ports(files):
    """Run an etcd with the same certificate for peers and clients. It listens at 127.0.0.2 too, which the certificate lacks."""
    with socket.create_server(("127.0.0.1", 0)) as peer, socket.create_server(("127.0.0.1", 0)) as client:
        ports = {"peer": peer.getsockname()[1], "client": client.getsockname()[1]}
    words = [f"{binaries.directory('3.2')}/etcd", f"--data-dir={files}/data", "--enable-v2"]
    words.append(f"--advertise-client-urls=https://127.0.0.1:{ports['client']}")
    for kind, prefix in (("peer", "--peer-"), ("client", "--")):
        words += [
            f"--listen-{kind}-urls=https://127.0.0.1:{ports[kind]},https://127.0.0.2:{ports[kind]}",
            f"{prefix}cert-file={files}/good-server.crt",
            f"{prefix}key-file={files}/good-server.key",
            f"{prefix}trusted-ca-file={files}/good-ca.crt",
            f"{prefix}client-cert-auth",
        ]
    log = files / "etcd.log"
    with log.open("w") as output, subprocess.Popen(words, stderr=output) as etcd:
        try:
            wait.until(lambda: log.read_text().count("serving client requests") == 2, "etcd serves", 30)
            yield ports
        finally:
            etcd.kill()


@pytest.fixture(params=["installed", "1.0.2k"])
def shell(request):
    if request.param == "installed":
        return LocalShell()
    return LocalShell(rhel7.programs() / "bin")


CONNECTIONS = {
    "good certificates": ("127.0.0.1", "good-ca.crt", "good", ""),
    "the second CA of a bundle": ("127.0.0.1", "both.crt", "good", ""),
    "an expired CA": ("127.0.0.1", "good-expired-ca.crt", "good", "certificate"),
    "the peer has another CA": ("127.0.0.1", "other-ca.crt", "good", "certificate"),
    "this host has another CA": ("127.0.0.1", "good-ca.crt", "other", "certificate"),
    "the peer's certificate lacks the address": ("127.0.0.2", "good-ca.crt", "good", "IP address mismatch"),
}
connections = pytest.mark.parametrize(("address", "trusted", "own", "reason"), CONNECTIONS.values(), ids=CONNECTIONS)


@connections
def test_etcdctl_confirms_what_is_expected(files, ports, address, trusted, own, reason):
    words = [f"{binaries.directory('3.2')}/etcdctl", f"--endpoints=https://{address}:{ports['client']}"]
    words += [f"--ca-file={trusted}", f"--cert-file={own}.crt", f"--key-file={own}.key", "--no-sync", "ls"]
    # The v2 client reports a failed handshake at once.
    result = subprocess.run(
        words, cwd=files, env={"ETCDCTL_API": "2"}, capture_output=True, text=True, timeout=30, check=False
    )
    assert (result.returncode != 0) == bool(reason), result.stderr


@connections
def test_the_peer_probe(shell, files, ports, address, trusted, own, reason):
    ask = shlex.join(["ask", f"https://{address}:{ports['peer']}", trusted, f"{own}.crt", f"{own}.key"])
    output = shell.run(f"cd {files}; pid=0{peers.ASK}{ask}").stdout
    assert output.split()[0] == ("REJECTED" if reason else "ANSWERED"), output
    assert reason in output


@connections
def test_the_handshake_before_a_join(shell, files, ports, address, trusted, own, reason):
    peer = PAIRS["peer"]
    paths = {peer.ca: files / trusted, peer.cert: files / f"{own}.crt", peer.key: files / f"{own}.key"}
    certificates = tuple(
        CertificateFile(setting, str(path), True, path.read_bytes()) for setting, path in paths.items()
    )
    output = shell.run(_handshake_script(f"https://{address}:{ports['peer']}", Certificates(certificates))).stdout
    assert bool(output) == bool(reason), output


@pytest.mark.parametrize(
    ("trusted", "is_signed"),
    [("good-ca.crt", True), ("both.crt", True), ("other-ca.crt", False), ("good-expired-ca.crt", False)],
)
def test_the_choice_of_a_client_certificate(shell, files, trusted, is_signed):
    result = shell.run(f"{IS_SIGNED}cd {files}; is_signed {trusted} good.crt")
    assert (result.exit == 0) == is_signed
