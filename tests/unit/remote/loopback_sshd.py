"""A real sshd on loopback, with its own keys and port."""

import getpass
import os
import shutil
import socket
import subprocess
import time
from collections.abc import Callable
from dataclasses import dataclass, replace
from pathlib import Path

import pytest

from requorum.inventory import EtcdHost, Ssh
from tests.ports import free_port

NAME = "etcd-0.example.com"

Start = Callable[..., "Sshd"]


def keygen(file: Path, kind: str = "ed25519", passphrase: str = "") -> Path:
    subprocess.run(["ssh-keygen", "-q", "-t", kind, "-N", passphrase, "-f", str(file)], check=True)
    return file


def public(file: Path) -> str:
    return " ".join(Path(f"{file}.pub").read_text().split()[:2])


def fingerprint(file: Path) -> str:
    shown = subprocess.run(["ssh-keygen", "-lf", f"{file}.pub"], check=True, capture_output=True, text=True).stdout
    return shown.split()[1]


def becomes_true(condition: Callable[[], bool], seconds: float = 10) -> bool:
    until = time.monotonic() + seconds
    while not condition():
        if time.monotonic() > until:
            return False
        time.sleep(0.02)
    return True


@dataclass(frozen=True)
class Sshd:
    """A running sshd. `directory` contains its keys, and `user_key` is the key that it accepts."""

    directory: Path
    port: int
    user_key: Path
    host_key: Path
    known_hosts: Path
    process: subprocess.Popen[bytes]

    def host(self, **changes: object) -> EtcdHost:
        ssh = Ssh(user=getpass.getuser(), port=self.port, identity_file=self.user_key, known_hosts=self.known_hosts)
        return EtcdHost(NAME, "127.0.0.1", False, replace(ssh, **changes))  # type: ignore[arg-type]


def launch(
    directory: Path,
    *,
    config: str = "",
    force: str = "",
    keys: tuple[str, ...] = ("ed25519",),
    own_key: Path | None = None,
) -> Sshd:
    """Start a server. `force` is shell code to run before each command; `config` is added to sshd_config.

    It gets a new host key of each type in `keys`, and `own_key`.
    """
    program = shutil.which("sshd") or "/usr/sbin/sshd"
    if not Path(program).exists() or shutil.which("ssh-keygen") is None:
        pytest.fail("This test needs sshd. Install it with: apt-get install openssh-server")
    if os.geteuid() == 0:
        Path("/run/sshd").mkdir(mode=0o755, exist_ok=True)  # sshd's privilege separation needs it
    host_keys = [keygen(directory / f"host_{kind}", kind) for kind in keys] + ([own_key] if own_key else [])
    user_key = keygen(directory / "id")
    port = free_port()
    (directory / "authorized_keys").write_text(public(user_key) + "\n")
    (directory / "known_hosts").write_text(f"[127.0.0.1]:{port} {public(host_keys[0])}\n")
    lines = [
        f"Port {port}", "ListenAddress 127.0.0.1", "StrictModes no", "UsePAM no", "PidFile none",
        "PermitRootLogin prohibit-password", "PasswordAuthentication no", "KbdInteractiveAuthentication no",
        "SetEnv SHLVL=5",  # keeps bash from reading the current user's ~/.bashrc
        f"AuthorizedKeysFile {directory / 'authorized_keys'}", *(f"HostKey {key}" for key in host_keys), config,
    ]  # fmt: skip
    if force:
        (directory / "force").write_text(f'#!/bin/bash\n{force}\nexec /bin/bash -c "$SSH_ORIGINAL_COMMAND"\n')
        (directory / "force").chmod(0o755)
        lines.append(f"ForceCommand {directory / 'force'}")
    (directory / "config").write_text("\n".join(lines) + "\n")
    with (directory / "log").open("wb") as log:
        process = subprocess.Popen([program, "-D", "-e", "-f", str(directory / "config")], stderr=log)

    def listens() -> bool:
        with socket.socket() as sock:
            return sock.connect_ex(("127.0.0.1", port)) == 0

    if not becomes_true(listens):
        raise RuntimeError(f"sshd does not listen: {(directory / 'log').read_text()}")
    return Sshd(directory, port, user_key, host_keys[0], directory / "known_hosts", process)
