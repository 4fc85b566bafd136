"""Fill, save, restore and compare members of real etcd on this machine."""

import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from pathlib import Path
from typing import cast

from requorum.etcd.snapshot import Snapshot
from requorum.hosts.procedures.restore.fixture import Findings, compare_members
from requorum.offline.backups.snapshot_file import read_file
from requorum.remote import Remote, Result
from tests.real_etcd.tail_cluster import Cluster, Etcd, Member, b64

AWKWARD = (b"\0first", b"-dash", b"a line\n", b"k/0100\0nul", b"'quoted' $HOME %s", b"\xff\xfe")
KEYS = {b"k/%04d" % n: b"value %d " % n * 20 for n in range(300)} | dict.fromkeys(AWKWARD, b"\0%\n") | {b"empty": b""}
BUMP = 1_000_000


@dataclass
class FakeRemote:
    """A member's host, on which scripts run with the local bash. Their output is cut off after `cap` characters."""

    member: Member
    name: str = "etcd-0"
    cap: int = 1 << 26
    scripts: list[str] = field(default_factory=list)
    errors: list[str] = field(default_factory=list)

    def run(self, script: str, *, seconds: float, stdin: bytes = b"", change: bool = False) -> Result:
        self.scripts.append(script)
        url = f"http://127.0.0.1:{self.member.client_port}"
        env = {"PATH": self.member.etcd.path, "LC_ALL": "C", "etcd_client_urls": url}
        done = subprocess.run(
            ["bash", "-c", script], input=stdin, env=env, capture_output=True, timeout=seconds, check=False
        )
        out = done.stdout.decode()
        self.errors.append(done.stderr.decode())
        return Result(script, done.returncode, out[: self.cap], self.errors[-1], 0, len(out) > self.cap)

    def count(self, text: str) -> int:
        return sum(text in script for script in self.scripts)


def ctl(member: Member, *words: str) -> None:
    command = [str(member.etcd.folder / "etcdctl"), f"--endpoints=http://127.0.0.1:{member.client_port}", *words]
    subprocess.run(command, env={"ETCDCTL_API": "3"}, check=True, capture_output=True)


def put(member: Member, pairs: dict[bytes, bytes], **more: str) -> int:
    puts = [{"request_put": {"key": b64(key), "value": b64(value), **more}} for key, value in pairs.items()]
    replies = [member.client(30).call("kv/txn", success=puts[at : at + 100]) for at in range(0, len(puts), 100)]
    return int(replies[-1]["header"]["revision"])


def save(member: Member, path: Path) -> Snapshot:
    ctl(member, "snapshot", "save", str(path))
    return read_file(path, path.name)


def filled(etcd: Etcd, folder: Path, *, changed: dict[bytes, bytes] | None = None, auth: bool = False) -> Snapshot:
    """Save a snapshot with history before and after a compaction, a deletion and a lease."""
    with Cluster.of(etcd, folder / "source", 1) as cluster:
        [member] = cluster.members
        ctl(member, "compact", "--physical", str(put(member, {b"k/0001": b"old", b"gone": b"x"})))
        put(member, KEYS | (changed or {}))
        ctl(member, "del", "gone")
        member.client(30).call("lease/grant", TTL="3600", ID="-7")
        put(member, {b"leased": b"x"}, lease="-7")
        if auth:
            for words in ("user add root:secret", "role add root", "user grant-role root root", "auth enable"):
                ctl(member, *words.split())
        ctl(member, *["--user=root:secret"] * auth, "snapshot", "save", str(folder / "snapshot.db"))
    return read_file(folder / "snapshot.db", "snapshot.db")


@contextmanager
def restored(etcd: Etcd, snapshot: Snapshot, folder: Path, bump: int = 0) -> Iterator[Member]:
    cluster = Cluster.of(etcd, folder, 1)
    [member] = cluster.members
    tool = next(path for name in ("etcdutl", "etcdctl") if (path := etcd.folder / name).exists())
    words = [f"--data-dir={member.data}", f"--name={member.name}", f"--initial-advertise-peer-urls={member.peer}"]
    words += [f"--initial-cluster={member.name}={member.peer}"]
    words += [f"--bump-revision={bump}", "--mark-compacted"] if bump else []
    command = [str(tool), "snapshot", "restore", snapshot.local_path, *words]
    subprocess.run(command, env={"ETCDCTL_API": "3"}, check=True, capture_output=True)
    with cluster:
        yield member


def compare(snapshot: Snapshot, member: Member, bump: int = 0, *, by_hash: bool = True) -> tuple[Findings, FakeRemote]:
    remote = FakeRemote(member)
    hashing = {remote.name} if by_hash and member.etcd.supports_hash else set()
    return compare_members(snapshot, bump, {remote.name: cast(Remote, remote)}, hashing), remote


def matches(snapshot: Snapshot) -> Findings:
    return [], [f"Every member has the snapshot's {snapshot.key_count} keys, with the same values and revisions."]


def everything(member: Member, revision: int = 0) -> dict:
    return member.client(30).call("kv/range", key=b64(b"\0"), range_end=b64(b"\0"), revision=str(revision))
