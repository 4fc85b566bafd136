"""Render a lab's inventory as an operator would write it."""

from __future__ import annotations

from lab.spec import ON_MASTERS
from lab.state import Record


def text(record: Record, *, confirm: bool = False) -> str:
    """Return the inventory as YAML. All values are plain scalars, so no YAML library is needed."""
    spec, directory = record.spec, record.directory
    if spec.topology == "statefulset":
        return "# Each StatefulSet has its own inventory, which `requorum init --statefulset` writes.\n"
    hosts = "".join(f"    {host.name}: {{address: {host.address}}}\n" for host in record.hosts)
    masters = "".join(f"    {host.name}: {{}}\n" for host in record.hosts)
    masters = f"masters:\n  hosts:\n{masters}" if spec.topology in ON_MASTERS else ""
    for section, clients in (("masters", record.beside[: spec.masters]), ("nodes", record.beside[spec.masters :])):
        lines = "".join(f"    {host.name}: {{address: {host.address}}}\n" for host in clients)
        masters += f"{section}:\n  hosts:\n{lines}" if clients else ""
    etcd = f"  hosts:\n{hosts}" if spec.kubernetes else f"  runtime: auto\n  hosts:\n{hosts}  survivor: auto\n"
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
        "backup: {directory: /backup, fetch: true}\n"
        f"confirm: {'true' if confirm else 'false'}\n"
    )
