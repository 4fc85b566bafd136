"""A host's addresses, and what follows when its member is listed with other peer URLs than it has now."""

import shlex
from collections.abc import Iterable, Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from ipaddress import ip_address
from urllib.parse import urlsplit

from requorum.common.shell import sh
from requorum.etcd.config.model import URL_SETTINGS, EtcdConfig
from requorum.etcd.config.values import split_urls
from requorum.remote.probes.names import NAMES

OWN_ADDRESSES = (
    r"""{ ip -o address | awk '{sub("/.*", "", $4); printf "%s ", $4} END {exit !NR}' || hostname -I; } 2>/dev/null"""
)
"""Shell: prints the IP addresses of the host's interfaces on one line."""

LISTEN_SETTINGS = ("listen-peer-urls", "listen-client-urls", "listen-client-http-urls", "listen-metrics-urls")
ADDRESS_SETTINGS = tuple(dict.fromkeys((*URL_SETTINGS, *LISTEN_SETTINGS)))
"""The settings that contain the member's own address."""


@dataclass(frozen=True, slots=True)
class Move:
    """A member whose peer URLs differ from those in the member list, or whose host has lost an address in its settings."""

    old: tuple[str, ...]
    """The addresses and names that no longer lead to the host. They may belong to another machine now."""
    new: str
    """The address or name that replaces them; empty if it cannot be established."""
    written: EtcdConfig = field(repr=False)
    """The settings as the survey found them in the files."""
    settings: Mapping[str, str] = field(default_factory=dict)
    """The settings that still have an old address, each with its new value."""
    cannot_bind: bool = False
    """etcd is to listen on an old address, so it exits at every start."""
    is_inferred: bool = False
    """The settings would also fit a host behind NAT. The evidence is that a majority runs and finds no leader."""
    certificates: tuple[str, ...] = ()
    """The kinds of certificate (`server`, `peer`) that must be issued again for the new address."""

    old_for_clients: tuple[str, ...] = ()
    """The addresses in the member's listed client URLs that it no longer advertises."""
    listed: tuple[str, ...] = ()
    """The peer URLs in the member list; none if the host has no data."""
    is_reachable: bool = False
    """One of those still leads to the member, so it can be part of a quorum before the list is corrected."""
    is_rejected: bool = False
    """They lead to the member, but its peer certificate is valid only for the new URLs."""

    @property
    def route(self) -> str:
        """What changes, as `from A to B`: the address if one is gone, and otherwise the peer URLs."""
        before, after = (self.old, (self.new,)) if self.old else (self.listed, self.written.peer_urls)
        return f"from {', '.join(before)} to {', '.join(after) or 'an unknown one'}"

    @property
    def former(self) -> frozenset[str]:
        """Every address that peers or clients used for this member, and must not use any more."""
        return frozenset((*self.old, *self.old_for_clients))

    def applied_to(self, conf: EtcdConfig) -> EtcdConfig:
        """Return the settings with the new address. The file contents stay as they are."""
        return conf.assuming({name: value for name, value in self.settings.items() if name in conf.settings})


def listens_at(conf: EtcdConfig, url: str, addresses: Iterable[str] = ()) -> bool:
    """Return whether the settings make etcd listen for peers with a URL's scheme and port, on one of `addresses` if given."""
    wanted, at = urlsplit(url), set(addresses)
    listening = [urlsplit(listen_url) for listen_url in split_urls(conf.get("listen-peer-urls"))]
    if not listening or not url.startswith("http"):
        return True
    is_published = bool(conf.launch and conf.launch.ports) and wanted.port in conf.peer_ports
    return any(
        is_published or (listener.port == wanted.port and (not at or listener.hostname in {*at, "0.0.0.0", "::"}))
        for listener in listening
        if listener.scheme == wanted.scheme
    )


def answering_command(urls: Iterable[str]) -> str:
    """Return the command that prints those of the host's own peer URLs at which a server answers with the URL's scheme.

    It sends a plain request. A TLS server closes the connection or reports a bad request.
    """
    ask = r"""exec 3<>"/dev/tcp/$0/$1" || exit 1; printf 'GET /version HTTP/1.0\r\n\r\n' >&3; read -r line <&3
[[ $line == HTTP/*" 200 "* ]] && echo http || echo https"""
    lines = ["#: probe the listed peer URLs"]
    for url in urls:
        parts = urlsplit(url)
        probe = shlex.join(("timeout", "2", "bash", "-c", f"trap '' PIPE; {ask}", str(parts.hostname), str(parts.port)))
        lines.append(sh(t'[ "$({probe:raw} 2>/dev/null)" != {parts.scheme} ] || echo {url}'))
    return "\n".join(lines)


def parse_addresses(words: str) -> tuple[str, ...]:
    """Return the IP addresses among these words, in canonical form."""
    addresses = []
    for word in words.split():
        with suppress(ValueError):
            addresses.append(str(ip_address(word)))
    return tuple(dict.fromkeys(addresses))


def resolve_command(names: Iterable[str]) -> str:
    """Return the command that resolves host names as etcd on that host would. `parse_resolved` reads its output."""
    return sh(
        t"#: resolve host names\n{NAMES:raw}for name in {sorted(names):words}; do\n"
        t"""  addresses_for "$name" && echo "$name $addresses" ||\n"""
        t"""    echo "$name" $(timeout 5 getent ahosts "$name" | cut -d' ' -f1) &\ndone\nwait"""
    )


def parse_resolved(output: str) -> dict[str, tuple[str, ...]]:
    """Return the addresses of each name; none for a name that does not resolve."""
    return {name: parse_addresses(rest) for name, _, rest in (line.partition(" ") for line in output.splitlines())}
