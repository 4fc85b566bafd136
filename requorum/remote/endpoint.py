"""Work out where and how to log in, from the inventory's settings and ssh_config(5)."""

from __future__ import annotations

import re
import shlex
from dataclasses import dataclass
from pathlib import Path
from typing import Protocol

import paramiko

from requorum.inventory.model import Ssh
from requorum.inventory.ssh_config import SYSTEM_CONFIG, USER_CONFIG, current_user, read_config
from requorum.remote.errors import RemoteError
from requorum.remote.known_hosts import DEFAULT_FILES

DEFAULT_IDENTITIES = (Path("~/.ssh/id_ed25519"), Path("~/.ssh/id_ecdsa"), Path("~/.ssh/id_rsa"))
DEFAULT_USER = "root"  # ssh defaults to the local user name, but most of our commands need root
MAX_JUMPS = 8


class Host(Protocol):
    """A host as the inventory declares it: an `EtcdHost`, a `MasterHost` or a `NodeHost`."""

    @property
    def name(self) -> str:
        """Its name in the inventory."""

    @property
    def address(self) -> str:
        """What to connect to: an IP address or a name."""

    @property
    def ssh(self) -> Ssh:
        """How to log in."""


@dataclass(frozen=True, slots=True)
class Endpoint:
    """One SSH server and everything needed to log in to it."""

    host: str
    """Its name in the inventory or, for a jump host, in ssh_config."""
    address: str
    port: int
    user: str
    names: tuple[str, ...]
    """The names under which its host key is looked up, in order."""
    known_hosts: tuple[Path, ...]
    identities: tuple[Path, ...]
    """The key files to try before the agent's keys."""
    only_identities: bool
    """Try no keys other than `identities`."""
    proxy_command: str | None = None
    jumps: tuple[Endpoint, ...] = ()
    """The jump hosts on the route, in order."""


def _config(host: Host) -> paramiko.SSHConfig:
    """Return the inventory's settings followed by both ssh_config files.

    The first value wins, also in `Match` and ``%h``.
    """
    texts = [f"Host {host.name} {host.address}"]
    if host.ssh.user is not None:
        texts.append(f"User {host.ssh.user}")
    if host.address != host.name:
        texts.append(f"HostName {host.address}")
    if host.ssh.port is not None:
        texts.append(f"Port {host.ssh.port}")
    return read_config(*texts)


@dataclass(frozen=True, slots=True)
class _Settings:
    """The ssh_config settings for each name of one host. The first name that has a value wins."""

    found: tuple[paramiko.SSHConfigDict, ...]

    def get(self, key: str) -> str | None:
        for settings in self.found:
            value = settings.get(key)
            if isinstance(value, str):
                return value
        return None

    def port(self) -> int | None:
        value = self.get("port")
        return None if value is None else int(value)

    def identities(self) -> tuple[Path, ...]:
        files = [file for settings in self.found for file in settings.get("identityfile") or ()]
        return tuple(Path(file).expanduser() for file in dict.fromkeys(files) if file.lower() != "none")

    def known_hosts(self) -> tuple[Path, ...]:
        user, system = self.get("userknownhostsfile"), self.get("globalknownhostsfile")
        return (
            *(map(Path, shlex.split(user)) if user else DEFAULT_FILES[:2]),
            *(map(Path, shlex.split(system)) if system else DEFAULT_FILES[2:]),
        )


def _split_jump(jump: str) -> tuple[str | None, str, int | None]:
    """Split a ProxyJump entry, ``[user@]host[:port]`` or ``ssh://...``, into user, host and port."""
    match = re.fullmatch(r"(?:ssh://)?(?:(.+)@)?(?:\[([^]]+)]|([^:@]+))(?::(\d+))?/?", jump.strip())
    if match is None:
        raise ValueError(f"ProxyJump {jump!r} is not [user@]host[:port]")
    user, bracketed, plain, port = match.groups()
    return user, bracketed or plain, None if port is None else int(port)


def _jump(config: paramiko.SSHConfig, jump: str, depth: int) -> tuple[Endpoint, ...]:
    user, name, port = _split_jump(jump)
    if depth >= MAX_JUMPS:
        raise ValueError(f"ProxyJump leads through more than {MAX_JUMPS} hosts: {name} may lead to itself")
    settings = _Settings((config.lookup(name),))
    address = settings.get("hostname") or name
    endpoint = Endpoint(
        host=name,
        address=address,
        port=port or settings.port() or 22,
        user=user or settings.get("user") or current_user(),
        names=tuple(filter(None, dict.fromkeys((settings.get("hostkeyalias"), name, address)))),
        known_hosts=settings.known_hosts(),
        identities=settings.identities(),
        only_identities=settings.get("identitiesonly") == "yes",
        proxy_command=settings.get("proxycommand"),
    )
    return (*_jumps(config, settings, depth + 1), endpoint)


def _jumps(config: paramiko.SSHConfig, settings: _Settings, depth: int) -> tuple[Endpoint, ...]:
    value = settings.get("proxyjump")
    if value is None or value.lower() == "none":
        return ()
    first, *rest = value.split(",")
    # Only the first host of a chain can have its own jump hosts. Each later one is reached from the previous one.
    chain = list(_jump(config, first, depth))
    for jump in rest:
        chain.append(_jump(config, jump, depth)[-1])
    return tuple(chain)


def resolve(host: Host) -> Endpoint:
    """Return the endpoint for a host in the inventory.

    The inventory's settings win. The rest come from ssh_config, looked up by the host's name and then by its address.
    If the inventory sets identity_file or known_hosts, only that file is used.

    Raises RemoteError if ssh_config is unreadable or invalid.
    """
    try:
        config = _config(host)
        settings = _Settings(tuple(config.lookup(name) for name in dict.fromkeys((host.name, host.address))))
        address = settings.get("hostname") or host.address
        ssh = host.ssh
        identity, known = ssh.identity_file, ssh.known_hosts
        return Endpoint(
            host=host.name,
            address=address,
            port=settings.port() or 22,
            user=settings.get("user") or DEFAULT_USER,
            names=tuple(filter(None, dict.fromkeys((settings.get("hostkeyalias"), host.name, address)))),
            known_hosts=settings.known_hosts() if known is None else (known,),
            identities=settings.identities() if identity is None else (identity.expanduser(),),
            only_identities=identity is not None or settings.get("identitiesonly") == "yes",
            proxy_command=settings.get("proxycommand"),
            jumps=_jumps(config, settings, 0),
        )
    except (OSError, ValueError, KeyError, paramiko.SSHException) as error:
        raise RemoteError(
            host.name,
            expected="a valid ssh_config",
            found=f"{type(error).__name__}: {error}",
            advice=f"Correct {USER_CONFIG} or {SYSTEM_CONFIG}. To see how ssh reads them, run:\nssh -G {host.name}",
        ) from None
