"""Values that `get -w yaml` must not print as they are. A rehearsal lets a real API server judge the others."""

import json

import pytest
import yaml

from requorum.offline.salvage.reading.manifests import EncryptedError, NoObjectError, make_manifest


@pytest.mark.parametrize("value", [b"", b"[]", b'{"a": 1}', b"\xff", b"k8s\0\x0a\xff", b"[" * 100_000], ids=range(6))
def test_other_values_are_refused(value: bytes) -> None:
    with pytest.raises(NoObjectError):
        make_manifest(value)


def test_encrypted_value_is_named() -> None:
    with pytest.raises(EncryptedError):
        make_manifest(b"k8s:enc:aescbc:v1:key:\x01")


def test_object_that_was_being_deleted_loses_the_signs_of_that() -> None:
    metadata = {"name": "a", "uid": "1", "deletionTimestamp": "now", "finalizers": ["orphan", "example.com/keep"]}
    manifest = make_manifest(json.dumps({"apiVersion": "example.com/v1", "kind": "A", "metadata": metadata}).encode())
    assert yaml.safe_load(manifest.text)["metadata"] == {"name": "a", "finalizers": ["example.com/keep"]}
