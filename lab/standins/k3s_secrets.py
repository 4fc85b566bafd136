"""The token, certificates and bootstrap data of the fake k3s.

The bootstrap data is the files that all servers share, with the times at which they were written. etcd stores it under
a key that is named after the token's password, and encrypted with that password. Its format is not k3s's.
"""

from __future__ import annotations

import hashlib
import json
import os
import re
import secrets
import subprocess
from dataclasses import dataclass
from pathlib import Path

AUTHORITIES = ("tls/server-ca", "tls/etcd/server-ca", "tls/etcd/peer-ca")
SHARED = (*(f"{ca}.{kind}" for ca in AUTHORITIES for kind in ("crt", "key")), "cred/passwd", "cred/ipsec.psk")
SIGNED_BY = {
    "tls/serving-kube-apiserver": "tls/server-ca",
    "tls/etcd/client": "tls/etcd/server-ca",
    "tls/etcd/server-client": "tls/etcd/server-ca",
    "tls/etcd/peer-server-client": "tls/etcd/peer-ca",
}
CLOCK_SKEW_SECONDS = 3

Bootstrap = dict[str, tuple[str, float]]
"""The text and modification time of each shared file."""

_CIPHER = ("enc", "-aes-256-cbc", "-pbkdf2", "-a", "-A", "-pass", "env:PASSWORD")
# The key and the value of a record are adjacent in etcd's database, with three numbers between them.
_STORED = re.compile(rb"(/bootstrap/[0-9a-f]{12}).{1,40}?<(U2FsdGVk[A-Za-z0-9+/=]+)>", re.DOTALL)


@dataclass(frozen=True, slots=True)
class Token:
    """A token, which is written as `K10<CA hash>::server:<password>` or as the password alone."""

    password: str
    ca_hash: str = ""

    @classmethod
    def parse(cls, text: str) -> Token:
        full = re.fullmatch(r"K10([0-9a-f]*)::[^:]*:(.*)", text.strip())
        return cls(full[2], full[1]) if full else cls(text.strip())

    @property
    def key(self) -> str:
        """The name of etcd's key for the bootstrap data."""
        return f"/bootstrap/{sha256(self.password)[:12]}"


def sha256(text: str) -> str:
    return hashlib.sha256(text.encode()).hexdigest()


def generate(home: Path, address: str, password: str, agent_token: str) -> str:
    """Create the missing files in the server's directory, and renew certificates that are expired or of another CA.

    Return the password in force: the given one, else that in cred/passwd, else a new one.
    """
    for directory in ("tls/etcd", "cred"):
        (home / directory).mkdir(parents=True, exist_ok=True)
    for name in AUTHORITIES:
        if not (home / f"{name}.crt").exists():
            _make_certificate(home / name)
    for name, authority in SIGNED_BY.items():
        ca = home / authority
        verify = ["openssl", "verify", "-CAfile", f"{ca}.crt", f"{home / name}.crt"]
        if subprocess.run(verify, capture_output=True, check=False).returncode:
            signer = ["-CA", f"{ca}.crt", "-CAkey", f"{ca}.key", "-addext", "basicConstraints=CA:FALSE"]
            _make_certificate(home / name, *signer, "-addext", f"subjectAltName=IP:127.0.0.1,IP:{address}")
    if not (home / "cred/ipsec.psk").exists():
        (home / "cred/ipsec.psk").write_text(f"{secrets.token_hex(48)}\n")
    passwd = home / "cred/passwd"
    present = passwd.read_text() if passwd.exists() else ""
    password = password or present.partition(",")[0] or secrets.token_hex(16)
    wanted = f"{password},server,server,k3s:server\n{agent_token or password},node,node,k3s:agent\n"
    if wanted != present:
        passwd.write_text(wanted)
    return password


def write_token(home: Path, password: str) -> None:
    ca_hash = sha256((home / "tls/server-ca.crt").read_text())
    (home / "token").write_text(f"K10{ca_hash}::server:{password}\n")
    if not (home / "node-token").is_symlink():
        (home / "node-token").symlink_to(home / "token")


def read_shared(home: Path) -> Bootstrap:
    return {name: ((home / name).read_text(), (home / name).stat().st_mtime) for name in SHARED}


def write_shared(home: Path, bootstrap: Bootstrap) -> None:
    for name, (text, modified) in bootstrap.items():
        path = home / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(text)
        os.utime(path, (modified, modified))


def newer_on_disk(home: Path, bootstrap: Bootstrap) -> list[str]:
    """Return the shared files that differ from the cluster's, and were written later."""
    newer = []
    for name, (text, modified) in bootstrap.items():
        path = home / name
        if path.exists() and path.read_text() != text and path.stat().st_mtime - modified >= CLOCK_SKEW_SECONDS:
            newer.append(str(path))
    return newer


def encrypt(bootstrap: Bootstrap, password: str) -> str:
    return f"<{_openssl(*_CIPHER, stdin=json.dumps(bootstrap), password=password).strip()}>"


def decrypt(stored: str, password: str) -> Bootstrap:
    bootstrap: Bootstrap = json.loads(_openssl(*_CIPHER, "-d", stdin=stored, password=password))
    return bootstrap


def find_stored(database: Path) -> dict[str, str]:
    """Return the encrypted bootstrap data by key. This searches the file's bytes, where k3s would open a copy."""
    return {key.decode(): value.decode() for key, value in _STORED.findall(database.read_bytes())}


def _make_certificate(stem: Path, *options: str) -> None:
    key = ["-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-keyout", f"{stem}.key"]
    certificate = ["-subj", f"/CN={stem.parent.name}-{stem.name}", "-days", "365", "-out", f"{stem}.crt"]
    _openssl("req", "-x509", *key, *certificate, *options)


def _openssl(*words: str, stdin: str = "", password: str = "") -> str:
    variables = {**os.environ, "PASSWORD": password}
    done = subprocess.run(["openssl", *words], input=stdin, env=variables, capture_output=True, text=True, check=True)
    return done.stdout
