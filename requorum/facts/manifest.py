"""The manifest of etcd's static pod, and as it is without its liveness probe.

Edited by the positions of YAML's nodes: the order of keys and the layout are whatever the installer's tools left.
Source: OpenShift 3.11, roles/etcd/files/etcd.yaml.
"""

from __future__ import annotations

import hashlib
from dataclasses import dataclass
from functools import lru_cache

import yaml
from yaml.constructor import SafeConstructor

from requorum.facts.mounts import Volumes
from requorum.parsing.tabs import without_tabs
from requorum.parsing.yaml_errors import NO_YAML, locate_error

KEPT = "/var/lib/requorum/etcd.yaml"
"""The manifest as a recovery found it, until its liveness probe is back."""
PROBE = "livenessProbe"


class ManifestError(ValueError):
    """The manifest holds something that Requorum cannot read or edit safely."""


@dataclass(frozen=True, slots=True)
class Manifest:
    """The text of a manifest. `command`: what its container runs; `probed`: it has a liveness probe; `image`: its own.

    `of_cluster`: the probe asks for the health of the whole cluster, and not of its own member alone.
    """

    text: str
    command: str
    probed: bool
    image: str
    of_cluster: bool = False
    volumes: Volumes = ()

    @property
    def sha256(self) -> str:
        """That of the file."""
        return hashlib.sha256(self.text.encode()).hexdigest()

    @property
    def without_probe(self) -> str:
        """The text without the liveness probe, all else as it is. Raises ManifestError where it cannot be taken out."""
        if not self.probed:
            return self.text
        text, container = self.text, _container(_root(self.text), "")
        key, end = _probe_in(text, container)
        line, start = key.start_mark.line + 1, key.start_mark.index
        if container.flow_style or len(container.value) == 1:
            raise ManifestError(f"line {line}: expected {PROBE} on lines of its own, beside other keys")
        if key is container.value[-1][0]:
            start = text.rfind("\n", 0, start) + 1
        edited = text[:start] + text[end:]
        if not _same_but_for_probe(text, edited):
            raise ManifestError(f"line {line}: expected {PROBE} alone to go, and more would: take it out by hand")
        return edited

    def with_probe_of(self, found: Manifest) -> str:
        """The text with the liveness probe of the manifest that it was made from, before the key that it stood before.

        By the places of YAML's nodes: whatever others have written since may stand where the probe's lines were.
        Raises ManifestError where it cannot be put in.
        """
        if self.text == found.without_probe:
            return found.text
        was, container = _container(_root(found.text), ""), _container(_root(self.text), "")
        probe, end = _probe_in(found.text, was)
        lines = " " * probe.start_mark.column + found.text[probe.start_mark.index : end].rstrip() + "\n"
        names = [key.value for key, _ in was.value]
        behind = names[names.index(PROBE) + 1 :][:1]
        # Never the first: that one may stand behind the dash of its container.
        at = next((key.start_mark.index for key, _ in container.value[1:] if key.value in behind), None)
        text = self.text if self.text.endswith("\n") else f"{self.text}\n"
        at = _end_of_lines(text, container.value[-1][1]) if at is None else text.rfind("\n", 0, at) + 1
        edited = text[:at] + lines + text[at:]
        if not _same_but_for_probe(edited, text):
            raise ManifestError(f"expected a place for {PROBE} in its container, found none")
        return edited


@lru_cache(maxsize=16)
def parse(text: str, path: str) -> Manifest:
    """The manifest in `text`, which lies at `path`. Raises ManifestError, with file and line.

    Kept: each look at a host reads it, and it seldom changes.
    """
    root = _root(text, path)
    container = _container(root, path)
    words = [
        item.value
        for key, value in container.value
        if key.value in ("command", "args") and isinstance(value, yaml.SequenceNode)
        for item in sorted(value.value, key=lambda node: node.start_mark.index)
    ]
    keys = [str(key.value) for key, _ in container.value]
    for key, _ in container.value:
        if keys.count(key.value) > 1:
            raise _wrong(path, key, f"{key.value} once", "it a second time")
    image = next((str(value.value) for key, value in container.value if key.value == "image"), "")
    asked = " ".join(word for key, value in container.value if key.value == PROBE for word in _scalars(value))
    command = " ".join(" ".join(map(str, words)).split())
    return Manifest(
        text,
        command,
        PROBE in keys,
        image,
        of_cluster="cluster-health" in asked,
        volumes=_volumes(root, container, path),
    )


