"""Determine each host's SSH settings once per run: the inventory's first, then those that `ssh -G` reports."""

import getpass
import os
import re
import time
from collections.abc import Iterable, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from dataclasses import dataclass, replace
from threading import Lock

from requorum.inventory.address import parse_ip
from requorum.inventory.model import Host
from requorum.inventory.ssh_client import Options, SshConfigError, effective, sets_user

DEFAULT_USER = "root"  # ssh defaults to the local user name, but most of our commands need root
MAX_JUMPS = 8
JUMP = re.compile(r"(?:ssh://)?(?:(.+)@)?(?:\[([^]]+)]|([^:@]+))(?::(\d{1,5}))?/?")
"""One host of a ProxyJump. The groups are the user, an address in brackets, any other host, and the port."""
LOOKUP_SECONDS = 20.0
"""The deadline for the lookups of all hosts together. Each host adds `_SECONDS_PER_HOST`."""

_SECONDS_PER_HOST = 0.1
_CONCURRENT_LOOKUPS = 32
_ANY_HOST = "requorum.invalid"
"""A name that only catch-all blocks such as `Host *` match."""
_PROXY = ("proxyjump", "proxycommand")
_KEY_FILES = ("identityfile", "certificatefile")
_PLACEHOLDER_KEY = "/requorum-placeholder"
"""ssh prints its built-in list of key files only if it has no IdentityFile. Given this one, it adds only the user's."""


@dataclass(frozen=True, slots=True)
class Settings:
    """The effective settings for one SSH server. Tokens such as ``%h`` are as `ssh -G` left them."""

    name: str
    hostname: str
    port: int
    user: str
    options: Options
    """Without `identityfile` if ssh_config names no key."""
    jumps: tuple[Settings, ...] = ()
    """The jump hosts on the route, in order."""

    def get(self, keyword: str) -> str | None:
        """Return the value for a lower-case keyword, or None if it is not set."""
        return next(iter(self.options.get(keyword, ())), None)


Lookups = dict[tuple[object, ...], Settings | SshConfigError]

lookups: Lookups = {}
"""The results so far, by host. A parent process passes them on, so that no lookup is repeated."""
_shared: dict[tuple[str, ...], Options | SshConfigError] = {}
_shared_locks: dict[tuple[str, ...], Lock] = {}


def current_user() -> str:
    """Return the current user's name, or the uid if it has none (`docker run -u 1234`)."""
    try:
        return getpass.getuser()
    except OSError:
        return str(os.getuid())


def settings_of(host: Host) -> Settings:
    """Return the settings for a host in the inventory. Raises SshConfigError."""
    settings = look_up([host])[host.name]
    if isinstance(settings, SshConfigError):
        raise settings
    return settings


def look_up(hosts: Sequence[Host]) -> dict[str, Settings | SshConfigError]:
    """Return the settings or the error for each host, by name. The lookups run concurrently, with one deadline."""
    deadline = time.monotonic() + LOOKUP_SECONDS + _SECONDS_PER_HOST * len(hosts)

    def key(host: Host) -> tuple[object, ...]:
        return host.name, host.address, host.ssh.user, host.ssh.port, host.ssh.jump_host

    def add(host: Host) -> None:
        try:
            lookups[key(host)] = _with_jumps(_with_route(_for_host(host, deadline), host.ssh.jump_host), 0, deadline)
        except SshConfigError as error:
            lookups[key(host)] = error

    with ThreadPoolExecutor(_CONCURRENT_LOOKUPS) as pool:
        list(pool.map(add, [host for host in hosts if key(host) not in lookups]))
    return {host.name: lookups[key(host)] for host in hosts}


def forget() -> None:
    """Discard all results, so that a changed ssh_config is read."""
    lookups.clear()
    _shared.clear()


def _effective(name: str, arguments: Sequence[str], deadline: float) -> Options:
    """Run `ssh -G` once for the same arguments, however many hosts need the result."""
    key = (name, *arguments)
    with _shared_locks.setdefault(key, Lock()):
        if key not in _shared:
            try:
                options = effective(name, ["-o", f"IdentityFile={_PLACEHOLDER_KEY}", *arguments], deadline)
                _shared[key] = _without_placeholder(options)
            except SshConfigError as error:
                _shared[key] = error
    cached = _shared[key]
    if isinstance(cached, SshConfigError):
        raise cached
    return cached


def _without_placeholder(options: Options) -> Options:
    files = tuple(file for file in options.get("identityfile", ()) if file != _PLACEHOLDER_KEY)
    return {keyword: values for keyword, values in {**options, "identityfile": files}.items() if values}


def _for_any_host(arguments: Sequence[str], deadline: float) -> Options:
    with suppress(SshConfigError):
        return _effective(_ANY_HOST, ["-o", "CanonicalizeHostname=no", *arguments], deadline)
    return {}


