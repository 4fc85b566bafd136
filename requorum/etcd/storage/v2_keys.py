"""Parse and compare listings of a v2 store, as printed by `etcdctl -o json ls -r /`.

etcd never lists hidden keys, whose names begin with `_`. Keys with a TTL are left out here, with everything below them,
because they can expire at any time.
"""

import json
from collections.abc import Iterable, Mapping
from dataclasses import dataclass

from requorum.common.text import abridge

READ2 = r"""
read2() {  # prints the index, all keys, and the index again; needs `ctl2`
  local first keys last
  first=$(ctl2 -o extended ls / | sed -n 's/^Index: //p') && keys=$(ctl2 -o json ls -r /) &&
    last=$(ctl2 -o extended ls / | sed -n 's/^Index: //p') || return 1
  [ -n "$first" ] && [ -n "$last" ] || { echo "the v2 API did not report its index" >&2; return 1; }
  printf '%s\n%s\n%s\n' "$first" "$keys" "$last"
}
"""
"""Defines the shell function `read2`, whose output `parse` reads."""

SHOWN = 5
"""The number of differences that are listed. The rest are only counted."""

V2_NODE = '"Path":"/[12]/'
"""Matches a v2 key or user in a Raft snapshot."""
V2_WRITE = r"\x12(\x03PUT|\x04POST)\x1a[\s\S]{1,2}/[12]/"
"""Matches the request that writes one in a WAL."""


@dataclass(frozen=True, slots=True)
class Node:
    """A key, or a directory if `value` is None, with its modifiedIndex."""

    value: str | None
    modified: int


@dataclass(frozen=True, slots=True)
class V2Keys:
    """One listing of a v2 store."""

    first: int
    """The store's index before the listing."""
    last: int
    """The store's index after the listing."""
    nodes: Mapping[str, Node]
    """Every key and directory that does not expire."""
    expiring: frozenset[str] = frozenset()
    """The keys and directories with a TTL, without their children."""

    @property
    def newest(self) -> int:
        """The highest modifiedIndex in the listing. The store's index was at least this."""
        return max((node.modified for node in self.nodes.values()), default=0)

    @property
    def values(self) -> dict[str, str | None]:
        """The values without their indexes, which `etcdctl backup` does not preserve: it drops entries and renumbers."""
        return {path: node.value for path, node in self.nodes.items()}

    def regressions_in(self, later: V2Keys) -> list[str]:
        """Return the differences in a later listing that no later write explains, since a write would have a newer index.

        For missing keys, see `missing_in`.
        """
        regressions = [
            f"{path}: {_describe_node(later.nodes[path])}, previously {_describe_node(node)}"
            for path, node in self.nodes.items()
            if path in later.nodes and later.nodes[path] != node and later.nodes[path].modified <= node.modified
        ]
        regressions += [
            f"{path}: {_describe_node(node)}, previously missing"
            for path, node in later.nodes.items()
            if path not in self.nodes and node.modified <= self.newest and not self._expires(path)
        ]
        return regressions

    def missing_in(self, later: V2Keys) -> list[str]:
        """Return the keys that a later listing lacks. They were either deleted or lost."""
        return [path for path in self.nodes if path not in later.nodes and not later._expires(path)]

    def _expires(self, path: str) -> bool:
        return any(path == expiring or path.startswith(f"{expiring}/") for expiring in self.expiring)


def parse(output: str) -> V2Keys:
    """Parse the output of READ2. Raises ValueError if it is malformed."""
    lines = output.removesuffix("\n").split("\n")  # not splitlines(): a value may contain other line separators
    try:
        first, text, last = lines
        top = json.loads(text)["node"]
        nodes: dict[str, Node] = {}
        expiring: set[str] = set()
        _collect(top.get("nodes") or (), nodes, expiring)
        return V2Keys(int(first), int(last), nodes, frozenset(expiring))
    except (ValueError, KeyError, TypeError, AttributeError) as error:
        raise ValueError(
            f"expected the keys of a v2 store in JSON, found {len(output)} other characters ({type(error).__name__})"
        ) from None


def _collect(listed: Iterable[Mapping[str, object]], into: dict[str, Node], expiring: set[str]) -> None:
    for node in listed:
        if node.get("ttl") or node.get("expiration"):
            expiring.add(str(node["key"]))
            continue
        is_dir = bool(node.get("dir"))
        into[str(node["key"])] = Node(None if is_dir else str(node["value"]), int(str(node["modifiedIndex"])))
        below = node.get("nodes")
        if isinstance(below, list):
            _collect(below, into, expiring)


def diff_values(kept: Mapping[str, str | None], held: Mapping[str, str | None]) -> list[str]:
    """Return how the values of a backup (`kept`) differ from the expected ones (`held`)."""
    return [
        f"{path}: {_describe_value(kept, path)}, expected {_describe_value(held, path)}"
        for path in sorted(kept.keys() | held.keys())
        if path not in kept or path not in held or kept[path] != held[path]
    ]


def diff_with_running(kept: V2Keys, before: V2Keys, after: V2Keys) -> list[str]:
    """Return how the backup of a running store differs from the listings taken just before and after it.

    Changes that clients made in between may or may not be in the backup.
    """
    unchanged = {path for path, node in before.nodes.items() if after.nodes.get(path) == node}
    differences = [
        f"{path}: {_describe_value(kept.values, path)}, expected {_describe_node(before.nodes[path])}"
        for path in sorted(unchanged)
        if path not in kept.nodes or kept.nodes[path].value != before.nodes[path].value
    ]
    if before.last == after.first:
        unknown = kept.nodes.keys() - before.nodes.keys() - after.nodes.keys()
        differences += [f"{path}: in the backup, but never in the store" for path in sorted(unknown)]
    return differences


def diff_members(listing: V2Keys, other: V2Keys) -> list[str]:
    """Return how two members of one cluster differ. Either may be ahead.

    If a write happened during the listings, they have no order. Then only keys with the same index in both are
    compared.
    """
    if listing.first == listing.last == other.first == other.last:
        return diff_nodes(other, listing)
    if listing.last <= other.first:
        return listing.regressions_in(other)
    if other.last <= listing.first:
        return other.regressions_in(listing)
    both = listing.nodes.keys() & other.nodes.keys()
    return [
        f"{path}: {_describe_node(other.nodes[path])}, expected {_describe_node(listing.nodes[path])}"
        for path in sorted(both)
        if listing.nodes[path].modified == other.nodes[path].modified and listing.nodes[path] != other.nodes[path]
    ]


def diff_nodes(held: V2Keys, expected: V2Keys) -> list[str]:
    """Return how two listings at the same index differ, ignoring keys that expire in either."""
    differences = [f"{path}: missing" for path in expected.missing_in(held)]
    differences += [f"{path}: unexpected" for path in held.missing_in(expected)]
    return differences + [
        f"{path}: {_describe_node(node)}, expected {_describe_node(expected.nodes[path])}"
        for path, node in held.nodes.items()
        if expected.nodes.get(path, node) != node
    ]


def first_differences(differences: list[str]) -> list[str]:
    """Return the first few differences, followed by the number of the others."""
    return abridge(differences, SHOWN)


def _describe_node(node: Node) -> str:
    return "a directory" if node.value is None else f"a value of {len(node.value)} characters, index {node.modified}"


def _describe_value(values: Mapping[str, str | None], path: str) -> str:
    if path not in values:
        return "missing"
    value = values[path]
    return "a directory" if value is None else f"a value of {len(value)} characters"
