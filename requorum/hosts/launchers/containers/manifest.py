"""Parse the manifest of etcd's static pod, and remove or restore its liveness probe.

Edits use the positions of the YAML nodes, so the key order and layout that the installer produced are preserved.
The reference manifest is roles/etcd/files/etcd.yaml in openshift-ansible 3.11.
"""

import hashlib
from dataclasses import dataclass, field
from functools import lru_cache

import yaml

from requorum.common.parsing import bounded_yaml
from requorum.common.parsing.bounded_yaml import MAX_ALIASED_IN_CONFIG, locate_error, without_tabs
from requorum.common.parsing.pod_manifest import ManifestError as ManifestError
from requorum.common.parsing.pod_manifest import etcd_container, mounts_of, root_of
from requorum.common.parsing.yaml_nodes import child
from requorum.hosts.launchers.containers.mounts import Volumes

SAVED_MANIFEST = "/var/lib/requorum/etcd.yaml"
"""Where a recovery saves the original manifest until the liveness probe is restored."""
PROBE = "livenessProbe"


@dataclass(frozen=True, slots=True)
class Manifest:
    text: str = field(repr=False)
    command: str = field(repr=False)
    """The container's command and arguments, on one line."""
    probed: bool
    image: str
    probes_cluster: bool = False
    """The probe checks the health of the whole cluster, not only of this member."""
    volumes: Volumes = ()
    liveness_needs_quorum: bool = False
    """The liveness probe fails without a quorum. Those of current kubeadm releases do not."""
    startup_seconds: int = 0
    """How long etcd has to become ready before the startup probe may kill it; 0 if there is no such probe."""
    liveness_seconds: int = 0
    """How long a running etcd may fail its liveness probe before it can be killed; 0 if there is no such probe."""
    user: str = ""
    """The `runAsUser` of the container, or else of the pod; empty if neither has one."""
    group: str = ""
    """The same for `runAsGroup`."""
    memory_limit: str = ""
    volume_names: tuple[str, ...] = ()
    """The name of each of `volumes`."""
    words: tuple[str, ...] = field(default=(), repr=False)
    """The container's command and arguments, as they are passed."""

    @property
    def sha256(self) -> str:
        return hashlib.sha256(self.text.encode()).hexdigest()

    @property
    def without_probe(self) -> str:
        """The text with only the liveness probe removed. Raises ManifestError if that is not possible."""
        if not self.probed:
            return self.text
        text, container = self.text, etcd_container(root_of(self.text), "")
        key, end = _probe_span(text, container)
        line, start = key.start_mark.line + 1, key.start_mark.index
        if container.flow_style or len(container.value) == 1:
            raise ManifestError(f"line {line}: {PROBE} must be in block style, in a container that has other keys")
        if key is container.value[-1][0]:
            start = text.rfind("\n", 0, start) + 1
        edited = text[:start] + text[end:]
        if not _differ_only_by_probe(text, edited):
            raise ManifestError(f"line {line}: removing {PROBE} would change other values, so remove it by hand")
        return edited

    def with_probe_of(self, original: Manifest) -> str:
        """Return the text with the original manifest's liveness probe, inserted before the key that followed it there.

        Line numbers cannot be used, as the file may have been edited since. Raises ManifestError if there is no place for it.
        """
        if self.text == original.without_probe:
            return original.text
        old_container, container = etcd_container(root_of(original.text), ""), etcd_container(root_of(self.text), "")
        probe, end = _probe_span(original.text, old_container)
        lines = " " * probe.start_mark.column + original.text[probe.start_mark.index : end].rstrip() + "\n"
        names = [key.value for key, _ in old_container.value]
        next_key = names[names.index(PROBE) + 1 :][:1]
        # Never insert before the first key, which may share its line with the list item's dash.
        at = next((key.start_mark.index for key, _ in container.value[1:] if key.value in next_key), None)
        text = self.text if self.text.endswith("\n") else f"{self.text}\n"
        at = _end_of_lines(text, container.value[-1][1]) if at is None else text.rfind("\n", 0, at) + 1
        edited = text[:at] + lines + text[at:]
        if not _differ_only_by_probe(edited, text):
            raise ManifestError(f"there is no place for {PROBE} in the container")
        return edited


