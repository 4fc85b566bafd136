"""Logging in with a key: those of the inventory and of ssh_config first, then the agent's, then the usual files."""

from __future__ import annotations

import base64
import os
import socket
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import paramiko
from cryptography.exceptions import UnsupportedAlgorithm
from paramiko.pkey import UnknownKeyType

from requorum.remote.endpoint import DEFAULT_IDENTITIES, Endpoint
from requorum.remote.errors import LoginRefusedError
from requorum.remote.known_hosts import fingerprint

AGENT_SECONDS = 30.0
"""An agent that waits for a finger on a key, or for a yes (`ssh-add -c`), answers no other login meanwhile."""


class _AgentKey(paramiko.AgentKey):
    """A key of the agent's that may be unable to sign, for example since its card is out; `problem` says so then.

    paramiko signs before the host has said whether it knows the key, and an error in that ends the connection. A key
    without a signature is refused by the host, and the next is tried.
    """

    problem = ""

    def sign_ssh_data(self, data: Any, algorithm: str | None = None) -> paramiko.Message:
        """The agent's signature, or an empty one."""
        try:
            return super().sign_ssh_data(data, algorithm)
        except (paramiko.SSHException, OSError) as error:
            self.problem = f"is not signed with by the agent ({error})"
            return paramiko.Message()


@dataclass(frozen=True, slots=True)
class _Offer:
    """A key to try, or why it cannot be; `name` tells the reader which it is."""

    name: str
    key: paramiko.PKey | None
    problem: str = ""


def _public_half(file: Path) -> bytes | None:
    """The public key beside a private one: how the agent's copy of a locked key is found."""
    try:
        return base64.b64decode(Path(f"{file}.pub").read_text(encoding="utf-8").split()[1])
    except (OSError, ValueError, IndexError):
        return None


def _load(file: Path) -> _Offer:
    try:
        return _Offer(str(file), paramiko.PKey.from_path(file))
    except FileNotFoundError:
        problem = "there is no such file"
    except OSError as error:
        problem = f"cannot be read ({error.strerror})"
    except (paramiko.PasswordRequiredException, TypeError):
        # cryptography reports a missing passphrase as a TypeError
        problem = "is locked with a passphrase: unlock it with ssh-add"
    except (paramiko.SSHException, UnknownKeyType, ValueError, UnsupportedAlgorithm) as error:
        problem = f"is no private key that can be used ({error or type(error).__name__})"
    return _Offer(str(file), None, problem)


def _ask_agent() -> paramiko.Agent | None:
    """The agent, where there is one. Raises OSError, SSHException, ValueError where it does not answer as one.

    It is asked with a deadline first, since paramiko has none: a forwarded agent whose far end is gone, as in `screen`,
    takes the question and never answers.
    """
    path = os.environ.get("SSH_AUTH_SOCK")
    if not path:
        return None
    with socket.socket(socket.AF_UNIX) as asking:
        asking.settimeout(AGENT_SECONDS)
        asking.connect(path)
        asking.sendall(b"\0\0\0\1\x0b")  # SSH_AGENTC_REQUEST_IDENTITIES
        asking.recv(2**20)  # all of it: the agent would see the connection break
    return paramiko.Agent()


def _offers(endpoint: Endpoint, agent: paramiko.Agent | None) -> Iterator[_Offer]:
    held = {key.asbytes(): _AgentKey(agent, key.blob, key.comment) for key in agent.get_keys()} if agent else {}
    files = endpoint.identities or (() if endpoint.only_identities else DEFAULT_IDENTITIES)
    explicit = bool(endpoint.identities)

    def from_file(file: Path) -> _Offer:
        public = _public_half(file)
        mine = held.pop(public, None) if public else None
        return _Offer(f"{file} (by the agent)", mine) if mine else _load(file)

    def from_agent() -> Iterator[_Offer]:
        if not endpoint.only_identities:
            for blob, key in list(held.items()):
                yield _Offer(f"{key.comment or key.get_name()} {fingerprint(blob)} (by the agent)", key)

    if explicit:
        yield from map(from_file, files)
        yield from from_agent()
    else:
        yield from from_agent()
        yield from map(from_file, (file for file in (path.expanduser() for path in files) if file.exists()))


def log_in(endpoint: Endpoint, transport: paramiko.Transport) -> None:
    """Prove who we are to a host whose key has been checked.

    Raises NotAdmitted with every key that was tried and what became of it.
    """
    agent: paramiko.Agent | None = None
    tried: list[str] = []
    try:
        agent = _ask_agent()
    except (paramiko.SSHException, OSError, ValueError) as error:
        tried.append(f"the agent at $SSH_AUTH_SOCK does not answer as one ({error})")
    try:
        for offer in _offers(endpoint, agent):
            if offer.key is None:
                tried.append(f"{offer.name} {offer.problem}")
                continue
            try:
                needed = transport.auth_publickey(endpoint.user, offer.key)
            except paramiko.BadAuthenticationType as error:
                tried.append(f"the host wants {', '.join(error.allowed_types)}, which is not a key")
                break
            except (paramiko.SSHException, EOFError, OSError) as error:
                unsigned = offer.key.problem if isinstance(offer.key, _AgentKey) else ""
                tried.append(f"{offer.name} {unsigned or f'was refused ({error or type(error).__name__})'}")
                if not transport.is_active():
                    tried.append("then the host hung up")
                    break
                continue
            if transport.is_authenticated():
                return
            tried.append(f"{offer.name} was accepted, but the host also wants {', '.join(needed)}")
    finally:
        if agent is not None:
            agent.close()
    banner = transport.get_banner()
    said = f"; the host says: {banner.decode(errors='replace').strip()}" if banner else ""
    raise LoginRefusedError(
        endpoint.host,
        expected=f"a login as {endpoint.user} at {endpoint.address} port {endpoint.port} with a key",
        found=("; ".join(tried) or "no key to try: no agent, no identity_file, nothing in ~/.ssh") + said,
        advice=f"check `user:` and `identity_file:` in the inventory, and try"
        f" `ssh -p {endpoint.port} {endpoint.user}@{endpoint.address} true`",
    )