def _for_host(host: Host, deadline: float) -> Settings:
    arguments = ["-p", str(host.ssh.port)] if host.ssh.port else []
    user = host.ssh.user
    if user is None:
        settings = _for_either_name(host, arguments, deadline)
        if settings.user == DEFAULT_USER or settings.user != current_user():
            return settings
        pinned = [*arguments, *_pin(settings.hostname)] if host.address != host.name else arguments
        is_set = any(sets_user(name, pinned, deadline) for name in dict.fromkeys((host.name, host.address)))
        user = settings.user if is_set else DEFAULT_USER
    settings = _for_either_name(host, [*arguments, "-l", user], deadline)
    return replace(settings, user=user)


def _with_route(settings: Settings, jump_host: str | None) -> Settings:
    """Return the settings with the inventory's jump host, if it has one, in place of the route in ssh_config."""
    if jump_host is None:
        return settings
    options = {keyword: values for keyword, values in settings.options.items() if keyword not in _PROXY}
    if jump_host.lower() != "none":
        options["proxyjump"] = (jump_host,)
    return replace(settings, options=options)


def _pin(hostname: str) -> list[str]:
    return ["-o", f"HostName={hostname.replace('%', '%%')}"]


def _for_either_name(host: Host, arguments: Sequence[str], deadline: float) -> Settings:
    """Combine the settings for a host's name with those for its address.

    A value for the name wins, unless it is only what every host gets. The address may itself be an alias in ssh_config.
    """
    if host.address == host.name:
        return _settings(host.name, host.address, host.ssh.port, _effective(host.name, arguments, deadline))
    common, hostname = _for_any_host(arguments, deadline), host.address
    if parse_ip(hostname) is None:
        aliased = _effective(hostname, arguments, deadline).get("hostname")
        if aliased and aliased != common.get("hostname"):
            hostname = aliased[0]
    by_name, by_address = (
        _effective(name, [*arguments, *_pin(hostname)], deadline) for name in (host.name, host.address)
    )
    options: dict[str, tuple[str, ...]] = {}
    for keyword in {*by_name, *by_address}:
        group = _PROXY if keyword in _PROXY else (keyword,)
        is_common = all(by_name.get(option) == common.get(option) for option in group)
        values = _with_name(by_address, host.address, keyword) if is_common else by_name.get(keyword, ())
        if keyword in _KEY_FILES:
            values = tuple(dict.fromkeys((*values, *by_name.get(keyword, ()), *by_address.get(keyword, ()))))
        if values:
            options[keyword] = values
    return _settings(host.name, hostname, host.ssh.port, options)


def _with_name(options: Options, name: str, keyword: str) -> tuple[str, ...]:
    """Return the values that were found under `name`, with that name in place of ``%n``."""
    escaped = name.replace("%", "%%")
    return tuple(
        re.sub("%.", lambda m: escaped if m[0] == "%n" else m[0], setting) for setting in options.get(keyword, ())
    )


def _settings(name: str, address: str, port: int | None, options: Mapping[str, tuple[str, ...]]) -> Settings:
    def first(keyword: str, default: str) -> str:
        return options.get(keyword, (default,))[0]

    return Settings(
        name, first("hostname", address), port or int(first("port", "22")), first("user", DEFAULT_USER), options
    )


def _with_jumps(settings: Settings, depth: int, deadline: float) -> Settings:
    value = settings.get("proxyjump")
    if value is None or value.lower() == "none":
        return settings
    tokens = {"%%": "%", "%h": settings.hostname, "%n": settings.name, "%p": str(settings.port), "%r": settings.user}
    first, *rest = re.sub("%.", lambda m: tokens.get(m[0], m[0]), value).split(",")
    if depth >= MAX_JUMPS:
        raise _invalid_jump(
            settings, f"ProxyJump leads through more than {MAX_JUMPS} hosts: {first} may lead to itself"
        )
    # Only the first host of a chain can have its own jump hosts. Each later one is reached from the previous one.
    nearest = _with_jumps(_jump(settings, first, (), deadline), depth + 1, deadline)
    later = (_jump(settings, jump, ("-o", "ProxyCommand=none"), deadline) for jump in rest)
    return replace(settings, jumps=(*nearest.jumps, replace(nearest, jumps=()), *later))


def _jump(behind: Settings, jump: str, more: Iterable[str], deadline: float) -> Settings:
    """Return the settings for a ProxyJump entry, ``[user@]host[:port]`` or ``ssh://...``."""
    match = JUMP.fullmatch(jump.strip())
    if match is None:
        raise _invalid_jump(behind, f"ProxyJump {jump!r} is not [user@]host[:port]")
    user, bracketed, plain, port = match.groups()
    name = bracketed or plain
    arguments = [*(("-l", user) if user else ()), *(("-p", port) if port else ()), *more]
    return _settings(name, name, None, _effective(name, arguments, deadline))


def _invalid_jump(behind: Settings, fault: str) -> SshConfigError:
    advice = f"Correct the ProxyJump in ssh_config. To see how ssh reads it, run:\nssh -G {behind.name}"
    return SshConfigError("a valid ssh_config", fault, advice)
