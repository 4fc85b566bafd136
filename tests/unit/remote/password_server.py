"""A fake SSH server for password logins, which a real sshd checks only against the machine's accounts.

It refuses every key and every session. tests/rehearsal/hosts/test_passwords.py uses the real sshd.
"""

import socket
import threading
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field
from pathlib import Path

import paramiko

from requorum.inventory import EtcdHost, Ssh
from tests.unit.remote.loopback_sshd import NAME, keygen, public

PASSWORD = "open-sesame-é"


@dataclass
class PasswordServer:
    """The server's settings, and the passwords that it has received."""

    port: int
    known_hosts: Path
    methods: str = "publickey,password"
    prompts: tuple[str, ...] = ("Password: ",)
    max_keys: int = 6
    """After this many keys it closes the connection, as MaxAuthTries does."""
    received: list[str] = field(default_factory=list, repr=False)

    def host(self) -> EtcdHost:
        return EtcdHost(NAME, "127.0.0.1", False, Ssh(user="ops", port=self.port, known_hosts=self.known_hosts))


class _Login(paramiko.ServerInterface):
    def __init__(self, server: PasswordServer, sock: socket.socket) -> None:
        self.server, self.sock, self.keys, self.prompts = server, sock, 0, list(server.prompts)

    def get_allowed_auths(self, username: str) -> str:
        return self.server.methods

    def check_auth_publickey(self, username: str, key: paramiko.PKey) -> int:
        self.keys += 1
        if self.keys >= self.server.max_keys:
            self.sock.shutdown(socket.SHUT_RDWR)
        return paramiko.AUTH_FAILED

    def check_auth_password(self, username: str, password: str) -> int:
        self.server.received.append(password)
        is_right = "password" in self.server.methods and password == PASSWORD
        return paramiko.AUTH_SUCCESSFUL if is_right else paramiko.AUTH_FAILED

    def check_auth_interactive(self, username: str, submethods: str) -> paramiko.InteractiveQuery:
        return paramiko.InteractiveQuery("", "", (self.prompts.pop(0), False))

    def check_auth_interactive_response(self, responses: list[str]) -> int | paramiko.InteractiveQuery:
        self.server.received += responses
        if self.prompts:
            return self.check_auth_interactive("", "")
        return paramiko.AUTH_SUCCESSFUL if responses == [PASSWORD] else paramiko.AUTH_FAILED


@contextmanager
def password_server(directory: Path) -> Iterator[PasswordServer]:
    host_key = keygen(directory / "password_host")

    def serve() -> None:
        with suppress(OSError):
            while True:
                sock = listening.accept()[0]
                transport = paramiko.Transport(sock)
                transport.daemon = True
                transport.add_server_key(paramiko.PKey.from_path(host_key))
                transport.start_server(threading.Event(), _Login(server, sock))

    with socket.create_server(("127.0.0.1", 0)) as listening:
        server = PasswordServer(listening.getsockname()[1], directory / "password_known_hosts")
        server.known_hosts.write_text(f"[127.0.0.1]:{server.port} {public(host_key)}\n")
        threading.Thread(target=serve, daemon=True).start()
        try:
            yield server
        finally:
            listening.shutdown(socket.SHUT_RDWR)
