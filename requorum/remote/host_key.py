"""Verify a host's key or certificate. No key is trusted on first use.

known_hosts files are read strictly (sshd(8), SSH_KNOWN_HOSTS FILE FORMAT).
"""

import base64
import binascii
import fnmatch
import hashlib
import hmac
import subprocess
import tempfile
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from pathlib import Path

import paramiko
from cryptography.exceptions import InvalidSignature, UnsupportedAlgorithm
from cryptography.hazmat.primitives.serialization import SSHCertificate, SSHCertificateType

from requorum.common.parsing.text_file import NotTextError, decode_text
from requorum.common.shell import sh
from requorum.remote import certificate
from requorum.remote.endpoint import Endpoint
from requorum.remote.errors import ChangedHostKeyError, RemoteError, UnknownHostKeyError

_REVOKED, _AUTHORITY = "@revoked", "@cert-authority"
_KRL_MAGIC = b"SSHKRL\n\0"
_KRL_SECONDS = 10


@dataclass(frozen=True, slots=True)
class KnownKey:
    type: str
    blob: bytes
    marker: str
    """``@revoked``, ``@cert-authority`` or empty."""
    file: Path
    line: int


@dataclass(frozen=True, slots=True)
class KnownKeys:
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
    is_matched = False
    for pattern in patterns.lower().split(","):
        # Only * and ? are wildcards in these files; a [ begins a host with a port.
        glob = pattern.removeprefix("!").replace("[", "[[]")
        if fnmatch.fnmatchcase(name, glob):
            if pattern.startswith("!"):
                return False
            is_matched = True
    return is_matched


def _keys(file: Path, name: str) -> Iterable[KnownKey]:
    try:
        lines = file.read_text(encoding="utf-8-sig", errors="replace").splitlines()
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


def prefer_known(transport: paramiko.Transport, known: KnownKeys) -> None:
    """Negotiate what can be verified first, so that a host is not refused for presenting another of its keys."""
    ours = {key.type for key in known.keys}
    options = transport.get_security_options()

    def is_known(kind: str) -> bool:
        return kind in ours or (kind.startswith("rsa-sha2-") and "ssh-rsa" in ours)

    kinds = sorted(options.key_types, key=lambda kind: not is_known(kind))
    certified = [f"{kind}{certificate.SUFFIX}" for kind in kinds if known.authorities]
    options.key_types = (*certified, *kinds)


def verify(endpoint: Endpoint, key: paramiko.PKey, known: KnownKeys) -> None:
    """Accept a key that is not revoked and is either certified by a trusted authority or known itself.

    Raises UnknownHostKeyError or ChangedHostKeyError, or RemoteError if the RevokedHostKeys file cannot be read.
    """
    blob = key.asbytes()
    presented = bytes(key.public_blob.key_blob) if key.public_blob else blob
    parsed = certificate.parse(presented)
    authority = _authority(parsed) if parsed else None
    shown = f"the {key.get_name()} key {fingerprint(blob)}"
    if where := _revocation(endpoint, known, presented, {blob, presented, authority or blob}):
        raise ChangedHostKeyError(
            endpoint.host,
            expected="a host key that is not revoked",
            found=f"{shown}{' or its certificate' if parsed else ''} is revoked in {where}",
            advice="Do not log in. Find out why the key was revoked, then give the host a new one.",
        )
    if any(entry.blob == blob for entry in known.keys):
        return
    note = ""
    if known.authorities:
        names = [name for name, entry in known.authorities if entry.blob == authority]
        if parsed is None:
            note = "; it has no certificate" if presented == blob else "; its certificate cannot be read"
        elif fault := _certificate_fault(endpoint, parsed, presented, names):
            note = f"; its certificate {fault}"
        else:
            return
    raise _untrusted(endpoint, key, known, shown, note)


def _authority(parsed: SSHCertificate) -> bytes | None:
    try:
        return certificate.as_blob(parsed.signature_key())
    except ValueError, UnsupportedAlgorithm:
        return None


