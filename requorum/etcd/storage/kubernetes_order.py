"""The order in which to write Kubernetes objects back.

Two kinds of client react to each write. The garbage collector deletes an object whose owners are missing, and an operator
creates whatever its custom resource lacks, such as a new password. So owners come first while the collector may be running,
and last while it is stopped. In both cases a namespace follows its objects: the API lets nobody create one without it.
"""

from collections import defaultdict
from collections.abc import Collection, Mapping
from typing import NamedTuple

from requorum.etcd.storage.kubernetes_objects import Owner, read_object

ROOTS = (b"/registry/", b"/kubernetes.io/", b"/openshift.io/")
SERVICES, CLAIMS, SECRETS = b"services/specs", b"persistentvolumeclaims", b"secrets"

_NAMESPACES, _VOLUMES = b"namespaces", b"persistentvolumes"
_DEFINITIONS = b"apiextensions.k8s.io/customresourcedefinitions"
_FIRST = (_DEFINITIONS, b"serviceaccounts", b"limitranges", b"resourcequotas", b"networkpolicies", CLAIMS)
"""What must exist before a controller creates pods. A StatefulSet would otherwise create new, empty claims."""
_DATA = (SECRETS, b"configmaps", b"roles", b"rolebindings")
_LAST = (SERVICES, b"deployments", b"statefulsets", b"daemonsets", b"cronjobs", b"replicasets", b"jobs", b"pods")
"""Owners come before their usual dependents, for values whose own references cannot be read."""


class KeyPath(NamedTuple):
    """The parts of an object's key. The namespace is empty for a cluster-scoped object."""

    resource: bytes
    namespace: bytes
    name: bytes


def split_key(key: bytes) -> KeyPath:
    """Split /ROOT/RESOURCE/[NAMESPACE/]NAME. The resource has two parts if it begins with a group or `services`."""
    parts = key.split(b"/")[2:] or [b""]
    size = 2 if b"." in parts[0] or parts[0] == b"services" else 1
    return KeyPath(b"/".join(parts[:size]), parts[size] if len(parts) > size + 1 else b"", parts[-1])


def is_plain_data(key: bytes, value: bytes) -> bool:
    """Return whether an object is known to have no owner, and is of a kind for which no controller creates others."""
    return split_key(key).resource in _DATA and (stored := read_object(value)) is not None and not stored.owners


def order_keys(values: Mapping[bytes, bytes], *, is_collector_stopped: bool) -> list[bytes]:
    """Return the keys in the order of writing. Those that do not belong to Kubernetes come first."""
    graph = OwnerGraph({key: value for key, value in values.items() if key.startswith(ROOTS)})
    keys = graph.data_first() if is_collector_stopped else graph.owners_first(graph.objects)
    # Kubernetes may delete the data of a volume whose claim it cannot find.
    keys.sort(key=lambda key: split_key(key).resource == _VOLUMES)
    return [*sorted(values.keys() - graph.objects.keys()), *keys]


class OwnerGraph:
    def __init__(self, values: Mapping[bytes, bytes]) -> None:
        self.objects = {key: read_object(value) for key, value in values.items()}
        """None for a value that cannot be read."""
        self._by_name: dict[tuple[bytes, bytes], list[bytes]] = defaultdict(list)
        for key in values:
            self._by_name[split_key(key)[1:]].append(key)
        self.owners = {
            key: [self._find(owner, split_key(key).namespace) for owner in stored.owners] if stored else []
            for key, stored in self.objects.items()
        }
        """The keys of each object's owners; None for an owner that was not found."""

    def _find(self, owner: Owner, namespace: bytes) -> bytes | None:
        """Return an owner's key. An encrypted one is recognized by its name and the stem of its kind."""
        stem, name = (text.encode(errors="replace") for text in (owner.kind.lower()[:-1], owner.name))
        for key in self._by_name.get((namespace, name), []) + self._by_name.get((b"", name), []):
            stored, plural = self.objects[key], split_key(key).resource.removesuffix(b"/specs").rpartition(b"/")[2]
            if stored.uid == owner.uid if stored else plural.startswith(stem) and len(plural) <= len(stem) + 3:
                return key
        return None

    def _rank(self, key: bytes) -> tuple[int, int, bytes]:
        resource = split_key(key).resource
        if resource == _NAMESPACES:
            return 6, 0, key
        if resource in _FIRST:
            return 1, _FIRST.index(resource), key
        if resource in _LAST:
            return 4, _LAST.index(resource), key
        if self.objects[key] is None and b"." not in resource:
            return 5, 0, key  # Any other object may be its owner.
        return 2 if resource in _DATA else 3, 0, key

    def owners_first(self, keys: Collection[bytes]) -> list[bytes]:
        """Put each object right after its last owner, which leaves that owner's controller little time to replace it."""
        ranked = sorted(keys, key=self._rank)
        awaited = {key: {owner for owner in self.owners[key] if owner and owner in keys} for key in ranked}
        dependents = defaultdict(list)
        for key in reversed(ranked):
            for owner in awaited[key]:
                dependents[owner].append(key)
        order, ready = [], [key for key in reversed(ranked) if not awaited[key]]
        while ready:
            order.append(owner := ready.pop())
            for key in dependents[owner]:
                awaited[key].remove(owner)
                if not awaited[key]:
                    ready.append(key)
        return order + [key for key in ranked if awaited[key]]  # These own each other.

    def data_first(self) -> list[bytes]:
        """Order the objects as data, other built-in kinds, custom resources and namespaces, with dependents first in each."""

        def stage(key: bytes) -> int:
            resource = split_key(key).resource
            return 0 if resource in (*_FIRST, *_DATA) else 3 if resource == _NAMESPACES else 1 + (b"." in resource)

        dependents_first = self.owners_first(self.objects)[::-1]
        return sorted(dependents_first, key=stage)
