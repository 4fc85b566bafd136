"""Parse the argument of `--from-host`."""

from dataclasses import dataclass

from requorum.inventory.address import address_fault
from requorum.inventory.init_errors import InitError
from requorum.inventory.problem import quoted

_FORM = "Write [USER@]HOST[:PORT], such as ops@etcd-0.example.com, 192.0.2.10:2222 or [2001:db8::10]:2222."
_ETCD_PORTS = (2379, 2380)


@dataclass(frozen=True, slots=True)
class Target:
    """Where to log in. None means the default."""

    user: str | None
    host: str
    port: int | None


def parse_target(text: str) -> Target:
    """Parse `[USER@]HOST[:PORT]`. An IPv6 address needs brackets only before a port. Raises InitError."""
    rest = text.removeprefix("ssh://")
    if "://" in rest:
        raise InitError("--from-host takes the SSH login of a member's host, not a URL of etcd.", _FORM)
    user, at, host = rest.rpartition("@")
    if ":" in user:
        raise InitError("--from-host takes no password. Use --ask-pass.", _FORM)
    port: str | None = None
    if host.startswith("[") and host.endswith("]"):
        host = host[1:-1]
    elif host.startswith("[") and "]:" in host:
        host, _, port = host[1:].partition("]:")
    elif host.count(":") == 1:
        host, _, port = host.partition(":")
    host = host.removesuffix(".")
    if (at and not user) or address_fault(host):
        raise InitError(f"--from-host: {quoted(text)} is not a host to log in to.", _FORM)
    number = None if port is None else parse_port(port)
    if port is not None and number is None:
        raise InitError(f"--from-host: the port {quoted(port)} is not a number from 1 to 65535.", _FORM)
    if number in _ETCD_PORTS:
        raise InitError(f"--from-host: {number} is a port of etcd.", "Give the host's SSH port, or none.")
    return Target(user or None, host, number)


def parse_port(text: str) -> int | None:
    return int(text) if text.isascii() and text.isdigit() and len(text) <= 5 and 0 < int(text) < 1 << 16 else None