def _certificate_fault(endpoint: Endpoint, parsed: SSHCertificate, blob: bytes, names: list[str]) -> str:
    """Return why a certificate does not identify the host, or "". Its authority is trusted for `names`."""
    authority = _authority(parsed)
    if authority is None or not names:
        signer = f" ({fingerprint(authority)})" if authority else ""
        return f"is signed by an authority{signer} that is not trusted for this host"
    try:
        parsed.verify_cert_signature()
    except InvalidSignature, ValueError, UnsupportedAlgorithm:
        return "has an invalid signature"
    # The authority's key is followed by the signature, which begins with its algorithm.
    algorithm = certificate.key_type(paramiko.Message(blob.rpartition(authority)[2]).get_binary())
    if algorithm not in endpoint.ca_algorithms if endpoint.ca_algorithms else algorithm == "ssh-rsa":
        return f"is signed with {algorithm}, which CASignatureAlgorithms does not allow"
    if parsed.type is not SSHCertificateType.HOST:
        return "is a user certificate"
    if parsed.critical_options:
        return "has critical options, which no host certificate may have"
    principals = [principal.decode(errors="replace") for principal in parsed.valid_principals]
    if principals and not set(principals) & set(names):  # as in OpenSSH, no principals means any host
        return f"is for {', '.join(map(repr, principals))}, not for {' or '.join(dict.fromkeys(names))}"
    return certificate.validity_fault(parsed)


def _revocation(endpoint: Endpoint, known: KnownKeys, presented: bytes, blobs: set[bytes]) -> str:
    """Return where the key, its certificate or its authority is revoked, or "" if none is."""
    if entry := next((entry for entry in known.revoked if entry.blob in blobs), None):
        return f"{entry.file} line {entry.line}"
    file = endpoint.revoked_keys
    if file is None:
        return ""
    try:
        data = file.read_bytes()
        if data.startswith(_KRL_MAGIC):
            is_revoked = _is_in_krl(file, presented)
        else:
            lines = decode_text(data).encode().splitlines()
            is_revoked = any(certificate.from_line(line) in blobs for line in lines)
    except (OSError, NotTextError, subprocess.SubprocessError) as error:
        raise RemoteError(
            endpoint.host,
            expected=f"a readable list of revoked host keys in {file}",
            found=str(error),
            advice="Correct that file, or RevokedHostKeys in ssh_config.",
        ) from None
    return str(file) if is_revoked else ""


def _is_in_krl(file: Path, presented: bytes) -> bool:
    with tempfile.NamedTemporaryFile("w", prefix="requorum-") as key:
        key.write(f"{certificate.as_line(presented)}\n")
        key.flush()
        argv = ["ssh-keygen", "-Q", "-f", str(file), key.name]
        ended = subprocess.run(argv, stdin=subprocess.DEVNULL, capture_output=True, timeout=_KRL_SECONDS)
    if ended.returncode != 0 and b"REVOKED" not in ended.stdout:
        raise subprocess.SubprocessError(f"ssh-keygen cannot read it: {ended.stderr.decode(errors='replace').strip()}")
    return ended.returncode != 0


def _untrusted(endpoint: Endpoint, key: paramiko.PKey, known: KnownKeys, shown: str, note: str) -> RemoteError:
    kind = key.get_name()
    known_hosts = next(iter(endpoint.known_hosts), Path("~/.ssh/known_hosts"))
    names = endpoint.alias or ",".join(with_port(name, endpoint.port) for name in endpoint.names)
    trust = sh(t"echo {f'{names} {certificate.as_line(key.asbytes())}'} >> {known_hosts:raw}")
    compare = (
        f"Compare the fingerprint on the console of {endpoint.host}:\n"
        "for k in /etc/ssh/ssh_host_*_key.pub; do ssh-keygen -lf $k; done\n"
        "Only if it matches, run this on the control node:"
    )
    if note:
        compare = f"Give the host a valid certificate, or trust its key directly.\n{compare}"
    entry = next((entry for entry in known.keys if entry.type == kind), None)
    if entry is None:
        others = sorted({entry.type for entry in known.keys})
        hint = f" (known key types for this host: {', '.join(others)})" if others else ""
        return UnknownHostKeyError(
            endpoint.host,
            expected=f"a host key known for {names} in {', '.join(map(str, endpoint.known_hosts))}",
            found=f"{shown} is not known{hint}{note}",
            advice=f"{compare}\n{trust}",
        )
    forget = sh(t"ssh-keygen -R {known.name} -f {entry.file:raw}")
    return ChangedHostKeyError(
        endpoint.host,
        expected=f"the {kind} key known for {known.name} from {entry.file} line {entry.line}",
        found=f"{shown} differs from the known key {fingerprint(entry.blob)}{note}",
        advice=(
            "The host may have been reinstalled, or its address may now belong to another machine.\n"
            "Otherwise the connection may be intercepted.\n"
            f"{compare}\n{forget} && {trust}"
        ),
    )
