"""Draft an inventory from an Ansible inventory."""

import difflib
import os
from collections.abc import Callable, Mapping
from dataclasses import replace
from functools import cache
from pathlib import Path

from requorum.cli.init.ansible.login import Translator, is_true, read_defaults
from requorum.cli.init.ansible.source import Resolver, Source, load_source
from requorum.cli.init.draft import Draft, DraftHost
from requorum.common.text import name_some
from requorum.hosts.clients.ansible.inventory import GROUP
from requorum.inventory import MAX_HOSTS, Ssh
from requorum.inventory.address import canonical_address
from requorum.inventory.init_errors import InitError

_BASTION = "bastion"
"""kubespray looks for a host of this name. Its examples put that host in a group of the same name."""
_CONTROL_PLANE_GROUPS = ("kube_control_plane", "kube-master", "kube_master")
"""kubespray's group, and its former names."""
_MAX_LISTED = 8


def draft_from_ansible(
    path: Path, group: str, options: Ssh, key_fault: Callable[[Path], str]
) -> tuple[Draft, set[str]]:
    """Return the draft, and the options that ask for the passwords in the file. No host is contacted.

    Args:
        path: the Ansible inventory.
        group: the group of the etcd hosts.
        options: settings that override the file's.
        key_fault: returns why a file is not a usable private key; empty if it is one.

    Raises InitError.
    """
    source = load_source(path)
    resolver, names = Resolver(source), source.hosts_of(group)
    if not names:
        raise _no_hosts_error(source, group)
    first, masters, nodes = resolver.variables(names[0]), [], []
    # Other installers also have a group [masters], but a recovery could not treat their hosts as OpenShift's.
    if "OSEv3" in source.groups or "openshift_deployment_type" in first:
        masters = source.hosts_of("masters")
        if any(is_true(resolver.variables(name).get("openshift_use_flannel")) for name in (names[0], *masters[:1])):
            nodes = source.hosts_of("nodes")
    else:
        masters = _find_control_plane(source)
    wanted = list(dict.fromkeys([*names, *masters, *nodes]))
    if len(wanted) > MAX_HOSTS:
        raise InitError(f"{path} has {len(wanted):,} hosts to list, more than the limit of {MAX_HOSTS:,}.")
    notes = []
    try:
        defaults = read_defaults()
    except InitError as error:
        defaults = {}
        notes.append(f"{error} Its login settings were not copied.")
    translator = Translator(options, defaults, path.absolute().parent, cache(key_fault))
    hosts = {name: translator.host(name, resolver.variables(name)) for name in wanted}
    hosts, route_notes = _route_through_bastion(hosts, source, resolver, translator)
    notes += route_notes
    machines: dict[tuple[str, int], DraftHost] = {}
    for name, host in hosts.items():  # Ansible may know one machine under a name for each of its roles
        same = machines.setdefault((canonical_address(host.address), host.ssh.port or 22), host)
        hosts[name] = host if name in names else same
    notes += source.notes
    notes += [
        note if len(affected) == len(wanted) else f"{name_some(affected, _MAX_LISTED)}: {note}"
        for note, affected in translator.notes.items()
    ]
    etcd = tuple(hosts[name] for name in names)
    draft = Draft(
        origin=f"from the group [{group}] of {path}",
        etcd=etcd,
        masters=tuple(dict.fromkeys(hosts[name].name for name in masters)),
        clients=tuple(host for host in dict.fromkeys(hosts.values()) if host not in etcd),
        ansible_inventory=path.absolute() if group == GROUP and source.is_static and os.path.isfile(path) else None,
        notes=tuple(notes),
    )
    return draft, translator.password_options


def _find_control_plane(source: Source) -> list[str]:
    """Return kubespray's control plane nodes. An API server that is not restarted keeps serving lost objects."""
    names = []
    for group in _CONTROL_PLANE_GROUPS:
        names += source.hosts_of(group)
    return list(dict.fromkeys(names))


def _no_hosts_error(source: Source, group: str) -> InitError:
    reason = (
        f"The group [{group}] of {source.path} is empty."
        if group in source.groups
        else f"{source.path} has no group [{group}]."
    )
    if not source.hosts:
        return InitError(f"{source.path} lists no hosts.", "Check that it is an Ansible inventory.")
    others = [name for name in source.groups if source.hosts_of(name)]
    near = [name for name in others if group.lower() in name.lower()] or difflib.get_close_matches(group, others)
    groups = name_some(list(dict.fromkeys([*near, *others])), _MAX_LISTED)
    return InitError(reason, f"Give the group of the etcd hosts with --group NAME. These have hosts: {groups}.")


def _route_through_bastion(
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

    return {host_name: route(host) for host_name, host in hosts.items()}, notes
