"""Read a StatefulSet's inventory, and create its run."""

from pathlib import Path

from requorum.inventory import load
from requorum.plugin.cluster import implementation_for

MINIMAL = "cluster: prod\nstatefulset:\n  context: prod\n  namespace: shop\n  name: etcd\n"


def read(text):
    return load(Path("prod.yaml"), text.encode())


def create_run(text, request, reports):
    inventory = read(text)
    return implementation_for(inventory).create_run("recovery", request, inventory, reports)
