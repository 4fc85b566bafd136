"""Find the keys and certificates to log in with: in files and in the SSH agent."""

import base64
import io
import os
import socket
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field, replace
from functools import lru_cache
from pathlib import Path
from typing import Any

import paramiko
from cryptography.exceptions import UnsupportedAlgorithm
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric import ec, ed25519, rsa
from paramiko.agent import AgentSSH
from paramiko.pkey import PublicBlob

from requorum.remote import certificate, credentials
from requorum.remote.credentials import Secret
from requorum.remote.endpoint import Endpoint
from requorum.remote.host_key import fingerprint

AGENT_SECONDS = 30.0
"""How long to wait for the agent. It serves no other login while it waits for a key touch or `ssh-add -c`."""

_MAX_BYTES = 1 << 16
_OPENSSH_HEADER = b"-----BEGIN OPENSSH PRIVATE KEY-----"


@dataclass(frozen=True, slots=True)
class Offer:
    """A key or certificate to try, or the reason why it is unusable."""

    name: str
    """Identifies it in messages."""
    blob: bytes | None = None
    """What the host is shown: the public key or a certificate for it."""
    signer: paramiko.PKey | None = field(default=None, repr=False)
    locked: Path | None = None
    """The key file, if its passphrase is needed to sign."""
    problem: str = ""


class _AgentKey(paramiko.AgentKey):
    def asbytes(self) -> bytes:
        """Return what the agent knows the key by. For a certificate, paramiko would return the plain key."""
        return bytes(self.blob)


class SigningKey(paramiko.PKey):
    """An offer as paramiko needs it. It may fail to sign, for example because a smart card is removed.

    paramiko signs before the host has said whether it accepts the key, and an error while signing ends the connection.
    With an empty signature the host refuses this key, and the next one is tried. `problem` then says why.
    """

    def __init__(self, blob: bytes, signer: paramiko.PKey) -> None:
        self.public_blob = PublicBlob(certificate.key_type(blob), blob)
        self.problem = ""
        self._signer = signer

    def sign_ssh_data(self, data: bytes, algorithm: str | None = None) -> Any:
        if algorithm == certificate.RSA:  # This name leaves the hash open, and an agent would choose SHA-1.
            algorithm = "rsa-sha2-512"
        try:
            return self._signer.sign_ssh_data(data, algorithm)
        except (paramiko.SSHException, OSError) as error:
            self.problem = f"could not sign ({error})"
            return paramiko.Message()


def _read(file: Path) -> Secret:
    with file.open("rb") as opened:
        return Secret(opened.read(_MAX_BYTES))


def _public_file(file: Path) -> bytes | None:
    try:
        return certificate.from_line(_read(file))
    except OSError:
        return None


def _public_part(data: Secret) -> bytes | None:
    """Return the public key in an OpenSSH private key file. That part is never encrypted."""
    try:
        encoded = data.partition(_OPENSSH_HEADER)[2].partition(b"-----END")[0]
        message = paramiko.Message(base64.b64decode(encoded).removeprefix(b"openssh-key-v1\0"))
    except ValueError:
        return None
    for _cipher_kdf_and_options in range(3):
        message.get_binary()
    message.get_int()  # the number of keys
    return message.get_binary() or None


@lru_cache(maxsize=64)
def _decode(data: Secret, passphrase: Secret | None) -> paramiko.PKey:
    """Decode a private key. Cached, because decrypting is slow by design.

    Raises TypeError if it needs a passphrase, and ValueError or UnsupportedAlgorithm if it is unusable.
    """
    load = serialization.load_ssh_private_key if data.count(_OPENSSH_HEADER) else serialization.load_pem_private_key
    key = load(data, passphrase)
    if isinstance(key, rsa.RSAPrivateKey):
        return paramiko.RSAKey(key=key)
    if isinstance(key, ec.EllipticCurvePrivateKey):
        return paramiko.ECDSAKey(vals=(key, key.public_key()))
    if not isinstance(key, ed25519.Ed25519PrivateKey):
        raise ValueError("its type is not supported")
    form = serialization.Encoding.PEM, serialization.PrivateFormat.OpenSSH, serialization.NoEncryption()
    return paramiko.Ed25519Key.from_private_key(io.StringIO(key.private_bytes(*form).decode()))


def unlock(file: Path, passphrase: Secret) -> bool:
    """Keep the passphrase for this run if it decrypts the key file, and return whether it does."""
    try:
        _decode(_read(file), passphrase)
    except OSError, TypeError, ValueError, UnsupportedAlgorithm:
        return False
    credentials.current().passphrases[file] = passphrase
    return True


