"""A host's addresses, and what follows when its member is known by one that the host no longer has."""

from __future__ import annotations

import shlex
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field, replace
from ipaddress import ip_address

from requorum.etcd.config.model import URL_SETTINGS, EtcdConfig
from requorum.facts.names import NAMES

OWN_ADDRESSES = (
    r"""{ ip -o address | awk '{sub("/.*", "", $4); printf "%s ", $4}' | grep . || hostname -I; } 2>/dev/null"""
)
"""Shell: prints the IP addresses of the host's interfaces on one line."""

LISTEN_SETTINGS = ("listen-peer-urls", "listen-client-urls", "listen-client-http-urls", "listen-metrics-urls")
ADDRESS_SETTINGS = tuple(dict.fromkeys((*URL_SETTINGS, *LISTEN_SETTINGS)))
"""The settings that contain the member's own address."""


@dataclass(frozen=True, slots=True)
class Move:
    """A member whose host has another address than the one by which the cluster, or its own settings, know it."""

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

    @property
    def former(self) -> frozenset[str]:
        """Every address that peers or clients used for this member, and must not use any more."""
        return frozenset((*self.old, *self.old_for_clients))

    def applied_to(self, conf: EtcdConfig) -> EtcdConfig:
        """Return the settings with the new address. The file contents stay as they are."""
        changed = {name: replace(one, value=self.settings.get(name, one.value)) for name, one in conf.settings.items()}
        return replace(conf, settings=changed)


def parse_addresses(words: str) -> tuple[str, ...]:
    """Return the IP addresses among these words, in canonical form."""
    found = []
    for word in words.split():
        try:
            found.append(str(ip_address(word)))
        except ValueError:
            continue
    return tuple(dict.fromkeys(found))


def resolve_command(names: Iterable[str]) -> str:
    """Return the command that resolves host names as etcd on that host would. `parse_resolved` reads its output."""
    return (
        f"#: resolve host names{NAMES}for name in {shlex.join(sorted(names))}; do\n"
        """  addresses_for "$name" && echo "$name $addresses" ||\n"""
        """    echo "$name" $(timeout 5 getent ahosts "$name" | cut -d' ' -f1) &\ndone\nwait"""
    )


def parse_resolved(output: str) -> dict[str, tuple[str, ...]]:
    """Return the addresses of each name; none for a name that does not resolve."""
    return {name: parse_addresses(rest) for name, _, rest in (line.partition(" ") for line in output.splitlines())}
