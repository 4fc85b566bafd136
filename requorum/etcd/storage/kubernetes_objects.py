"""What the keys and values of Kubernetes say about a deletion.

Kubernetes deletes many objects in two steps. It first updates the object with a `deletionTimestamp`, and its controllers
remove the key later. A cluster that is restored to a moment between the two finishes the deletion.
"""

import hashlib
import json
import re
from dataclasses import dataclass

from requorum.etcd.storage.errors import DataError
from requorum.etcd.storage.protobuf import parse

PROTOBUF, ENCRYPTED = b"k8s\0", b"k8s:enc:"
_DIGEST = 8
_RAW, _METADATA, _DELETION_TIMESTAMP = 2, 1, 9  # in runtime.Unknown, in every object, and in ObjectMeta
_NAMESPACES, _DEFINITIONS = b"namespaces", b"apiextensions.k8s.io/customresourcedefinitions"
_CONTAINER = re.compile(rb"/[^/]+/(%b|%b)/([^/]+)" % (_NAMESPACES, re.escape(_DEFINITIONS)))


@dataclass(frozen=True, slots=True)
class Owner:
    """An entry of `metadata.ownerReferences`."""

    kind: str
    name: str
    uid: str
    is_controller: bool


@dataclass(frozen=True, slots=True)
class StoredObject:
    """The fields that tie an object to others."""

    namespace: str
    uid: str
    owners: tuple[Owner, ...]
    addresses: frozenset[str]
    """The cluster IPs and node ports of a Service, in words."""
    volume: str
    """The PersistentVolume that a claim is bound to."""


def read_object(value: bytes) -> StoredObject | None:
    """Decode an object in protobuf or JSON. Return None for anything else, such as an encrypted value."""
    try:
        return _from_protobuf(value) if value.startswith(PROTOBUF) else _from_json(value)
    except DataError, ValueError, LookupError, TypeError, AttributeError, RecursionError:
        return None


def _from_protobuf(value: bytes) -> StoredObject:
    """Decode by the field numbers of ObjectMeta, OwnerReference, ServiceSpec and PersistentVolumeClaimSpec."""
    envelope = parse(value[len(PROTOBUF) :])
    kind, body = parse(envelope.bytes(1)).bytes(2), parse(envelope.bytes(_RAW))
    metadata = parse(body.bytes(_METADATA))
    service, claim = (
        parse(body.bytes(2) if kind == wanted else b"") for wanted in (b"Service", b"PersistentVolumeClaim")
    )
    owners = tuple(
        Owner(owner.bytes(1).decode(), owner.bytes(3).decode(), owner.bytes(4).decode(), bool(owner.number(6)))
        for owner in map(parse, metadata.repeated.get(13, ()))
    )
    addresses = _addresses(
        [address.decode() for address in (service.bytes(3), *service.repeated.get(18, ()))],
        [service.number(12), *(parse(port).number(5) for port in service.repeated.get(1, ()))],
    )
    return StoredObject(
        metadata.bytes(3).decode(), metadata.bytes(5).decode(), owners, addresses, claim.bytes(3).decode()
    )


def _from_json(value: bytes) -> StoredObject:
    body = json.loads(value)
    metadata, kind = body["metadata"], body.get("kind") if body.get("apiVersion", "v1") == "v1" else ""
    service = body.get("spec", {}) if kind == "Service" else {}
    claim = body.get("spec", {}) if kind == "PersistentVolumeClaim" else {}
    owners = tuple(
        Owner(str(owner["kind"]), str(owner["name"]), str(owner["uid"]), bool(owner.get("controller")))
        for owner in metadata.get("ownerReferences") or ()
    )
    addresses = _addresses(
        [service.get("clusterIP", ""), *service.get("clusterIPs", ())],
        [service.get("healthCheckNodePort", 0), *(port.get("nodePort", 0) for port in service.get("ports", ()))],
    )
    namespace, uid = str(metadata.get("namespace", "")), str(metadata.get("uid", ""))
    return StoredObject(namespace, uid, owners, addresses, str(claim.get("volumeName", "")))


