"""Load and validate the inventory, the file given with ``--inventory``.

Example:
    inventory = load(Path("prod.yaml"))  # raises InventoryError with every problem at once
    problems = find_duplicates(inventory)  # resolves the addresses but contacts no host
"""

import hashlib
from dataclasses import replace
from pathlib import Path

import yaml

from requorum.inventory.document import compose, read
from requorum.inventory.hints import likely_meant
from requorum.inventory.host_list import MAX_HOSTS
from requorum.inventory.model import (
    Backup,
    Etcd,
    EtcdAuth,
    EtcdHost,
    Inventory,
    PlainHost,
    Runtime,
    Ssh,
    match_host_name,
)
from requorum.inventory.problem import InventoryError, InventoryProblem
from requorum.inventory.resolve import find_duplicates
from requorum.inventory.schema import read_inventory
from requorum.inventory.this_machine import find_misplaced
lazy from requorum.inventory.statefulset import read_statefulset_inventory


def load(path: Path, data: bytes | None = None) -> Inventory:
    """Read and validate an inventory, without contacting a host or resolving a name.

    Relative paths in the file start at its directory, and `~` and `$NAME` are expanded. Raises InventoryError if the
    file is missing or not YAML, or with the problems of all invalid fields. `data` stands for the content of the file.
    """
    data = read(path) if data is None else data
    root = compose(path, data)
    sha256 = hashlib.sha256(data).hexdigest()
    if isinstance(root, yaml.MappingNode) and any(_is_statefulset_key(key) for key, _ in root.value):
        return replace(read_statefulset_inventory(path, sha256, root), source=data)
    return replace(read_inventory(path, sha256, root), source=data)


def _is_statefulset_key(key: yaml.Node) -> bool:
    """Return whether a key is `statefulset` or a misspelling of it, which that kind's reader then reports."""
    if not isinstance(key, yaml.ScalarNode) or key.value.lower().startswith("x-"):
        return False
    return bool(likely_meant(key.value, ["statefulset"]))