def _volumes(root: yaml.Node, container: yaml.Node, path: str) -> Volumes:
    """The folders of the host that the container has."""
    try:
        spec = SafeConstructor().construct_document(root)["spec"]
        folders = {one["name"]: one["hostPath"]["path"] for one in spec.get("volumes") or () if one.get("hostPath")}
        return tuple(
            (f"{folders[one['name']]}/{one.get('subPath') or ''}", one["mountPath"])
            for one in spec["containers"][0].get("volumeMounts") or ()
            if one["name"] in folders
        )
    except (yaml.YAMLError, AttributeError, KeyError, TypeError, ValueError) as error:
        raise _wrong(path, container, "volumes as Kubernetes knows them in this pod", f"others ({error!r})") from None


def is_of_etcd(text: str) -> bool:
    """The pod in `text` is etcd's, by its own name or label. What cannot be read may be: the node service reads more."""
    try:
        found = next(iter(yaml.safe_load_all(without_tabs(text))), None)
    except (yaml.YAMLError, ValueError):
        return True
    meta = found.get("metadata") if isinstance(found, dict) else None
    if not isinstance(meta, dict):
        return False
    labels = meta.get("labels")
    labelled = labels.get("openshift.io/component") if isinstance(labels, dict) else None
    return labelled == "etcd" or meta.get("name") == "master-etcd"


def _scalars(node: yaml.Node) -> list[str]:
    """Every word below a node, keys apart."""
    if isinstance(node, yaml.MappingNode):
        return [word for _, value in node.value for word in _scalars(value)]
    if isinstance(node, yaml.SequenceNode):
        return [word for value in node.value for word in _scalars(value)]
    return [str(node.value)]


def _probe_in(text: str, container: yaml.MappingNode) -> tuple[yaml.Node, int]:
    """The key of the liveness probe, and where what follows it begins: the next key, or the line after it."""
    names = [key.value for key, _ in container.value]
    at = names.index(PROBE)
    key, value = container.value[at]
    return key, container.value[at + 1][0].start_mark.index if names[at + 1 :] else _end_of_lines(text, value)


def _end_of_lines(text: str, value: yaml.Node) -> int:
    """Where the line after a value begins: one on lines of its own ends there, one in braces before the line does."""
    end = value.end_mark.index
    start = text.rfind("\n", 0, end) + 1
    if not text[start:end].strip():
        return start
    return text.find("\n", end) + 1 or len(text)


def _same_but_for_probe(text: str, edited: str) -> bool:
    try:
        before, after = (yaml.safe_load(without_tabs(one)) for one in (text, edited))
    except yaml.YAMLError:
        return False
    for one in before["spec"]["containers"]:
        one.pop(PROBE, None)
    return bool(before == after)


def _root(text: str, path: str = "") -> yaml.Node:
    try:
        root = yaml.compose(without_tabs(text), Loader=yaml.SafeLoader)
    except NO_YAML as error:
        line, found = locate_error(text, error)
        raise ManifestError(f"{path}, line {line}: expected YAML, found {found}") from None
    if not isinstance(root, yaml.MappingNode):
        raise ManifestError(f"{path}, line 1: expected a pod, found no mapping")
    return root


def _container(root: yaml.Node, path: str) -> yaml.MappingNode:
    """The one container of the pod."""
    found: yaml.Node = root
    for name in ("spec", "containers"):
        values = [v for k, v in found.value if k.value == name] if isinstance(found, yaml.MappingNode) else []
        if len(values) != 1:
            raise _wrong(path, found, f"the field {name}", f"{len(values)} of it")
        found = values[0]
    if not isinstance(found, yaml.SequenceNode) or len(found.value) != 1:
        raise _wrong(path, found, "one container, etcd", "another number of them")
    container = found.value[0]
    if not isinstance(container, yaml.MappingNode):
        raise _wrong(path, container, "a container with keys", "something else")
    return container


def _wrong(path: str, node: yaml.Node, expected: str, found: str) -> ManifestError:
    return ManifestError(f"{path}, line {node.start_mark.line + 1}: expected {expected}, found {found}")
