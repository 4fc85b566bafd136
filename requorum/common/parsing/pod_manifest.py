"""Find the parts of a pod's manifest as YAML nodes, which keep their positions in the text."""

import yaml
from yaml.constructor import SafeConstructor

from requorum.common.parsing.bounded_yaml import NO_YAML, compose_config, locate_error
from requorum.common.parsing.errors import FileContentError
from requorum.common.parsing.yaml_nodes import child, items, line_of, named_values


class ManifestError(FileContentError):
    """The manifest contains something that Requorum cannot read or edit safely."""


def root_of(text: str, path: str = "") -> yaml.Node:
    """Return the root of a manifest. Raises ManifestError."""
    try:
        root = compose_config(text)
    except NO_YAML as error:
        line, fault = locate_error(text, error)
        raise ManifestError(f"{path}, line {line}: expected YAML, found {fault}") from None
    if not isinstance(root, yaml.MappingNode):
        raise ManifestError(f"{path}, line 1: expected a pod, found no mapping")
    return root


def etcd_container(root: yaml.Node, path: str) -> yaml.MappingNode:
    """Return the pod's only container, or else the one called `etcd`. Raises ManifestError."""
    node: yaml.Node = root
    for name in ("spec", "containers"):
        values = [value for key, value in named_values(node) if key == name]
        if len(values) != 1:
            raise unexpected(path, node, f"the field {name}", f"it {len(values)} times")
        node = values[0]
    containers = items(node)
    if len(containers) > 1:
        containers = [container for container in containers if getattr(child(container, "name"), "value", "") == "etcd"]
    if len(containers) != 1:
        raise unexpected(path, node, "one container, etcd", "none or several")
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
    return tuple((source, target) for _, source, target in mounts_of(root, container, path))


def mounts_of(root: yaml.Node, container: yaml.Node, path: str) -> tuple[tuple[str, str, str], ...]:
    """Return the same as `volumes_of`, with the volume's name before each pair."""
    try:
        spec = SafeConstructor().construct_document(root)["spec"]
        mounts = SafeConstructor().construct_document(container).get("volumeMounts")
        host_paths = {
            volume["name"]: volume["hostPath"]["path"] for volume in spec.get("volumes") or () if volume.get("hostPath")
        }
        return tuple(
            (str(mount["name"]), f"{host_paths[mount['name']]}/{mount.get('subPath') or ''}", str(mount["mountPath"]))
            for mount in mounts or ()
            if mount["name"] in host_paths
        )
    except (yaml.YAMLError, AttributeError, KeyError, TypeError, ValueError) as error:
        reason = repr(error) if isinstance(error, KeyError) else type(error).__name__  # the others may quote a value
        fault = f"an invalid one ({reason})"
        raise unexpected(path, container, "valid Kubernetes volumes in this pod", fault) from None


def unexpected(path: str, node: yaml.Node, expected: str, found: str) -> ManifestError:
    return ManifestError(f"{path}, line {line_of(node)}: expected {expected}, found {found}")
