"""Translate kubespray's bastion into a jump host."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace

from requorum.init.ansible.login import Translator
from requorum.init.ansible.source import Source
from requorum.init.ansible.variables import Resolver
from requorum.init.draft import DraftHost
from requorum.inventory import Ssh

_BASTION = "bastion"
"""kubespray looks for a host of this name. Its examples put that host in a group of the same name."""


def route_through_bastion(
    hosts: Mapping[str, DraftHost], source: Source, resolver: Resolver, translator: Translator
) -> tuple[dict[str, DraftHost], list[str]]:
    """Return the hosts with the inventory's bastion, if it has one, as their jump host, and the notes to review."""
    names = [_BASTION] if _BASTION in source.hosts else source.hosts_of(_BASTION)
    if not names:
        return dict(hosts), []
    # The command line's user and key are those of the etcd hosts, so they do not override the bastion's.
    name, own = names[0], replace(translator, options=Ssh(), notes={})
    bastion = own.host(name, resolver.variables(name))
    if bastion.is_guess:
        return dict(hosts), [f"The address of the bastion {name} is unknown. Set `ssh.jump_host` yourself."]
    bastion = replace(bastion, ssh=replace(bastion.ssh, user=bastion.ssh.user or translator.options.user))
    which = f"the first of the {len(names)} bastions" if names[1:] else "the bastion"
    notes = [f"The hosts are reached through {which}, {bastion.login}. To connect directly, remove `jump_host`."]
    if own.notes:
        notes.append(f"Not all variables of {name} could be copied. Check the user and port in `jump_host`.")
    key = bastion.ssh.identity_file
    if key and any(host.ssh.identity_file != key for host in hosts.values()):
        notes.append(
            f"{name} has its own key, {key}. Set it as the IdentityFile of {bastion.address} in ~/.ssh/config."
        )

    def route(host: DraftHost) -> DraftHost:
        is_bastion = (host.address, host.ssh.port or 22) == (bastion.address, bastion.ssh.port or 22)
        return host if is_bastion else replace(host, ssh=replace(host.ssh, jump_host=bastion.login))

    return {one: route(host) for one, host in hosts.items()}, notes
