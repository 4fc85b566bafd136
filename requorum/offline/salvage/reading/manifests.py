"""Turn a stored Kubernetes object into a manifest that `kubectl create` accepts.

Of the kinds that are stored as protobuf, only Secret and ConfigMap are known, by the field numbers of core/v1.
"""

import json
import re
from base64 import b64encode
from dataclasses import dataclass
from typing import Any

import yaml

from requorum.etcd.storage.errors import DataError
from requorum.etcd.storage.kubernetes_objects import ENCRYPTED, PROTOBUF
from requorum.etcd.storage.protobuf import Message, parse

Json = dict[str, Any]

_KEPT_METADATA = ("name", "namespace", "labels", "annotations", "finalizers")
_DELETION_FINALIZERS = ("foregroundDeletion", "orphan", "customresourcecleanup.apiextensions.k8s.io")
"""The API server adds these when it begins to delete an object."""
_PLAIN_TEXT = re.compile(r"[A-Za-z/][\w./+=-]+", re.ASCII)


class NoObjectError(Exception):
    """The value is no Kubernetes object, or is a damaged one."""


class EncryptedError(Exception):
    """The API server has encrypted the value."""


class UnknownKindError(Exception):
    """The value is protobuf of another kind, which is the argument."""


@dataclass(frozen=True, slots=True)
class Manifest:
    text: str
    owners: tuple[str, ...]
    """The owners whose references were left out. If they are gone, the garbage collector would delete the object again."""


def make_manifest(value: bytes) -> Manifest:
    """Return the manifest of a stored value. Raises NoObjectError, EncryptedError or UnknownKindError."""
    if value.startswith(ENCRYPTED):
        raise EncryptedError
    try:
        body = _decode_protobuf(value) if value.startswith(PROTOBUF) else json.loads(value)
        _convert_to_served_version(body)
        metadata = body.pop("metadata")
        owners = tuple(f"{owner['kind']}/{owner['name']}" for owner in metadata.get("ownerReferences") or ())
        metadata["finalizers"] = [name for name in metadata.get("finalizers") or () if name not in _DELETION_FINALIZERS]
        kept = {field: metadata[field] for field in _KEPT_METADATA if metadata.get(field)}
        document = {"apiVersion": body["apiVersion"], "kind": body["kind"], "metadata": kept, **body}
        text = yaml.dump(document, Dumper=_Dumper, sort_keys=False, allow_unicode=True, width=1 << 30)
    except DataError, ValueError, LookupError, TypeError, AttributeError, RecursionError:
        raise NoObjectError from None
    return Manifest(text, owners)


def _decode_protobuf(value: bytes) -> Json:
    envelope = parse(value[len(PROTOBUF) :])
    type_meta = parse(envelope.bytes(1))
    version = type_meta.bytes(1).decode()
    kind = type_meta.bytes(2).decode()
    body = parse(envelope.bytes(2))
    if (version, kind) == ("v1", "Secret"):
        fields = {"type": body.bytes(3).decode(), "immutable": bool(body.number(5)), "data": _binary_map(body, 2)}
    elif (version, kind) == ("v1", "ConfigMap"):
        fields = {"immutable": bool(body.number(4)), "data": _text_map(body, 2), "binaryData": _binary_map(body, 3)}
    else:
        raise UnknownKindError(kind)
    present = {name: content for name, content in fields.items() if content}
    return {"apiVersion": version, "kind": kind, "metadata": _decode_metadata(parse(body.bytes(1))), **present}


def _decode_metadata(metadata: Message) -> Json:
    owners = map(parse, metadata.repeated.get(13, ()))
    return {
        "name": metadata.bytes(1).decode(),
        "namespace": metadata.bytes(3).decode(),
        "labels": _text_map(metadata, 11),
        "annotations": _text_map(metadata, 12),
        "ownerReferences": [{"kind": owner.bytes(1).decode(), "name": owner.bytes(3).decode()} for owner in owners],
        "finalizers": [name.decode() for name in metadata.repeated.get(14, ())],
    }


def _text_map(message: Message, field: int) -> dict[str, str]:
    entries = map(parse, message.repeated.get(field, ()))
    return {entry.bytes(1).decode(): entry.bytes(2).decode() for entry in entries}


def _binary_map(message: Message, field: int) -> dict[str, str]:
    entries = map(parse, message.repeated.get(field, ()))
    return {entry.bytes(1).decode(): b64encode(entry.bytes(2)).decode() for entry in entries}


def _convert_to_served_version(body: Json) -> None:
    """Convert the two kinds that Kubernetes may store as v1beta1, although it has served only v1 since release 1.22."""
    group = body["apiVersion"].removesuffix("/v1beta1")
    if group not in ("apiextensions.k8s.io", "apiregistration.k8s.io"):
        return
    body["apiVersion"] = f"{group}/v1"
    body.pop("status", None)
    if body["kind"] == "CustomResourceDefinition":
        _convert_definition(body["spec"])


def _convert_definition(spec: Json) -> None:
    """Move what all versions of a custom resource share into each of them, and rename the fields that v1 has renamed."""
    only_version = {"name": spec.pop("version", ""), "served": True, "storage": True}
    shared = {"schema": spec.pop("validation", None)}
    for field in ("subresources", "additionalPrinterColumns", "selectableFields"):
        shared[field] = spec.pop(field, None)
    for version in spec.setdefault("versions", [only_version]):
        for field, content in shared.items():
            if content is not None:
                version.setdefault(field, content)
        for column in version.get("additionalPrinterColumns", ()):
            if "JSONPath" in column:
                column["jsonPath"] = column.pop("JSONPath")

    conversion = spec.get("conversion", {})
    reviews = conversion.pop("conversionReviewVersions", None)
    if client := conversion.pop("webhookClientConfig", None):
        conversion["webhook"] = {"clientConfig": client, "conversionReviewVersions": reviews}


class _Dumper(yaml.SafeDumper):
    def ignore_aliases(self, data: object) -> bool:
        return True


def _represent_text(dumper: _Dumper, text: str) -> yaml.Node:
    """Quote more than PyYAML would. kubectl reads `y` as a boolean and `1e3` as a number, while PyYAML does not."""
    style: str | None = '"'
    if _PLAIN_TEXT.fullmatch(text):
        style = None
    elif "\n" in text.strip() and text.replace("\n", "").isprintable():
        style = "|"
    return dumper.represent_scalar("tag:yaml.org,2002:str", text, style)


_Dumper.add_representer(str, _represent_text)
