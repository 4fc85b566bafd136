"""Read an inventory with ansible-core itself, as a reference for the tests."""

from pathlib import Path

from ansible.inventory.manager import InventoryManager
from ansible.parsing.dataloader import DataLoader
from ansible.vars.manager import VariableManager

OWN = (
    "inventory_file",
    "inventory_dir",
    "groups",
    "omit",
    "playbook_dir",
    "ansible_playbook_python",
    "ansible_version",
)
"""Ansible's built-in variables that depend on the file's location or on other groups."""


class Ansible:
    """An inventory as Ansible parses it: each group's hosts in order, and each host's variables."""

    def __init__(self, path: Path) -> None:
        loader = DataLoader()
        manager = InventoryManager(loader=loader, sources=[str(path)])
        variables = VariableManager(loader=loader, inventory=manager)
        self.groups = {name: [str(h) for h in group.get_hosts()] for name, group in manager.groups.items()}
        self.direct = {name: [str(h) for h in group.hosts] for name, group in manager.groups.items()}
        self.variables: dict[str, dict[str, object]] = {}
        for host in manager.get_hosts():
            found = variables.get_vars(host=host)
            self.variables[str(host)] = {
                name: value for name, value in found.items() if name not in OWN and name != "group_names"
            }


def assert_left(before: Ansible, after: Ansible, gone: set[str]) -> None:
    """Assert that exactly the hosts in `gone` left [etcd], and that other groups and hosts' variables are unchanged."""
    assert after.direct["etcd"] == [host for host in before.direct["etcd"] if host not in gone]
    assert after.groups.keys() == before.groups.keys()
    for name, hosts in before.direct.items():
        if name not in ("etcd", "all", "ungrouped"):
            assert after.direct[name] == hosts, name
    for host, found in after.variables.items():
        if host not in gone:
            assert found == before.variables[host], host
