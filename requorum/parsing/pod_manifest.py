"""Find the parts of a pod's manifest as YAML nodes, which keep their positions in the text."""

from __future__ import annotations

import yaml
from yaml.constructor import SafeConstructor

from requorum.parsing import bounded_yaml
from requorum.parsing.bounded_yaml import MAX_ALIASED_IN_CONFIG, NO_YAML, locate_error, without_tabs
from requorum.parsing.errors import FileContentError


class ManifestError(FileContentError):
    """The manifest contains something that Requorum cannot read or edit safely."""


def root_of(text: str, path: str = "") -> yaml.Node:
    """Return the root of a manifest. Raises ManifestError."""
    try:
        root = bounded_yaml.compose(without_tabs(text), max_aliased=MAX_ALIASED_IN_CONFIG)
    except NO_YAML as error:
        line, found = locate_error(text, error)
        raise ManifestError(f"{path}, line {line}: expected YAML, found {found}") from None
    if not isinstance(root, yaml.MappingNode):
        raise ManifestError(f"{path}, line 1: expected a pod, found no mapping")
    return root


def child(node: yaml.Node | None, *keys: str) -> yaml.Node | None:
    """Return the value below a path of keys; None if there is none."""
    for name in keys:
        pairs = node.value if isinstance(node, yaml.MappingNode) else []
        node = next((value for key, value in reversed(pairs) if key.value == name), None)
    return node


def items(node: yaml.Node | None) -> list[yaml.Node]:
    """Return the items of a list; none for any other node."""
    return list(node.value) if isinstance(node, yaml.SequenceNode) else []


def etcd_container(root: yaml.Node, path: str) -> yaml.MappingNode:
    """Return the pod's only container, or else the one called `etcd`. Raises ManifestError."""
    found: yaml.Node = root
    for name in ("spec", "containers"):
        values = [v for k, v in found.value if k.value == name] if isinstance(found, yaml.MappingNode) else []
        if len(values) != 1:
            raise unexpected(path, found, f"the field {name}", f"it {len(values)} times")
        found = values[0]
    containers = items(found)
    if len(containers) > 1:
        containers = [one for one in containers if getattr(child(one, "name"), "value", "") == "etcd"]
    if len(containers) != 1:
        raise unexpected(path, found, "one container, etcd", "none or several")
    container = containers[0]
    if not isinstance(container, yaml.MappingNode):
        raise unexpected(path, container, "a container with keys", "something else")
    keys = [str(key.value) for key, _ in container.value]
    for key, _ in container.value:
        if keys.count(key.value) > 1:
            raise unexpected(path, key, f"{key.value} once", "it a second time")
    return container


def volumes_of(root: yaml.Node, container: yaml.Node, path: str) -> tuple[tuple[str, str], ...]:
    """Return the host directories that are mounted in a container, each with its path there. Raises ManifestError."""
    try:
        spec = SafeConstructor().construct_document(root)["spec"]
        mounts = SafeConstructor().construct_document(container).get("volumeMounts")
        host_paths = {one["name"]: one["hostPath"]["path"] for one in spec.get("volumes") or () if one.get("hostPath")}
        return tuple(
            (f"{host_paths[one['name']]}/{one.get('subPath') or ''}", str(one["mountPath"]))
            for one in mounts or ()
            if one["name"] in host_paths
        )
    except (yaml.YAMLError, AttributeError, KeyError, TypeError, ValueError) as error:
        reason = repr(error) if isinstance(error, KeyError) else type(error).__name__  # the others may quote a value
        raise unexpected(
            path, container, "valid Kubernetes volumes in this pod", f"an invalid one ({reason})"
        ) from None


def unexpected(path: str, node: yaml.Node, expected: str, found: str) -> ManifestError:
    """Return the error for a node, with its file and line."""
    return ManifestError(f"{path}, line {node.start_mark.line + 1}: expected {expected}, found {found}")
