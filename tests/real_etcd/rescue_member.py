"""Have a real etcd write a member as Kubernetes would, with a purged WAL, and record what it served."""

import base64
import json
import os
import random
import shutil
import subprocess
from dataclasses import asdict, dataclass
from functools import cached_property
from pathlib import Path
from typing import Any

from requorum.etcd.storage.backend import read_image
from tests.database_damage import damage
from tests.real_etcd.tail_cluster import Client, Cluster, Etcd, Member, b64, until

DATABASE = "member/snap/db"
EVERYTHING = {"key": b64(b"\0"), "range_end": b64(b"\0")}
_SIZES = (300, 900, 5000)


def single_member(etcd: Etcd, folder: Path, *extra: str) -> Cluster:
    """Return a cluster that elects its only member at once, and does not wait for the disk if etcd allows that."""
    no_sync = () if etcd.version[:3] in ("3.2", "3.3", "3.4") else ("--unsafe-no-fsync",)
    return Cluster.of(etcd, folder, 1, "--heartbeat-interval=10", "--election-timeout=100", *no_sync, *extra)


def restore(snapshot: Path, member: Member) -> None:
    """Check a snapshot with etcd's own tool, and restore it as the data of a single member."""
    tool = next(found for name in ("etcdutl", "etcdctl") if (found := member.etcd.folder / name).exists())
    flags = [f"--data-dir={member.data}", f"--name={member.name}", f"--initial-cluster={member.name}={member.peer}"]
    for words in (["status"], ["restore", *flags, f"--initial-advertise-peer-urls={member.peer}"]):
        command = [str(tool), "snapshot", *words, str(snapshot)]
        done = subprocess.run(command, env={"ETCDCTL_API": "3"}, capture_output=True, text=True, check=False)
        assert not done.returncode, done.stderr


@dataclass(frozen=True)
class Served:
    """Everything that an etcd serves. The records are those of its JSON gateway."""

    revision: int
    records: list[dict[str, str]]
    leases: list[str]

    @classmethod
    def read(cls, client: Client) -> Served:
        found, leases = client.call("kv/range", **EVERYTHING), client.call("kv/lease/leases").get("leases", [])
        return cls(int(found["header"]["revision"]), found.get("kvs", []), sorted(one["ID"] for one in leases))

    @cached_property
    def values(self) -> dict[bytes, bytes]:
        return {base64.b64decode(one["key"]): base64.b64decode(one.get("value", "")) for one in self.records}


@dataclass(frozen=True)
class KnownMember:
    """A directory with the data directory `intact`, an `earlier.db` of that member, and `truth.json`."""

    folder: Path
    seed: str

    @property
    def data(self) -> Path:
        return self.folder / "intact"

    @cached_property
    def truth(self) -> Served:
        return Served(**json.loads((self.folder / "truth.json").read_text()))

    def damaged(self, kind: str) -> bytes:
        """Return the database with one kind of damage, which is the same each time."""
        intact, earlier = (self.data / DATABASE).read_bytes(), (self.folder / "earlier.db").read_bytes()
        return damage(kind, intact, random.Random(f"{self.seed} {kind}"), earlier)


