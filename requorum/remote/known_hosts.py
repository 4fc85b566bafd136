"""Read OpenSSH known_hosts files strictly (sshd(8), SSH_KNOWN_HOSTS FILE FORMAT)."""

from __future__ import annotations

import base64
import binascii
import fnmatch
import hashlib
import hmac
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from pathlib import Path

_REVOKED, _AUTHORITY = "@revoked", "@cert-authority"


@dataclass(frozen=True, slots=True)
class KnownKey:
    """One host key from a known_hosts file, and where it was found."""

    type: str
    blob: bytes
    marker: str
    """``@revoked``, ``@cert-authority`` or empty."""
    file: Path
    line: int


@dataclass(frozen=True, slots=True)
class KnownKeys:
    """What the known_hosts files contain for one host."""

    name: str
    """The name that `keys` are known for, spelled as in the files: ``host``, or ``[host]:port``."""
    keys: tuple[KnownKey, ...]
    authorities: tuple[tuple[str, KnownKey], ...]
    """The certificate authorities, each with the host's name that it is trusted for."""
    revoked: tuple[KnownKey, ...]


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
        if marker not in ("", _REVOKED, _AUTHORITY) or len(columns) < 3 or not _matches(columns[0], name):
            continue
        try:
            blob = base64.b64decode(columns[2], validate=True)
        except binascii.Error:
            continue  # as OpenSSH does: ignore a damaged line; a host without a valid key is refused
        yield KnownKey(columns[1], blob, marker, file, number)


def lookup(files: Sequence[Path], names: Iterable[str], port: int) -> KnownKeys:
    """Return what is known for a host that has these names.

    Trust ends with the first name that has keys of its own, as with OpenSSH's HostKeyAlias. If an address has moved to
    another known host, that host's key must not be accepted for the intended one. A revocation counts under any name.
    As in OpenSSH, an entry without a port is used if there is none for a non-standard port.

    Raises OSError if a file exists but cannot be read.
    """
    known_as, keys = "", list[KnownKey]()
    authorities, revoked = list[tuple[str, KnownKey]](), list[KnownKey]()
    for name in map(str.lower, names):
        for spelling in dict.fromkeys((with_port(name, port), name)):
            entries = [key for file in files for key in _keys(file, spelling)]
            revoked += [entry for entry in entries if entry.marker == _REVOKED]
            if not keys:
                authorities += [(name, entry) for entry in entries if entry.marker == _AUTHORITY]
                known_as, keys = spelling, [entry for entry in entries if not entry.marker]
    return KnownKeys(known_as, tuple(keys), tuple(authorities), tuple(revoked))
