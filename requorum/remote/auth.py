"""Log in with a key: first those from the inventory and ssh_config, then the agent's, then the default key files."""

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
"""How long to wait for the agent. It serves no other login while it waits for a key touch or `ssh-add -c`."""


class _AgentKey(paramiko.AgentKey):
    """An agent key that may fail to sign, for example because its smart card is removed. `problem` then says why.

    paramiko signs before the host has said whether it accepts the key, and an error while signing ends the connection.
    With an empty signature the host refuses this key, and the next one is tried.
    """

    problem = ""

    def sign_ssh_data(self, data: Any, algorithm: str | None = None) -> paramiko.Message:
        """Return the agent's signature, or an empty one if signing fails."""
        try:
            return super().sign_ssh_data(data, algorithm)
        except (paramiko.SSHException, OSError) as error:
            self.problem = f"could not sign ({error})"
            return paramiko.Message()


@dataclass(frozen=True, slots=True)
class _Offer:
    """A key to try, or the reason why it is unusable. `name` identifies it in messages."""

    name: str
    key: paramiko.PKey | None
    problem: str = ""


def _public_key(file: Path) -> bytes | None:
    """Return the key in the .pub file next to a private key. It identifies the agent's copy of an encrypted key."""
    try:
        return base64.b64decode(Path(f"{file}.pub").read_text(encoding="utf-8").split()[1])
    except (OSError, ValueError, IndexError):
        return None


def _load(file: Path) -> _Offer:
    try:
        return _Offer(str(file), paramiko.PKey.from_path(file))
    except FileNotFoundError:
        problem = "does not exist"
    except OSError as error:
        problem = f"cannot be read ({error.strerror})"
    except (paramiko.PasswordRequiredException, TypeError):
        # cryptography reports a missing passphrase as a TypeError
        problem = "is protected by a passphrase: load it with ssh-add"
    except (paramiko.SSHException, UnknownKeyType, ValueError, UnsupportedAlgorithm) as error:
        problem = f"is not a usable private key ({error or type(error).__name__})"
    return _Offer(str(file), None, problem)


def _connect_agent() -> paramiko.Agent | None:
    """Return the agent, if there is one. Raises OSError, SSHException or ValueError if it does not work.

    The agent is first probed with a timeout, because paramiko has none. A forwarded agent whose far end is gone, as in
    a detached `screen`, accepts a request and never replies.
    """
    path = os.environ.get("SSH_AUTH_SOCK")
    if not path:
        return None
    with socket.socket(socket.AF_UNIX) as probe:
        probe.settimeout(AGENT_SECONDS)
        probe.connect(path)
        probe.sendall(b"\0\0\0\1\x0b")  # SSH_AGENTC_REQUEST_IDENTITIES
        probe.recv(2**20)  # read the whole reply, or the agent sees a broken connection
    return paramiko.Agent()


def _offers(endpoint: Endpoint, agent: paramiko.Agent | None) -> Iterator[_Offer]:
    agent_keys = {key.asbytes(): _AgentKey(agent, key.blob, key.comment) for key in agent.get_keys()} if agent else {}
    files = endpoint.identities or (() if endpoint.only_identities else DEFAULT_IDENTITIES)
    explicit = bool(endpoint.identities)

    def from_file(file: Path) -> _Offer:
        public = _public_key(file)
        agent_key = agent_keys.pop(public, None) if public else None
        return _Offer(f"{file} (from the agent)", agent_key) if agent_key else _load(file)

    def from_agent() -> Iterator[_Offer]:
        if not endpoint.only_identities:
            for blob, key in list(agent_keys.items()):
                yield _Offer(f"{key.comment or key.get_name()} {fingerprint(blob)} (from the agent)", key)

    if explicit:
        yield from map(from_file, files)
        yield from from_agent()
    else:
        yield from from_agent()
        yield from map(from_file, (file for file in (path.expanduser() for path in files) if file.exists()))


def log_in(endpoint: Endpoint, transport: paramiko.Transport) -> None:
    """Authenticate to a host whose key has been verified.

    Raises LoginRefusedError, which lists every key that was tried and its result.
    """
    agent: paramiko.Agent | None = None
    tried: list[str] = []
    try:
        agent = _connect_agent()
    except (paramiko.SSHException, OSError, ValueError) as error:
        tried.append(f"the agent at $SSH_AUTH_SOCK does not work ({error})")
    try:
        for offer in _offers(endpoint, agent):
            if offer.key is None:
                tried.append(f"{offer.name} {offer.problem}")
                continue
            try:
                needed = transport.auth_publickey(endpoint.user, offer.key)
            except paramiko.BadAuthenticationType as error:
                tried.append(f"the host accepts no keys, only {', '.join(error.allowed_types)}")
                break
            except (paramiko.SSHException, EOFError, OSError) as error:
                unsigned = offer.key.problem if isinstance(offer.key, _AgentKey) else ""
                tried.append(f"{offer.name} {unsigned or f'was refused ({error or type(error).__name__})'}")
                if not transport.is_active():
                    tried.append("then the host closed the connection")
                    break
                continue
            if transport.is_authenticated():
                return
            tried.append(f"{offer.name} was accepted, but the host also requires {', '.join(needed)}")
    finally:
        if agent is not None:
            agent.close()
    banner = transport.get_banner()
    banner_text = f"; the host's banner: {banner.decode(errors='replace').strip()}" if banner else ""
    raise LoginRefusedError(
        endpoint.host,
        expected=f"a login as {endpoint.user} at {endpoint.address} port {endpoint.port} with a key",
        found=("; ".join(tried) or "no key to try: no agent, no identity_file, nothing in ~/.ssh") + banner_text,
        advice="Check `user:` and `identity_file:` in the inventory. Test the login with:\n"
        f"ssh -p {endpoint.port} {endpoint.user}@{endpoint.address} true",
    )