def from_file(file: Path) -> Offer:
    """Return the offer for a key file. For a .pub file it has no signer, since only the agent can provide one."""
    name = str(file)
    try:
        data = _read(file)
    except FileNotFoundError:
        return Offer(name, _public_file(Path(f"{file}.pub")), problem="does not exist")
    except OSError as error:
        return Offer(name, _public_file(Path(f"{file}.pub")), problem=f"cannot be read ({error.strerror})")
    if public := certificate.from_line(data):
        return Offer(name, public, problem="is a public key, and no agent has its private key")
    public = _public_part(data) or _public_file(Path(f"{file}.pub"))
    try:
        key = _decode(data, credentials.current().passphrases.get(file))
    except (TypeError, ValueError, UnsupportedAlgorithm, paramiko.SSHException) as error:
        # cryptography reports a missing passphrase as a TypeError, or before version 45 as this ValueError.
        if isinstance(error, TypeError) or "password-protected" in str(error):
            return Offer(name, public, locked=file)
        return Offer(name, public, problem=f"is not a usable private key ({str(error).partition('.')[0]})")
    return Offer(name, key.asbytes(), key)


def key_files(endpoint: Endpoint) -> list[Path]:
    """Return the key files that are configured, or else the default ones that exist."""
    files = endpoint.identities or [file for file in endpoint.default_identities if os.path.exists(file)]
    # A certificate given as a key stands for the key next to it.
    return [Path(str(file).removesuffix("-cert.pub")) for file in files] if endpoint.use_keys else []


@contextmanager
def _agent_offers(endpoint: Endpoint) -> Iterator[list[Offer]]:
    """Yield the agent's keys and certificates, which can sign until the block ends."""
    if endpoint.agent is None or not endpoint.use_keys:
        yield []
        return
    with socket.socket(socket.AF_UNIX) as sock:
        agent = AgentSSH()
        try:
            # A forwarded agent whose far end is gone, as in a detached `screen`, accepts a request and never replies.
            sock.settimeout(AGENT_SECONDS)
            sock.connect(endpoint.agent)
            agent._connect(sock)  # type: ignore[attr-defined]  # paramiko.Agent only connects to $SSH_AUTH_SOCK
            sock.settimeout(None)  # signing may wait for the operator
            in_agent = [
                Offer(
                    f"{key.comment or key.name} {fingerprint(certificate.plain_key(key.blob))} (from the agent)",
                    key.blob,
                    _AgentKey(agent, key.blob, key.comment),
                )
                for key in agent.get_keys()
            ]
        except (paramiko.SSHException, OSError, ValueError) as error:
            in_agent = [Offer(f"the agent at {endpoint.agent_name}", problem=f"does not work ({error})")]
        yield in_agent


def _certificates(endpoint: Endpoint, keys: list[Offer]) -> Iterator[Offer]:
    """Yield the certificate files, each paired with its key. Without CertificateFile they are next to the keys."""
    implicit = (Path(f"{str(file).removesuffix('.pub')}-cert.pub") for file in key_files(endpoint))
    for file in endpoint.certificates or filter(os.path.exists, implicit):
        blob, name = _public_file(file), f"the certificate {file}"
        if blob is None or not certificate.key_type(blob).endswith(certificate.SUFFIX):
            yield Offer(name, problem="is not a readable certificate" if os.path.exists(file) else "does not exist")
            continue
        plain = certificate.plain_key(blob)
        usable = (key for key in keys if key.blob and not key.problem)
        key = next((key for key in usable if key.blob and certificate.plain_key(key.blob) == plain), None)
        yield replace(key, name=name, blob=blob) if key else Offer(name, problem="matches none of the keys")


@contextmanager
def offers(endpoint: Endpoint) -> Iterator[list[Offer]]:
    """Yield what to try, in order: certificate files, the configured keys, the agent's keys, the default key files.

    Keys that need a passphrase come last, so that it is asked for only if nothing else works.
    """
    with _agent_offers(endpoint) as in_agent:
        files: list[Offer] = []
        for offer in map(from_file, key_files(endpoint)):
            same = [
                held for held in in_agent if held.blob and offer.blob in (held.blob, certificate.plain_key(held.blob))
            ]
            files += [replace(held, name=f"{offer.name} (from the agent)") for held in same]
            if not any(held.blob == offer.blob for held in same):
                files.append(offer)
        others = [held for held in in_agent if held.problem or not endpoint.only_identities]
        keys = [*files, *others] if endpoint.identities else [*others, *files]
        certificates = list(_certificates(endpoint, [*in_agent, *files])) if endpoint.use_keys else []
        unique: dict[object, Offer] = {}
        for offer in sorted([*certificates, *keys], key=lambda offer: offer.locked is not None):
            unique.setdefault(offer.name if offer.problem else offer.blob or offer.name, offer)
        yield list(unique.values())
