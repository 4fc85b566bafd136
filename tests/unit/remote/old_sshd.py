"""A strict fake of the login with a key in OpenSSH before 7.8. No package of such a release is available to the tests.

As `userauth_pubkey` of those releases does, it refuses an algorithm whose name it does not know, and lets the signature
name its own hash. It trusts every key, and refuses every session.
"""

import socket
import threading
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field
from pathlib import Path

import paramiko
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import padding
from cryptography.hazmat.primitives.serialization import load_ssh_public_key
from paramiko.auth_handler import AuthHandler
from paramiko.common import cMSG_USERAUTH_PK_OK, cMSG_USERAUTH_REQUEST

from requorum.inventory import EtcdHost, Ssh
from requorum.remote import certificate
from tests.unit.remote.loopback_sshd import NAME, keygen, public

_SHA2 = {"rsa-sha2-256": hashes.SHA256(), "rsa-sha2-512": hashes.SHA512()}


@dataclass
class FakeOldSshd:
    release: str
    port: int
    known_hosts: Path
    logins: list[tuple[str, str]] = field(default_factory=list)
    """The algorithm of each accepted request, and that of its signature."""

    @property
    def hashes(self) -> dict[str, hashes.HashAlgorithm]:
        return {"ssh-rsa": hashes.SHA1(), **(_SHA2 if self.release >= "7.2" else {})}

    def host(self, key: Path | None) -> EtcdHost:
        ssh = Ssh(user="ops", port=self.port, known_hosts=self.known_hosts, identity_file=key)
        return EtcdHost(NAME, "127.0.0.1", False, ssh)


class _Keys(paramiko.ServerInterface):
    def get_allowed_auths(self, username: str) -> str:
        return "publickey"


class _Login(AuthHandler):
    def __init__(self, transport: paramiko.Transport, server: FakeOldSshd) -> None:
        super().__init__(transport)
        self.server = server

    def _parse_userauth_request(self, request: paramiko.Message) -> None:
        user, _service, method = request.get_text(), request.get_text(), request.get_text()
        if method != "publickey":
            self._send_auth_result(user, method, paramiko.AUTH_FAILED)
            return
        is_signed, algorithm, blob = request.get_boolean(), request.get_text(), request.get_binary()
        if algorithm not in (certificate.RSA, *self.server.hashes):
            self._send_auth_result(user, method, paramiko.AUTH_FAILED)
        elif not is_signed:
            accepted = paramiko.Message()
            accepted.add_byte(cMSG_USERAUTH_PK_OK)
            accepted.add(algorithm, blob)
            self.transport._send_message(accepted)
        else:
            is_valid = self._verify(request, algorithm, blob)
            self._send_auth_result(user, method, paramiko.AUTH_SUCCESSFUL if is_valid else paramiko.AUTH_FAILED)

    def _verify(self, request: paramiko.Message, algorithm: str, blob: bytes) -> bool:
        session = paramiko.Message().add_string(self.transport.session_id).asbytes()
        signed = session + cMSG_USERAUTH_REQUEST + request.get_so_far()
        signature = paramiko.Message(request.get_binary())
        signed_with = signature.get_text()
        if signed_with not in self.server.hashes:
            return False
        key = load_ssh_public_key(certificate.as_line(certificate.plain_key(blob)).encode())
        key.verify(signature.get_binary(), signed, padding.PKCS1v15(), self.server.hashes[signed_with])
        self.server.logins.append((algorithm, signed_with))
        return True


@contextmanager
def fake_old_sshd(directory: Path, release: str) -> Iterator[FakeOldSshd]:
    host_key = keygen(directory / "old_host")

    def serve() -> None:
        with suppress(OSError):
            while True:
                transport = paramiko.Transport(listening.accept()[0], server_sig_algs=release >= "7.2")
                transport.daemon = True
                transport.local_version = f"SSH-2.0-OpenSSH_{release}"
                transport.auth_handler = _Login(transport, server)
                transport.add_server_key(paramiko.PKey.from_path(host_key))
                transport.start_server(threading.Event(), _Keys())

    with socket.create_server(("127.0.0.1", 0)) as listening:
        server = FakeOldSshd(release, listening.getsockname()[1], directory / "old_known_hosts")
        server.known_hosts.write_text(f"[127.0.0.1]:{server.port} {public(host_key)}\n")
        threading.Thread(target=serve, daemon=True).start()
        try:
            yield server
        finally:
            listening.shutdown(socket.SHUT_RDWR)
