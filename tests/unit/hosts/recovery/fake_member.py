"""A fake host whose etcd serves prepared keys. Scripts that only read files run with the local bash."""

import base64
import json
import re
from collections.abc import Iterable
from dataclasses import asdict, dataclass, field
from hashlib import sha256
from typing import Any

from requorum.offline.backups.key_store import KeyValue, SnapshotStore
from tests.unit.hosts.facts.samples import Sample
from tests.unit.local_shell import LocalShell, Said

DATABASE = Sample("3.4.23").db("m0")
STORE = SnapshotStore(DATABASE)
KEYS, REVISION = list(STORE.between()), STORE.db.revision
COMPACTED = "etcdserver: mvcc: required revision has been compacted"


@dataclass
class FakeMember(LocalShell):
    """`served` has the keys, or an error, for each revision that may be requested. 0 is the current one."""

    name: str = ""
    served: dict[int, list[KeyValue] | str] = field(default_factory=dict)

    def run(self, script: str, *, seconds: float, stdin: bytes = b"", **options: Any) -> Said:
        if "#: sample the keys" in script:
            return Said(0, "", "")
        if not (asked := re.search(r"--rev=(\d+)", script)):
            return super().run(script, seconds=seconds, **options)
        if isinstance(keys := self.served[int(asked[1])], str):
            return Said(1, "", f"Error: {keys}\n")
        if "--keys-only --limit=1" in script:
            return Said(0, _as_json(keys), "")
        words = stdin.split(b"\0")[:-1]
        pages = [
            (_as_json(one for one in keys if start <= one.key and (not end or one.key < end)), int(length))
            for start, end, length in zip(words[::3], words[1::3], words[2::3], strict=True)
        ]
        if "| digest" in script:
            return Said(0, "\n".join(sha256(text[-length:].encode()).hexdigest() for text, length in pages), "")
        return Said(0, "".join(text for text, _ in pages), "")


def _as_json(keys: Iterable[KeyValue]) -> str:
    kvs = [
        {name: base64.b64encode(one).decode() if isinstance(one, bytes) else one for name, one in fields if one}
        for fields in (asdict(key).items() for key in sorted(keys, key=lambda one: one.key))
    ]
    answer = {"header": {"revision": 1}} | ({"kvs": kvs, "count": len(kvs)} if kvs else {})
    return json.dumps(answer, separators=(",", ":")) + "\n"