@lru_cache(maxsize=16)
def parse(text: str, path: str) -> Manifest:
    """Parse a manifest that was read from `path`. Raises ManifestError, with file and line.

    The result is cached, because every survey reads the manifest and it seldom changes.
    """
    root = root_of(text, path)
    container = etcd_container(root, path)
    lists = (child(container, "command"), child(container, "args"))
    words = [str(item.value) for node in lists if isinstance(node, yaml.SequenceNode) for item in node.value]
    keys = [str(key.value) for key, _ in container.value]
    image = next((str(value.value) for key, value in container.value if key.value == "image"), "")
    probe_command = " ".join(word for key, value in container.value if key.value == PROBE for word in _scalars(value))
    command = " ".join(" ".join(words).split())
    user = child(container, "securityContext", "runAsUser") or child(root, "spec", "securityContext", "runAsUser")
    group = child(container, "securityContext", "runAsGroup") or child(root, "spec", "securityContext", "runAsGroup")
    mounts = mounts_of(root, container, path)
    return Manifest(
        text,
        command,
        PROBE in keys,
        image,
        probes_cluster="cluster-health" in probe_command,
        volumes=tuple((source, target) for _, source, target in mounts),
        volume_names=tuple(name for name, _, _ in mounts),
        liveness_needs_quorum=_needs_quorum(child(container, PROBE)),
        startup_seconds=_patience(child(container, "startupProbe")),
        liveness_seconds=_patience(child(container, PROBE), is_starting=False),
        user=str(user.value) if user else "",
        group=str(group.value) if group else "",
        memory_limit=str(getattr(child(container, "resources", "limits", "memory"), "value", "")),
        words=tuple(words),
    )


def _needs_quorum(probe: yaml.Node | None) -> bool:
    """Return whether a probe fails on a running member that has no quorum. An unknown command is assumed to."""
    if probe is None or child(probe, "tcpSocket") is not None:
        return False
    path = str(getattr(child(probe, "httpGet", "path"), "value", ""))
    return not (path.startswith("/livez") or "serializable=true" in path)


def _patience(probe: yaml.Node | None, *, is_starting: bool = True) -> int:
    """Return after how many seconds a probe that always fails has the container killed, at the earliest; 0 without one."""

    def number(key: str, default: int) -> int:
        text = str(getattr(child(probe, key), "value", ""))
        return (int(text) if text.isdecimal() else 0) or default

    if not isinstance(probe, yaml.MappingNode):
        return 0
    delay = number("initialDelaySeconds", 0) if is_starting else 0
    return max(1, delay + (number("failureThreshold", 3) - 1) * number("periodSeconds", 10))


def is_of_etcd(text: str, path: str = "") -> bool:
    """Return whether a manifest defines etcd's pod, by its name or label.

    A manifest that cannot be parsed counts as etcd's, because the node service accepts more than this parser does.
    Raises ManifestError if it exceeds a limit of `bounded_yaml`.
    """
    try:
        bounded_yaml.check_limits(without_tabs(text), MAX_ALIASED_IN_CONFIG)
        document = next(iter(yaml.safe_load_all(without_tabs(text))), None)
    except bounded_yaml.YamlLimitError as error:
        line, excess = locate_error(text, error)
        raise ManifestError(f"{path}, line {line}: expected YAML, found {excess}") from None
    except yaml.YAMLError, ValueError:
        return True
    meta = document.get("metadata") if isinstance(document, dict) else None
    if not isinstance(meta, dict):
        return False
    labels = meta.get("labels")
    components = (
        [labels.get(key) for key in ("openshift.io/component", "component")] if isinstance(labels, dict) else []
    )
    return "etcd" in components or meta.get("name") in ("master-etcd", "etcd")


def _scalars(node: yaml.Node) -> list[str]:
    if isinstance(node, yaml.MappingNode):
        return [word for _, value in node.value for word in _scalars(value)]
    if isinstance(node, yaml.SequenceNode):
        return [word for value in node.value for word in _scalars(value)]
    return [str(node.value)]


def _probe_span(text: str, container: yaml.MappingNode) -> tuple[yaml.Node, int]:
    """Return the probe's key and the offset of what follows the probe: the next key, or the next line."""
    names = [key.value for key, _ in container.value]
    at = names.index(PROBE)
    key, value = container.value[at]
    return key, container.value[at + 1][0].start_mark.index if names[at + 1 :] else _end_of_lines(text, value)


def _end_of_lines(text: str, value: yaml.Node) -> int:
    """Return the offset of the line after a value. A block value ends there; a flow value ends before its line does."""
    end = value.end_mark.index
    start = text.rfind("\n", 0, end) + 1
    if not text[start:end].strip():
        return start
    return text.find("\n", end) + 1 or len(text)


def _differ_only_by_probe(text: str, edited: str) -> bool:
    try:
        before, after = (bounded_yaml.load(without_tabs(version)) for version in (text, edited))
    except yaml.YAMLError:
        return False
    for container in before["spec"]["containers"]:
        container.pop(PROBE, None)
    return bool(before == after)
