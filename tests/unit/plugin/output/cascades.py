"""Deletions that Kubernetes' garbage collector continues."""

import json

from requorum.offline.salvage.advice import RECOVERY
from requorum.plugin.output.history import describe_history, history_fields
from tests.unit.etcd.request_writer import deletion, framed, numbered, put
from tests.unit.plugin.output.reaches import reach

DEFINITION = "apiextensions.k8s.io/customresourcedefinitions/dbs.x.io"
DB, SET, POD = "x.io/dbs/shop/db", "statefulsets/shop/db", "pods/shop/db-0"
CLAIM, SECRET, SCRATCH = "persistentvolumeclaims/shop/data", "secrets/shop/login", "persistentvolumeclaims/shop/tmp"
OWNERS = {DEFINITION: "", DB: "", SET: DB, SECRET: DB, CLAIM: SET, POD: SET, SCRATCH: POD}


def value_of(name: str, owner: str, *, is_ending: bool = False) -> bytes:
    """Return a custom resource in JSON, or another object in protobuf. Its UID is its name."""
    if "." in name:
        owners = [{"uid": owner, "controller": True}] if owner else None
        metadata = {"uid": name, "ownerReferences": owners, "deletionTimestamp": "now" if is_ending else None}
        return json.dumps({"metadata": metadata}).encode()
    reference = framed(13, framed(4, owner.encode()) + numbered(6, 1)) if owner else b""
    return b"k8s\0" + framed(2, framed(1, framed(5, name.encode()) + reference + framed(9, b"") * is_ending))


class Script:
    """Requests that each make one revision."""

    def __init__(self, owners: dict[str, str], encrypted: tuple[str, ...] = ()) -> None:
        self.owners, self.encrypted = dict(owners), encrypted
        self.writes: list[tuple[bytes, bytes | None]] = []
        self.put(*owners)
        self.before = len(self.writes) + 1

    def put(self, *names: str, is_ending: bool = False) -> Script:
        for name in names:
            value = value_of(name, self.owners.get(name, ""), is_ending=is_ending)
            self.writes.append((f"/registry/{name}".encode(), b"k8s:enc:x" if name in self.encrypted else value))
        return self

    def end(self, *names: str) -> Script:
        return self.put(*names, is_ending=True)

    def delete(self, *names: str) -> Script:
        self.writes += [(f"/registry/{name}".encode(), None) for name in names]
        return self

    def idle(self, revisions: int = 30) -> Script:
        return self.put(*["leases/kube-system/scheduler"] * revisions)

    def _reaches(self) -> list:
        return [reach(*(deletion(key) if value is None else put(key, value) for key, value in self.writes))]

    def found(self, prefix: bytes = b"") -> list[dict]:
        return history_fields(self._reaches(), prefix, 10, None, RECOVERY)["deletions"]

    def text(self) -> str:
        return " ".join(describe_history(self._reaches(), b"", 1).split())


def deleted_definition() -> Script:
    script = Script(OWNERS).end(DEFINITION).delete(DB, DEFINITION).idle().delete(SECRET, SET)
    return script.end(CLAIM, POD).idle().delete(POD, SCRATCH, CLAIM)
