"""Kubernetes objects as etcd stores them."""

import json

ENCRYPTED = b"k8s:enc:aescbc:v1:key:\xff\x00"


def stored(uid: str = "", *owners: str, kind: str = "", is_ending: bool = False, **spec: object) -> bytes:
    """Return an object in JSON. A UID has the form KIND/NAME."""
    references = [
        {"kind": one.split("/")[0], "name": one.split("/")[1], "uid": one, "controller": True} for one in owners
    ]
    metadata = {"uid": uid, "ownerReferences": references, "deletionTimestamp": "2020" if is_ending else None}
    return json.dumps({"kind": kind, "metadata": metadata, "spec": spec}).encode()
