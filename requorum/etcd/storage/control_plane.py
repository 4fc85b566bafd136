"""Recognize Kubernetes in a WAL, and tell what an empty control plane writes by itself from what a user may have written.

Invariant: a write counts as a user's unless it is known to be the control plane's own.

The API server records in `metadata.managedFields` which client set each field of an object. That reveals a user's edit of
a built-in object too, and does not depend on which objects a release creates. Objects without that record go by their key.
"""

import json
import re
from collections.abc import Iterator
from dataclasses import dataclass

from requorum.etcd.storage.errors import DataError
from requorum.etcd.storage.protobuf import parse
from requorum.etcd.storage.requests import V2, Auth, Operation, Put, Request, Txn, key_text, read_request
from requorum.etcd.storage.wal.decode import Content, release, used_bytes

SHOWN = 3
"""The number of users' keys after which the search ends."""

_PROTOBUF = b"k8s\0"
_MANAGED_FIELDS = 17
"""The field of ObjectMeta."""
_OWN_MANAGER = re.compile(
    r"kubelet|kube-(apiserver|controller-manager|scheduler)|clusterrole-aggregation-controller"
    r"|(kubernetes-)?service-cidr-controller|api-priority-and-fairness-config-(producer|consumer)-v1"
)
_TRANSIENT_KEY = re.compile(
    rb"compact_rev_key|requorum/probe.*|/registry/(events|leases|masterleases|peerserverleases|ranges)/.+"
)
"""Keys of short-lived bookkeeping. They never count as user data, whoever wrote them."""
_OWN_KEY = re.compile(
    rb"/registry/serviceaccounts/([^/]+/default|kube-system/([a-z-]+-(controller|collector|cleaner)"
    rb"|bootstrap-signer|horizontal-pod-autoscaler|persistent-volume-binder|root-ca-cert-publisher))"
    rb"|/registry/configmaps/([^/]+/kube-root-ca\.crt|kube-system/(extension-apiserver-authentication"
    rb"|kube-apiserver-legacy-service-account-token-tracking))"
    rb"|/registry/csinodes/[^/]+"
)
"""The control plane's objects that have no managed fields, or that are commonly encrypted at rest."""

KUBERNETES_PREFIXES = (b"/registry/", b"/kubernetes.io/", b"/openshift.io/", b"compact_rev_key")
"""The default prefixes of Kubernetes and OpenShift, and a key that every API server writes whatever its prefix is."""

_KEY_TAG = 0x0A
"""The protobuf tag of a request's key. A length of one or two bytes follows it."""
TAIL_BYTES = 8 << 20
"""How much of a segment's end is searched. An API server writes every few seconds, and a key has at most 1.5 MB."""


@dataclass(slots=True)
class UserWrites:
    """Collect the first keys in a WAL that a user may have written. Pass `visit` to `LogReader.read`."""

    keys: tuple[str, ...] = ()
    has_own_objects: bool = False
    """A control plane has written at least one of its own objects."""

    def visit(self, index: int, kind: int, data: bytes) -> None:
        if kind or len(self.keys) >= SHOWN:
            return
        try:
            user_keys = list(self._user_keys(read_request(data)))
        except DataError:
            user_keys = [f"(unreadable WAL entry {index})"]
        self.keys = tuple(dict.fromkeys((*self.keys, *user_keys)))[:SHOWN]

    def _user_keys(self, request: Request | Operation) -> Iterator[str]:
        """Yield what a request creates or changes for a user. A deletion in a new cluster leaves nothing to keep."""
        if isinstance(request, Txn):
            for operation in (*request.success, *request.failure):
                yield from self._user_keys(operation)
        elif isinstance(request, Put) and not _TRANSIENT_KEY.fullmatch(request.key):
            if _is_own_object(request):
                self.has_own_objects = True
            else:
                yield key_text(request.key)
        elif isinstance(request, Auth):
            yield f"({request.what})"
        elif isinstance(request, V2) and request.path and not request.path.startswith("/0/"):
            yield f"{request.path} (v2)"


def _is_own_object(put: Put) -> bool:
    if managers := _managers(put.value):
        return all(map(_OWN_MANAGER.fullmatch, managers))
    return bool(_OWN_KEY.fullmatch(put.key))


def _managers(value: bytes) -> list[str]:
    """Return the clients that have set an object's fields; none if the value is encrypted or no Kubernetes object."""
    try:
        if value.startswith(_PROTOBUF):  # runtime.Unknown has the object in field 2, and that its metadata in field 1
            metadata = parse(parse(parse(value[len(_PROTOBUF) :]).bytes(2)).bytes(1))
            return [parse(entry).bytes(1).decode() for entry in metadata.repeated.get(_MANAGED_FIELDS, ())]
        return [str(entry["manager"]) for entry in json.loads(value)["metadata"]["managedFields"]]
    except DataError, ValueError, LookupError, TypeError, RecursionError:
        return []


def has_kubernetes_write(segment: Content) -> bool:
    """Return whether one of the last requests in a segment has a key that Kubernetes uses."""
    end = used_bytes(segment)
    for prefix in KUBERNETES_PREFIXES:
        at = max(2, end - TAIL_BYTES)
        while (at := segment.find(prefix, at + 1, end)) > 0:
            if segment[at - 2] == _KEY_TAG or (segment[at - 3] == _KEY_TAG and segment[at - 2] >= 0x80):
                return True
    release(segment)
    return False
