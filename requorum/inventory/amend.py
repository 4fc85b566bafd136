"""Advise on edits of an inventory's etcd hosts: which entries to remove, or YAML to paste from a terminal.

Invariant: a block of YAML has every host. A terminal indents it, and YAML accepts that only if no sibling is left behind.
"""

import textwrap
from collections.abc import Collection, Mapping

import yaml

from requorum.inventory.document import compose
from requorum.inventory.hints import ETCD_FIELDS, HOST_FIELDS, TOP_FIELDS
from requorum.inventory.host_list import HostEntry, read_hosts
from requorum.inventory.launching import flag_of
from requorum.inventory.model import Inventory, Launching
from requorum.inventory.problem import Problems
from requorum.inventory.value import Value

_NO_WRAPPING = 1 << 20


def advise_retirement(inventory: Inventory, names: Collection[str]) -> str:
    """Return how to finish without these hosts, which must have no member any more; empty if there are none."""
    entries = [f"{host.name} (line {host.line})" for host in inventory.etcd.hosts if host.name in names]
    if not entries:
        return ""
    return (
        "If a host is retired, keep etcd off there, take it out of the clients' endpoints, "
        "remove its entry from the inventory, and run `recover`. "
        f"In {inventory.path.name}, see {', '.join(entries)}."
    )


def advise_hosts_block(inventory: Inventory, additions: Mapping[str, Launching]) -> str:
    """Return a sentence that says what to replace, and the block. `additions` has commands and settings by host."""
    top = Value(compose(inventory.path, inventory.source), "", 1, Problems(inventory.path))
    section = (top.fields(TOP_FIELDS) or {})["etcd"]
    listed = section if section.is_list else (section.fields(ETCD_FIELDS) or {})["hosts"]
    hosts = {}
    for entry in read_hosts(listed, HOST_FIELDS):
        hosts[entry.name] = _amend(entry, additions.get(entry.name))
    key = "hosts"
    if section.is_list:
        key = "etcd"
        hosts = {"hosts": _mapping(hosts)}

    if isinstance(listed.node, yaml.CollectionNode) and not listed.node.flow_style:
        place = f"all entries under `{key}:`"
        block = _serialize(_mapping(hosts))
    else:  # Only braces can follow the key on its line, or stand inside other braces.
        place = f"the value of `{key}:`"
        entries = [_serialize(_mapping({name: node}, is_inline=True))[1:-1] for name, node in hosts.items()]
        block = "{" + ",\n ".join(entries) + "}"
    advice = f"In {inventory.path}, replace {place} (line {listed.line}) with these lines, indented as they are:"
    return f"{advice}\n{textwrap.indent(block, '  ')}"


def _amend(entry: HostEntry, addition: Launching | None) -> yaml.Node:
    fields = {key: _copy(value.node) for key, value in entry.fields.items()}
    if addition is None:
        return _mapping(fields, is_inline=True)
    if addition.start_command:
        fields["start_command"] = _text(addition.start_command)
        fields["stop_command"] = _text(addition.stop_command)
    if addition.settings:
        settings = {}
        if "settings" in entry.fields and entry.fields["settings"].is_mapping:
            for written, value in entry.fields["settings"].entries().items():
                settings[flag_of(written)] = _copy(value.node)
        for name, suggestion in addition.settings.items():
            settings[name] = _text(suggestion)
        fields["settings"] = _mapping(settings)
    return _mapping(fields)


def _copy(node: yaml.Node) -> yaml.Node:
    """Return a node with its aliases written out. Scalars keep their spelling."""
    if isinstance(node, yaml.MappingNode):
        return yaml.MappingNode(node.tag, [(_copy(key), _copy(value)) for key, value in node.value], flow_style=True)
    if isinstance(node, yaml.SequenceNode):
        return yaml.SequenceNode(node.tag, [_copy(item) for item in node.value], flow_style=True)
    return yaml.ScalarNode(node.tag, "null" if node.tag.endswith(":null") else node.value.strip())


def _text(text: str) -> yaml.Node:
    return yaml.ScalarNode("tag:yaml.org,2002:str", text)


def _mapping(fields: Mapping[str, yaml.Node], *, is_inline: bool = False) -> yaml.Node:
    pairs = [(_text(key), node) for key, node in fields.items()]
    return yaml.MappingNode("tag:yaml.org,2002:map", pairs, flow_style=is_inline)


def _serialize(node: yaml.Node) -> str:
    return str(yaml.serialize(node, Dumper=yaml.SafeDumper, width=_NO_WRAPPING, allow_unicode=True)).strip()