def generate(etcd: Etcd, folder: Path, seed: str, objects: int = 2000, *, compressible: bool = False) -> KnownMember:
    """Write a member, unless the folder has one. The seed fixes the requests, but the pages also depend on timing."""
    known, steps = KnownMember(folder, seed), objects // 5
    if (folder / "truth.json").exists():
        return known
    for unfinished in (known.data, folder / "running"):
        shutil.rmtree(unfinished, ignore_errors=True)
    with single_member(etcd, folder / "running", f"--snapshot-count={steps}") as cluster:
        [member] = cluster.members
        load = Load(member.client(60), random.Random(seed), objects, compressible)
        load.fill()
        load.work(steps)  # Free pages may keep these writes, which the WAL will not have.
        first_segment = _finish_segment(member)
        for _ in range(4):
            load.work(steps)
            load.client.call("kv/compaction", revision=load.revision - steps // 2, physical=True)
        load.work(100)
        copy_when_committed(member, load.revision, folder / "earlier.db")
        load.work(40)
        copy_when_committed(member, load.revision, cluster.folder / "last.db")
        truth = Served.read(load.client)
        member.kill()
        for path in (first_segment, *member.data.glob("member/wal/*.tmp")):
            path.unlink()
        for path in member.data.glob("member/wal/*.wal"):
            _release_preallocation(path)
        member.data.rename(known.data)
    (folder / "truth.json").write_text(json.dumps(asdict(truth)))
    return known


def _finish_segment(member: Member) -> Path:
    """Fill the first WAL file, and return it. A put with an unknown lease is logged, but leaves the database alone."""
    [first] = member.data.glob("member/wal/*.wal")
    put = [str(member.etcd.folder / "etcdctl"), f"--endpoints=127.0.0.1:{member.client_port}", "put", "--lease=1", "x"]

    def has_second_segment() -> bool:
        subprocess.run(put, input=b"x" * 1_500_000, env={"ETCDCTL_API": "3"}, capture_output=True, check=False)
        return len(list(first.parent.glob("*.wal"))) > 1

    until("a second WAL file", has_second_segment)
    return first


def copy_when_committed(member: Member, revision: int, to: Path) -> None:
    def is_committed() -> bool:
        member.copy_database(to)
        return read_image(to.read_bytes()).revision == revision

    until("etcd to commit its database", is_committed)


def _release_preallocation(path: Path) -> None:
    content = path.read_bytes()
    os.truncate(path, len(content.rstrip(b"\0")))
    os.truncate(path, len(content))


def _put(key: bytes, value: bytes, lease: int = 0) -> dict[str, Any]:
    return {"request_put": {"key": b64(key), "value": b64(value), "lease": lease}}


class Load:
    """Many objects that seldom change, a few busy ones, and events that disappear with their leases."""

    def __init__(self, client: Client, rng: random.Random, objects: int, compressible: bool) -> None:
        self.client, self.revision = client, 1
        self._rng, self._objects, self._compressible = rng, objects, compressible
        self._modified: dict[bytes, int] = {}
        self._leases: list[int] = []

    def fill(self) -> None:
        for _ in range(4):
            self._grant()
        for start in range(0, self._objects, 10):
            self._put_all([b"/registry/pods/%d" % number for number in range(start, start + 10)])

    def work(self, steps: int) -> None:
        rng = self._rng
        for _ in range(steps):
            key, choice = b"/registry/pods/%d" % rng.randrange(self._objects * 6 // 5), rng.random()
            if choice < 0.12 and key in self._modified:
                if self._compare_and(key, {"request_delete_range": {"key": b64(key)}}):
                    del self._modified[key]
            elif choice < 0.3:
                self._compare_and(key, _put(key, self._value(rng.choice(_SIZES))))
            elif choice < 0.38:
                key = b"/registry/events/%d" % self.revision
                self._compare_and(key, _put(key, self._value(300), rng.choice(self._leases)))
            elif choice < 0.39:
                self.client.call("kv/lease/revoke", ID=self._leases.pop(rng.randrange(len(self._leases))))
                self._grant()
            elif choice < 0.41:
                self._put_all([b"/jobs/%d/%d" % (rng.randrange(5), number) for number in range(3)])
            elif choice < 0.42:
                prefix = b"/jobs/%d" % rng.randrange(5)
                self.client.call("kv/deleterange", key=b64(prefix + b"/"), range_end=b64(prefix + b"0"))
            key = b"/registry/leases/%d" % rng.randrange(12)
            self._compare_and(key, _put(key, self._value(400)))

    def _value(self, size: int) -> bytes:
        value = self._rng.randbytes(size)
        return (value[:9] * size)[:size] if self._compressible else value

    def _grant(self) -> None:
        self._leases.append(self._rng.randrange(2, 1 << 50))
        self.client.call("lease/grant", ID=self._leases[-1], TTL=86400)

    def _put_all(self, keys: list[bytes]) -> None:
        puts = [_put(key, self._value(self._rng.choice(_SIZES))) for key in keys]
        self.revision = int(self.client.call("kv/txn", success=puts)["header"]["revision"])
        self._modified.update(dict.fromkeys(keys, self.revision))

    def _compare_and(self, key: bytes, change: dict[str, Any]) -> bool:
        """Send a transaction as the API server does, and return whether it succeeded. One in twenty has a conflict."""
        current = self._modified.get(key, 0)
        expected = self._rng.choice((0, abs(current - 1))) if self._rng.random() < 0.05 else current
        compare = {"key": b64(key), "target": "MOD", "result": "EQUAL", "mod_revision": expected}
        read = [{"request_range": {"key": b64(key)}}] if expected else []
        reply = self.client.call("kv/txn", compare=[compare], success=[change], failure=read)
        assert reply.get("succeeded", False) == (expected == current)
        self.revision = int(reply["header"]["revision"])
        if expected == current:
            self._modified[key] = self.revision
        return expected == current