def _addresses(ips: list[str], ports: list[int]) -> frozenset[str]:
    cluster_ips = {f"cluster IP {address}" for address in ips if address not in ("", "None")}
    return frozenset(cluster_ips | {f"node port {port}" for port in ports if port})


@dataclass(frozen=True, slots=True)
class Links:
    """What the garbage collector acts on. UIDs are short digests, because a timeline keeps them for every object."""

    uid: bytes = b""
    """Empty if the value is encrypted."""
    owners: tuple[bytes, ...] = ()
    has_controller: bool = False

    def pack(self) -> bytes:
        """Return a form that takes less memory."""
        return b"".join((bytes([self.has_controller]), self.uid, *self.owners))

    @classmethod
    def unpack(cls, packed: bytes) -> Links:
        uid, *owners = [packed[at : at + _DIGEST] for at in range(1, len(packed), _DIGEST)] or [b""]
        return cls(uid, tuple(owners), bool(packed[0]))


def read_metadata(value: bytes) -> tuple[Links | None, bool]:
    """Return an object's links, and whether it has a `deletionTimestamp`. Other values have no links."""
    try:
        if value.startswith(PROTOBUF):
            fields = parse(parse(parse(value[len(PROTOBUF) :]).bytes(_RAW)).bytes(_METADATA))
            owners = [(owner.bytes(4), bool(owner.number(6))) for owner in map(parse, fields.repeated.get(13, ()))]
            return _links(fields.bytes(5), owners), _DELETION_TIMESTAMP in fields.repeated
        if value.startswith(b"{") and b'"metadata"' in value:
            metadata = json.loads(value)["metadata"]
            references = metadata.get("ownerReferences") or ()
            owners = [(owner["uid"].encode(), bool(owner.get("controller"))) for owner in references]
            return _links(metadata.get("uid", "").encode(), owners), bool(metadata.get("deletionTimestamp"))
    except DataError, ValueError, LookupError, TypeError, AttributeError, RecursionError:
        return None, False
    return Links() if value.startswith(ENCRYPTED) else None, False


def _links(uid: bytes, owners: list[tuple[bytes, bool]]) -> Links | None:
    if not uid:
        return None
    own, *others = (hashlib.blake2b(full_uid, digest_size=_DIGEST).digest() for full_uid in (uid, *dict(owners)))
    return Links(own, tuple(others), any(is_controller for _, is_controller in owners))


def is_terminating(value: bytes) -> bool:
    """Return whether a value is an object with a `deletionTimestamp`. That cannot be seen in an encrypted value."""
    return read_metadata(value)[1]


def container_of(key: bytes) -> tuple[str, bytes] | None:
    """Return the kind and name of an object whose deletion also deletes its contents; None for any other key."""
    match = _CONTAINER.fullmatch(key)
    if match is None:
        return None
    return "namespace" if match[1] == _NAMESPACES else "custom resource definition", match[2]


def namespace_of(key: bytes) -> bytes:
    """Return the name of an object's namespace; empty if it has none."""
    return b"".join(container.rpartition(b"/")[2] for container in possible_containers(key)[1:])


def resource_of(key: bytes) -> bytes:
    """Return the prefix of all objects of the same kind, in any namespace."""
    return key.rsplit(b"/", 2 if namespace_of(key) else 1)[0] + b"/"


def possible_containers(key: bytes) -> list[bytes]:
    """Return the keys that the namespace and the custom resource definition of an object would have."""
    try:
        _, root, first, second, *rest = key.split(b"/")
    except ValueError:
        return []
    if not rest:
        return []
    containers = [b"/%b/%b/%b.%b" % (root, _DEFINITIONS, second, first)]
    if len(rest) > 1 or b"." not in first:  # /registry/GROUP/RESOURCE/NAME has no namespace
        containers.append(b"/%b/%b/%b" % (root, _NAMESPACES, [second, *rest][-2]))
    return containers
