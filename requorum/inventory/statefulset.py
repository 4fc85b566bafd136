"""The inventory of a cluster that runs in a StatefulSet."""

import os
import re
from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import ClassVar

import yaml

from requorum.common.shell import sh
from requorum.inventory import Inventory
from requorum.inventory.launching import read_settings
from requorum.inventory.login import read_auth
from requorum.inventory.model import Etcd
from requorum.inventory.problem import Problems
from requorum.inventory.schema import (
    boolean_field,
    read_backup_section,
    read_bump_revision,
    read_cluster_name,
    required_field,
)
from requorum.inventory.value import Value

TOP_FIELDS = ("cluster", "statefulset", "etcd", "backup", "confirm")
_FIELDS = ("context", "service_account", "server", "namespace", "name", "uid", "tools_image", "settings", "observed")
_OF_OTHER_PROGRAMS = ("bin-dir", "disaster-recovery", "etcdctl-endpoints")
_HOW_TO_FIND = {
    "context": "write a name from `kubectl config get-contexts`",
    "namespace": "write a namespace from `kubectl get statefulsets -A`",
    "name": "write a name from `kubectl get statefulsets -A`",
}
_OBJECT_NAME = re.compile(r"[a-z0-9]([a-z0-9.-]{0,61}[a-z0-9])?")


@dataclass(frozen=True)
class Observed:
    """The settings that `init` has seen, for a later command that cannot see them."""

    revision: str
    """That of the pod template at the time."""
    settings: Mapping[str, str]
    """An empty one is known not to be set."""


@dataclass(frozen=True)
class Target:
    """The `statefulset:` section."""

    context: str
    namespace: str
    name: str
    server: str = ""
    """The URL that the context must have. Many kubeconfigs use the same name for their context."""
    tools_image: str = ""
    """An image with a static BusyBox, for an etcd image without a shell."""
    settings: Mapping[str, str] = field(default_factory=dict)
    """The settings of etcd that the operator gives, by the name of their flag."""
    observed: Observed | None = None
    service_account: bool = False
    """kubectl logs in as the pod in which it runs, and reads no kubeconfig."""
    uid: str = ""
    """The StatefulSet's UID. It identifies the cluster in a pod, where the context and the server do not apply."""

    def __str__(self) -> str:
        return f"{self.namespace}/{self.name}"

    @property
    def kubectl(self) -> list[str]:
        """The words with which every call of kubectl begins."""
        login = f"--kubeconfig={os.devnull}" if self.service_account else f"--context={self.context}"
        return ["kubectl", login, f"--namespace={self.namespace}"]

    @property
    def place(self) -> str:
        """Which Kubernetes cluster is meant, in the words that follow "in"."""
        return "the cluster of this pod's ServiceAccount" if self.service_account else f"the context {self.context}"

    def command(self, *words: str) -> str:
        """Return a kubectl command as a line of advice. It has any context, because it is run outside the pod."""
        target = replace(self, service_account=not self.context)
        return sh(t"  {[*target.kubectl, *words]:words}")


@dataclass(frozen=True, slots=True, kw_only=True)
class StatefulSetInventory(Inventory):
    kind: ClassVar[str] = "statefulset"
    target: Target
    pods: tuple[str, ...] = ()
    """The members' pods, once the survey has found them."""

    @property
    def host_names(self) -> tuple[str, ...]:
        return self.pods


def is_object_name(text: str) -> bool:
    """Return whether Kubernetes accepts this name for a namespace or a StatefulSet."""
    return bool(_OBJECT_NAME.fullmatch(text))


def read_statefulset_inventory(path: Path, sha256: str, root: yaml.Node) -> StatefulSetInventory:
    """Return the inventory that the document describes. Raises InventoryError with every problem found."""
    problems = Problems(path)
    top = Value(root, "", root.start_mark.line + 1, problems)
    fields = top.fields(TOP_FIELDS) or {}
    if "statefulset" not in fields and (misspelling := problems.error()):
        raise misspelling
    base_dir = path.absolute().parent
    inventory = StatefulSetInventory(
        path,
        sha256,
        cluster=read_cluster_name(required_field(top, fields, "cluster", "name it: `cluster: prod`")) or "",
        target=_read_target(fields["statefulset"]),
        etcd=_read_etcd(fields.get("etcd"), base_dir),
        backup=read_backup_section(fields.get("backup"), base_dir, ("to", "max_age", "encrypt_to")),
        confirm=boolean_field(fields, "confirm", default=True),
    )
    if error := problems.error():
        raise error
    return replace(inventory, warnings=tuple(problems.warnings))


def _read_target(section: Value) -> Target:
    fields = section.fields(_FIELDS) or {}
    service_account = boolean_field(fields, "service_account", default=False)
    fields.pop("service_account", None)
    required = ["namespace", "name"]
    if service_account:
        for name in sorted(fields.keys() & {"context", "server"}):
            fields[name].reject("no such key beside `service_account: true`", "remove one of the two")
    else:
        required.insert(0, "context")
    for name in required:
        fix = f"{_HOW_TO_FIND[name]}, or let `requorum init --statefulset NAMESPACE/NAME` write this section"
        required_field(section, fields, name, fix)
    settings = read_settings(fields.pop("settings", None), _OF_OTHER_PROGRAMS, is_strict=False)
    observed = _read_observed(fields.pop("observed", None))
    texts = dict.fromkeys(_HOW_TO_FIND, "") | {name: value.text() or "" for name, value in fields.items()}
    for name in ("namespace", "name"):
        if texts[name] and not is_object_name(texts[name]):
            fields[name].reject("the name of a Kubernetes object", "write it as `kubectl get` shows it")
    return Target(**texts, settings=settings, observed=observed, service_account=service_account)


def _read_observed(section: Value | None) -> Observed | None:
    if section is None or section.is_empty:
        return None
    fields = section.fields(("revision", "settings", "unset")) or {}
    settings = read_settings(fields.pop("settings", None), _OF_OTHER_PROGRAMS)
    texts = {name: value.text() or "" for name, value in fields.items()}
    return Observed(texts.get("revision", ""), dict.fromkeys(texts.get("unset", "").split(), "") | settings)


def _read_etcd(section: Value | None, base_dir: Path) -> Etcd:
    if section is None:
        return Etcd("auto", hosts=())
    fields = section.fields(("auth", "bump_revision")) or {}
    auth = read_auth(fields.get("auth"), base_dir, allows_local_files=True)
    return Etcd("auto", hosts=(), auth=auth, bump_revision=read_bump_revision(fields.get("bump_revision")))
