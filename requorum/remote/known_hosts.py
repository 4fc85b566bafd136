"""Read OpenSSH known_hosts files strictly (sshd(8), SSH_KNOWN_HOSTS FILE FORMAT)."""

from __future__ import annotations

import base64
import binascii
import fnmatch
import hashlib
import hmac
from collections.abc import Iterable
from dataclasses import dataclass
from pathlib import Path

DEFAULT_FILES = (
    Path("~/.ssh/known_hosts"),
    Path("~/.ssh/known_hosts2"),
    Path("/etc/ssh/ssh_known_hosts"),
    Path("/etc/ssh/ssh_known_hosts2"),
)


@dataclass(frozen=True, slots=True)
class KnownKey:
    """One host key from a known_hosts file, and where it was found."""

    type: str
    blob: bytes
    revoked: bool
    file: Path
    line: int


@dataclass(frozen=True, slots=True)
class KnownKeys:
    """The keys known for `name`, spelled as in the files: ``host``, or ``[host]:port`` if the port is not 22."""

    name: str
    keys: tuple[KnownKey, ...]


def fingerprint(blob: bytes) -> str:
    """Return the key's fingerprint as `ssh-keygen -l` shows it: ``SHA256:...``."""
    return "SHA256:" + base64.b64encode(hashlib.sha256(blob).digest()).decode().rstrip("=")


def with_port(name: str, port: int) -> str:
    """Return the host as it is spelled in known_hosts files."""
    return name if port == 22 else f"[{name}]:{port}"


def _matches(patterns: str, name: str) -> bool:
    if patterns.startswith("|1|"):
        salt, _, digest = patterns[3:].partition("|")
        try:
            expected, key = base64.b64decode(digest), base64.b64decode(salt)
        except binascii.Error:
            return False
        return hmac.compare_digest(hmac.new(key, name.encode(), hashlib.sha1).digest(), expected)
    found = False
    for pattern in patterns.lower().split(","):
        # Only * and ? are wildcards in these files; a [ begins a host with a port.
        glob = pattern.removeprefix("!").replace("[", "[[]")
        if fnmatch.fnmatchcase(name, glob):
            if pattern.startswith("!"):
                return False
            found = True
    return found


def _keys(file: Path, name: str) -> Iterable[KnownKey]:
    try:
        lines = file.read_text(encoding="utf-8", errors="replace").splitlines()
    except FileNotFoundError:
        return  # the default files need not exist; the inventory has checked the one it names
    for number, line in enumerate(lines, start=1):
        columns = line.split()
        if not columns or columns[0].startswith("#"):
            continue
        marker = columns.pop(0) if columns[0].startswith("@") else ""
        # Host certificates are not supported: a line for a CA says nothing about the host's own key.
        if marker not in ("", "@revoked") or len(columns) < 3 or not _matches(columns[0], name):
            continue
        try:
            blob = base64.b64decode(columns[2], validate=True)
        except binascii.Error:
            continue  # as OpenSSH does: ignore a damaged line; a host without a valid key is refused
        yield KnownKey(columns[1], blob, marker == "@revoked", file, number)


def lookup(files: Iterable[Path], names: Iterable[str], port: int) -> KnownKeys | None:
    """Return the keys of the first of `names` that has any, or None.

    Only that name counts, as with OpenSSH's HostKeyAlias. If an address has moved to another known host, that host's
    key must not be accepted for the intended one. As in OpenSSH, an entry without a port is used if there is none for a
    non-standard port.

    Raises OSError if a file exists but cannot be read.
    """
    paths = [file.expanduser() for file in files]
    for name in names:
        for known_as in dict.fromkeys((with_port(name.lower(), port), name.lower())):
            keys = tuple(key for path in paths for key in _keys(path, known_as))
            if keys:
                return KnownKeys(known_as, keys)
    return None
