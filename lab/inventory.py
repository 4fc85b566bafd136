"""Render a lab's inventory as an operator would write it."""

import re
from pathlib import Path

from lab import runtimes
from lab.spec import ON_MASTERS, Host
from lab.state import Record

PASSWORD_FILE = "secrets/etcd-password"
_UNITS = {
    "compose": "docker.service",
    "docker-run": "docker.service",
    "kubeadm": "kubelet.service",
    "supervisord": "supervisor.service",
}
"""The unit below which a member runs, if it has none of its own."""


def text(record: Record, *, confirm: bool = False) -> str:
    """Return the inventory as YAML. All values are plain scalars, so no YAML library is needed."""
    spec, directory = record.spec, record.directory
    if spec.topology == "statefulset":
        return "# Each StatefulSet has its own inventory, which `requorum init --statefulset` writes.\n"
    units = name_units(record)
    has_same_unit = len(set(units.values())) == 1
    hosts = ""
    for host in record.hosts:
        own_unit = f", unit: {units[host]}" if units and not has_same_unit else ""
        hosts += f"    {host.name}: {{address: {host.address}{own_unit}}}\n"
    masters = "".join(f"    {host.name}: {{}}\n" for host in record.hosts)
    masters = f"masters:\n  hosts:\n{masters}" if spec.topology in ON_MASTERS else ""
    for section, clients in (("masters", record.beside[: spec.masters]), ("nodes", record.beside[spec.masters :])):
        lines = "".join(f"    {host.name}: {{address: {host.address}}}\n" for host in clients)
        masters += f"{section}:\n  hosts:\n{lines}" if clients else ""
    etcd = f"  hosts:\n{hosts}" if spec.kubernetes else f"  runtime: auto\n  hosts:\n{hosts}  survivor: auto\n"
    if has_same_unit:
        etcd += f"  unit: {units[record.hosts[0]]}\n"
    if spec.requires_login:
        etcd += f"  auth: {{user: root, password_file: {directory / PASSWORD_FILE}}}\n"
    destination = f", to: {record.backups}" if spec.past else ""
    return (
        f"# Inventory of the lab {spec.name!r}, written by `python -m lab up`.\n"
        f"cluster: {spec.name}\n"
        "ssh:\n"
        f"  user: {spec.user}\n"
        f"  port: {spec.ssh_port}\n"
        f"  identity_file: {directory / 'secrets/id_ed25519'}\n"
        f"  known_hosts: {directory / 'secrets/known_hosts'}\n"
        f"  sudo: {'false' if spec.user == 'root' else 'true'}\n"
        "etcd:\n"
        f"{etcd}"
        f"{masters}"
        f"backup: {{directory: /backup, fetch: true{destination}}}\n"
        f"confirm: {'true' if confirm else 'false'}\n"
    )


def set_bump_revision(path: Path, value: bool | None) -> None:
    """Set `etcd.bump_revision` in an inventory that `text` has rendered. None leaves it to the default."""
    content = re.sub(r"  bump_revision: .*\n", "", path.read_text(encoding="utf-8"))
    if value is not None:
        content = content.replace("\netcd:\n", f"\netcd:\n  bump_revision: {str(value).lower()}\n")
    path.write_text(content, encoding="utf-8")


def name_units(record: Record) -> dict[Host, str]:
    """Return the members' units, if the inventory must tell them from the unit of another application's etcd."""
    units = {}
    for host in record.hosts:
        what = runtimes.of(record.spec, host).what
        unit = what if what.endswith(".service") else _UNITS.get(record.spec.topology)
        if record.spec.past and unit:
            units[host] = unit
    return units
