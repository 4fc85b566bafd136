"""Work out where and how to log in, from the inventory's settings and those of ssh_config(5)."""

import hashlib
import os
import re
import socket
from dataclasses import dataclass, replace
from pathlib import Path

from requorum.inventory.model import Host as Host
from requorum.inventory.ssh_client import SshConfigError, account_home, home
from requorum.inventory.ssh_config import Settings, current_user, settings_of
from requorum.remote.errors import RemoteError

_DEFAULT_IDENTITIES = ("~/.ssh/id_ed25519", "~/.ssh/id_ecdsa", "~/.ssh/id_rsa")
_DEFAULT_KNOWN_HOSTS = {
    "userknownhostsfile": "~/.ssh/known_hosts ~/.ssh/known_hosts2",
    "globalknownhostsfile": "/etc/ssh/ssh_known_hosts /etc/ssh/ssh_known_hosts2",
}


@dataclass(frozen=True, slots=True)
class Endpoint:
    host: str
    """Its name in the inventory or, for a jump host, in ssh_config."""
    address: str
    port: int
    user: str
    alias: str | None
    """HostKeyAlias: the only name under which its host key is looked up."""
    known_hosts: tuple[Path, ...]
    revoked_keys: Path | None
    """RevokedHostKeys: a list of public keys or a key revocation list."""
    ca_algorithms: tuple[str, ...]
    """The signature algorithms that a host certificate may use. Empty means any except SHA-1."""
    identities: tuple[Path, ...]
    """The key files to try before the agent's keys."""
    default_identities: tuple[Path, ...]
    """The key files to try last if `identities` is empty. They need not exist."""
    only_identities: bool
    """Try no keys other than those of the files."""
    certificates: tuple[Path, ...]
    agent: str | None
    """The path of the agent's socket."""
    agent_name: str
    """Identifies the agent in messages."""
    use_keys: bool = True
    proxy_command: str | None = None
    jumps: tuple[Endpoint, ...] = ()
    """The jump hosts on the route, in order."""
    is_jump: bool = False

    @property
    def names(self) -> tuple[str, ...]:
        """The names under which its host key is looked up, in order."""
        return (self.alias,) if self.alias else tuple(dict.fromkeys((self.host, self.address)))

    @property
    def account(self) -> str:
        return f"{self.user}@{self.address} port {self.port}"


def _expand(text: str, settings: Settings) -> str:
    """Expand the TOKENS of ssh_config(5). Unknown ones are left as they are."""
    local, jump = socket.gethostname(), settings.get("proxyjump") or ""
    connection = f"{local}{settings.hostname}{settings.port}{settings.user}"
    tokens = {
        "%": "%", "C": hashlib.sha1(os.fsencode(connection), usedforsecurity=False).hexdigest(), "d": str(home()),
        "h": settings.hostname, "i": str(os.getuid()), "j": jump, "k": settings.get("hostkeyalias") or settings.name,
        "L": local.partition(".")[0], "l": local, "n": settings.name, "p": str(settings.port), "r": settings.user,
        "u": current_user(),
    }  # fmt: skip
    return re.sub("%(.)", lambda match: tokens.get(match[1], match[0]), text)


def _path(text: str, settings: Settings) -> Path:
    """Expand `~`, tokens and ``${VARIABLE}`` in a file name."""
    # ssh has already expanded some names, with the account's home directory.
    if (account := account_home()) and text.startswith(f"{account / '.ssh'}/"):
        text = f"~/{Path(text).relative_to(account)}"
    text = re.sub(r"\$\{(\w+)}", lambda match: os.environ.get(match[1], match[0]), _expand(text, settings))
    return home() / text[2:] if text.startswith("~/") else Path(os.path.expanduser(text))


def _paths(settings: Settings, keyword: str) -> tuple[Path, ...]:
    return tuple(_path(path, settings) for path in settings.options.get(keyword, ()) if path.lower() != "none")


def _known_hosts(settings: Settings) -> tuple[Path, ...]:
    # ssh prints these names on one line without quotes, so a space separates two only before a full path.
    lines = (settings.get(keyword) or default for keyword, default in _DEFAULT_KNOWN_HOSTS.items())
    names = (name for line in lines for name in re.split(r" (?=[/~%$])", line))
    return tuple(_path(name, settings) for name in names if name.lower() != "none")


def _agent(settings: Settings) -> tuple[str | None, str]:
    """Return the agent's socket, and its name for messages."""
    value = settings.get("identityagent") or "SSH_AUTH_SOCK"
    if value == "none":
        return None, ""
    if variable := re.fullmatch(r"SSH_AUTH_SOCK|\$\w+", value):
        name = variable[0].removeprefix("$")
        return os.environ.get(name) or None, f"${name}"
    path = str(_path(value, settings))
    return path, path


def _endpoint(settings: Settings) -> Endpoint:
    agent, agent_name = _agent(settings)
    command = settings.get("proxycommand")
    has_identities = "identityfile" in settings.options
    return Endpoint(
        host=settings.name,
        address=settings.hostname,
        port=settings.port,
        user=settings.user,
        alias=settings.get("hostkeyalias"),
        known_hosts=_known_hosts(settings),
        revoked_keys=next(iter(_paths(settings, "revokedhostkeys")), None),
        ca_algorithms=tuple(filter(None, (settings.get("casignaturealgorithms") or "").split(","))),
        identities=_paths(settings, "identityfile"),
        default_identities=() if has_identities else tuple(_path(path, settings) for path in _DEFAULT_IDENTITIES),
        only_identities=settings.get("identitiesonly") == "yes",
        certificates=_paths(settings, "certificatefile"),
        agent=agent,
        agent_name=agent_name,
        use_keys=settings.get("pubkeyauthentication") not in ("false", "no"),
        proxy_command=_expand(command, settings) if command and command != "none" else None,
        jumps=tuple(replace(_endpoint(jump), is_jump=True) for jump in settings.jumps),
    )


def resolve(host: Host) -> Endpoint:
    """Return the endpoint for a host in the inventory.

    The inventory's settings win. The rest come from ssh_config, looked up by the host's name and by its address.
    If the inventory sets identity_file or known_hosts, only that file is used.

    Raises RemoteError if the OpenSSH client is missing or ssh_config is invalid.
    """
    try:
        endpoint = _endpoint(settings_of(host))
    except SshConfigError as error:
        raise RemoteError(host.name, expected=error.expected, found=error.found, advice=error.advice) from None
    if identity := host.ssh.identity_file:
        endpoint = replace(endpoint, identities=(identity.expanduser(),), only_identities=True, use_keys=True)
    if known := host.ssh.known_hosts:
        endpoint = replace(endpoint, known_hosts=(known.expanduser(),))
    if host.ssh.jump_host:
        endpoint = replace(endpoint, jumps=tuple(_with_files_of(host, jump) for jump in endpoint.jumps))
    return endpoint


def _with_files_of(host: Host, jump: Endpoint) -> Endpoint:
    """Return a jump host that the inventory names, with the inventory's key and known hosts in addition to its own."""
    if identity := host.ssh.identity_file:
        own = jump.identities or filter(os.path.exists, jump.default_identities)
        jump = replace(jump, identities=tuple(dict.fromkeys((identity.expanduser(), *own))))
    if known := host.ssh.known_hosts:
        jump = replace(jump, known_hosts=(known.expanduser(), *jump.known_hosts))
    return jump
