"""Read `hosts:` in any of its forms: a mapping, a list or a single name, each with ranges."""

import re
from collections.abc import Iterator
from dataclasses import dataclass, replace

from requorum.common.parsing.host_patterns import PatternError, TooManyHostsError, expand, has_port
from requorum.inventory import hints
from requorum.inventory.address import name_fault
from requorum.inventory.problem import quoted
from requorum.inventory.value import Value

MAX_HOSTS = 1000
"""The limit on the hosts of one inventory: etcd hosts, masters, nodes and the hosts of groups together."""
HOSTS_FIX = "write each host as `name: {address: …}` below `hosts:`, indented"

_ALIASES = {"ansible_host": "address", "ansible_ssh_host": "address"}
_NAME_ALIASES = {"host": "name", "hostname": "name"}
_SECTIONS = ("etcd", "masters", "nodes", "groups", "backup")
"""Keywords that are also plausible host names."""
_STATES = ("lost", "dead", "down", "gone")


@dataclass(frozen=True, slots=True)
class HostEntry:
    name: str
    value: Value
    """Where problems of the host as a whole are reported."""
    fields: dict[str, Value]


def read_hosts(value: Value, known: tuple[str, ...]) -> tuple[HostEntry, ...]:
    """Return the hosts in file order, with their fields in `known`. Raises InventoryError above MAX_HOSTS."""
    hosts: list[HostEntry] = []
    for written in _written(value, known):
        names = expand_names(written.value, written.name)
        if len(names) > 1 and "address" in written.fields:
            fix = "remove the address to reach each host by its name, or list the hosts one by one"
            written.fields["address"].reject("no address for a range of hosts", fix)
            written = replace(written, fields={})
        if fault := next(filter(None, map(name_fault, names)), None):
            written.value.reject(fault.expected, fault.fix, quoted(written.name))
        hosts += (replace(written, name=name) for name in names)
        require_within_limit(written.value, len(hosts))
    return tuple(hosts)


def require_within_limit(value: Value, count: int) -> None:
    """Raise InventoryError, without reading any further, if `count` hosts are too many."""
    if count > MAX_HOSTS:
        fix = "check the ranges; list only etcd hosts, masters, and nodes that run Flannel"
        raise value.fatal(f"at most {MAX_HOSTS:,} hosts in an inventory", fix, "more")


def expand_names(value: Value, pattern: str) -> tuple[str, ...]:
    """Return the names that a range such as `etcd-[0:2]` stands for. Any other text is one name."""
    if "[" not in pattern or has_port(pattern) or "::" in pattern or re.search(r"\s", pattern):
        return (pattern,)
    try:
        return expand(pattern)
    except TooManyHostsError:
        require_within_limit(value, MAX_HOSTS + 1)
    except PatternError:
        fix = "write a range in ascending order, as [0:2], [01:10] or [a:c]"
        value.reject("a host name or a range", fix, quoted(pattern))
    return ()


def split_names(value: Value, expected: str) -> list[str]:
    """Return the names in a text, which may have several with commas between them."""
    text = value.text(expected)
    if text is None:
        return []
    names = [name.strip() for name in re.split(r",(?![^\[\]]{0,40}\])", text) if name.strip()]
    return names or [text]


def _written(value: Value, known: tuple[str, ...]) -> Iterator[HostEntry]:
    """Yield the hosts as they are written, with ranges not yet expanded."""
    if value.is_mapping:
        for name, host in value.entries(bracketed=True).items():
            if _is_misplaced_field(name, host):
                fix = "check the indentation; a host that has this name needs `{}` or `{address: …}` as its value"
                host.reject_key(name, "a host name", hints.missing_space(name) or fix, f"the field {quoted(name)}")
            else:
                yield HostEntry(name, host, _fields(host, known))
        return
    for item in value.items():
        if item.is_mapping:
            yield from _listed(item, known)
            continue
        for name in split_names(item, "a host name"):
            yield HostEntry(name, replace(item, field=f"{value.field}[{name}]"), {})


def _listed(item: Value, known: tuple[str, ...]) -> Iterator[HostEntry]:
    """Yield the host of a list item that is `NAME: …`, or a mapping with the field `name` or `address`."""
    entries = item.entries(bracketed=True)
    if entries and not any(map(_resembles_field, entries)):
        yield from _written(item, known)
        return
    if any(child.is_null and not _resembles_field(key) for key, child in list(entries.items())[:1]):
        item.reject("the fields of a host below its name", "indent them further than the name", "them next to it")
        return
    fields = item.fields(("name", *known), _ALIASES | _NAME_ALIASES) or {}
    named = fields.pop("name", None) or fields.get("address")
    if named is None:
        item.reject("a host with the field 'name'", "add it; only the first line of a host has a dash", "no such field")
    elif (name := named.text("a host name")) is not None:
        field = f"{item.field}[{name}]"
        fields = {key: replace(child, field=f"{field}.{key}") for key, child in fields.items()}
        yield HostEntry(name, replace(item, field=field), fields)


def _fields(host: Value, known: tuple[str, ...]) -> dict[str, Value]:
    """Return the fields of a host whose value is a mapping, nothing, or its address."""
    if not host.is_scalar:
        return host.fields(known, _ALIASES) or {}
    if host.is_boolean or host.word in _STATES:
        is_state = host.word in _STATES and "lost" in known
        fix = "write `{lost: true}` to declare it lost" if is_state else "write its address, or nothing"
        host.reject(f"an address, or a mapping with {', '.join(known)}", fix)
        return {}
    return {"address": host}


def _is_misplaced_field(name: str, value: Value) -> bool:
    """Return whether a key among the host names is a field with the wrong indentation."""
    if value.is_mapping:
        return hints.fold(name) == "ssh" and any(hints.fold(key) not in hints.HOST_FIELDS for key in value.entries())
    return _resembles_field(name)


def _resembles_field(name: str) -> bool:
    if hints.is_password(name) or hints.missing_space(name):
        return True
    if re.search(r"[.0-9\[]", name) or name.lower() in _SECTIONS:
        return False
    is_known = hints.is_field(name) or hints.fold(name) == "name" or name.lower().startswith("ansible_")
    return is_known or bool(hints.field_advice(name, hints.HOST_FIELDS))
