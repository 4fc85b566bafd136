"""The terms in which a hazard is described. They name no deployment, and their data was written by real etcd."""

import hashlib
import json
import re
import subprocess
import tarfile
import tempfile
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from enum import Enum, auto
from functools import cache
from pathlib import Path

from requorum.common.decisions import UNDECIDED, Decisions

FIVE_NAMES = ("etcd-0", "etcd-1", "etcd-2", "etcd-3", "etcd-4")
NAMES = FIVE_NAMES[:3]
"""The members of most situations."""
ARCHIVE = Path(__file__).with_name("recorded.tar.xz")
VERSION = "3.5.16"
IMAGE = f"registry.invalid/etcd:{VERSION}"
ROOM = "18006200 4096 16777216 16007261"
"""The free blocks of a disk, their size, its inodes and the free ones."""
QUESTIONS = {
    "status": ("endpoint", "status"),
    "members": ("member", "list"),
    "hash": ("endpoint", "hashkv"),
    "probe": ("get", "requorum/probe"),
    "keys": ("get", "", "--from-key"),
}
"""What each member was asked with etcdctl when it was recorded."""
WRONG_VALUE = b"value ?"
DAMAGE = {
    "wal": "walpb: crc mismatch",
    "db": "invalid database",
    "no-wal": "member 1c70f9bbb41018f has already been bootstrapped",
    "empty-db": "failed to find database snapshot file (snap: snapshot file doesn't exist)",
    "new-wal": "tocommit(94) is out of range [lastIndex(7)]",
}
"""What etcd logs for each kind of damage.

`wal` is a record with a wrong checksum, and `db` a database without its first pages. With `new-wal`, etcd has already
been started without its WAL, and has begun another.
"""


def address_of(name: str) -> str:
    return f"192.0.2.{FIVE_NAMES.index(name) + 1}"


def settings_of(name: str, peers: Sequence[str], data_dir: str, listen: str = "0.0.0.0") -> dict[str, str]:
    return {
        "name": name,
        "data-dir": data_dir,
        "listen-peer-urls": f"http://{listen}:2380",
        "listen-client-urls": f"http://{listen}:2379",
        "initial-advertise-peer-urls": f"http://{name}.peers:2380",
        "advertise-client-urls": f"http://{name}.peers:2379",
        "initial-cluster": ",".join(f"{peer}=http://{peer}.peers:2380" for peer in peers),
    }


@cache
def read_archive() -> dict[str, bytes]:
    with tarfile.open(ARCHIVE) as archive:
        return {entry.name: archive.extractfile(entry).read() for entry in archive}


@cache
def _read_directory(prefix: str) -> dict[str, bytes]:
    return {path: content for path, content in read_archive().items() if path.startswith(prefix)}


@dataclass(frozen=True)
class Data:
    """A member's directory at one of the moments in record.py."""

    moment: str
    owner: str = ""
    """The member that wrote it, if that is not the one that has it now."""
    damaged: str = ""
    """One of `DAMAGE`, or `value` for a value in the database that etcd does not notice to be wrong; empty if intact."""

    def files(self, name: str) -> dict[str, bytes]:
        """Return the content of each file, by its path below `member`."""
        prefix = f"{self.moment}/{self.owner or name}/"
        files = {}
        for path, content in _read_directory(prefix).items():
            if self.damaged in ("no-wal", "new-wal") and path.endswith(".wal"):
                continue
            if path.startswith((f"{prefix}snap/", f"{prefix}wal/")):
                files[path.removeprefix(prefix)] = self._damage(path, content)
        if self.damaged == "new-wal":
            new = Data("unwritten", self.owner).files(name)
            files |= {path: content for path, content in new.items() if path.endswith(".wal")}
        assert files, f"{prefix} was not recorded"
        return files

    def answer(self, name: str, topic: str) -> str:
        return json.loads(read_archive()[f"{self.moment}/{self.owner or name}/answers.json"])[topic]

    def snapshot(self, name: str = NAMES[0]) -> bytes:
        content = read_archive()[f"{self.moment}/{self.owner or name}/snapshot.db"]
        if self.damaged != "value":
            return content
        body = self._damage("snap/db", content[:-32])  # etcd computes the checksum of what it finds.
        return body + hashlib.sha256(body).digest()

    def is_learner(self, name: str) -> bool:
        return json.loads(self.answer(name, "status"))[0]["Status"].get("isLearner", False)

    def list_voters(self) -> list[str]:
        members = json.loads(self.answer(NAMES[0], "members"))["members"]
        return sorted(member["name"] for member in members if not member.get("isLearner"))

    def header(self, name: str = NAMES[0]) -> dict[str, int]:
        return json.loads(self.answer(name, "status"))[0]["Status"]["header"]

    def revision(self) -> int:
        return self.header()["revision"]

    def index(self) -> int:
        """Return the Raft index. Unlike the revision, it also shows a change of users, roles or leases."""
        return json.loads(self.answer(NAMES[0], "status"))[0]["Status"]["raftIndex"]

    def _damage(self, path: str, content: bytes) -> bytes:
        if self.damaged == "wal" and path.endswith(".wal"):
            key = b"/middle/2" if self.moment.startswith("purged") else b"/early/2"
            assert key in content
            return content.replace(key, key[:-1] + b"?")
        if self.damaged == "value" and path.endswith("/db"):
            assert b"value 2" in content
            return content.replace(b"value 2", WRONG_VALUE)
        if self.damaged == "empty-db" and path.endswith("/db"):
            return b""
        if self.damaged == "db" and path.endswith("/db"):
            return bytes(8192) + content[8192:]
        return content


class State(Enum):
    SERVING = auto()
    LEADERLESS = auto()
    """It runs and reports its status, but has no leader."""
    STOPPED = auto()
    """The operator has stopped it."""
    FAILING = auto()
    """It exits at every start."""
    UNREACHABLE = auto()
    """Its machine is off."""


@dataclass(frozen=True)
class Member:
    state: State
    data: Data | None = None
    renamed: Data | None = None
    """What is in `member.bak`, beside the directory `member`."""
    is_deleted: bool = False
    """Its files were deleted, and exist only as long as etcd has them open."""
    is_unreadable: bool = False
    """Its disk answers with I/O errors."""
    has_ready_file: bool = False
    """See `Situation.has_wiping_script`."""
    sync_seconds: float = 0.002
    """How long its disk needs for each sync."""
    looks_hung: bool = False
    """Its host sees no progress in the seconds for which it observes the process."""
    log: tuple[str, ...] = ()
    """What etcd has logged about its peers, each line after its time, and the oldest first."""

    @property
    def is_running(self) -> bool:
        return self.state in (State.SERVING, State.LEADERLESS)

    @property
    def last_words(self) -> str:
        """The last line in the log of a member that fails."""
        if self.is_unreadable:
            error = "cannot access data directory: open .touch: input/output error"
        elif self.data is None:
            error = "member 1c70f9bbb41018f has already been bootstrapped"
        elif not self.data.damaged:
            return json.dumps({"level": "panic", "msg": "tocommit(9000) is out of range [lastIndex(4)]"})
        else:
            error = DAMAGE[self.data.damaged]
        return json.dumps(
            {"level": "fatal", "caller": "etcdmain/etcd.go:204", "msg": "discovery failed", "error": error}
        )

    def files(self, name: str, data_dir: str) -> dict[str, bytes]:
        """Return what its disk has, by absolute path."""
        files = {f"{data_dir}/.ready": b""} if self.has_ready_file else {}
        for directory, data in {"member": None if self.is_deleted else self.data, "member.bak": self.renamed}.items():
            for path, content in (data.files(name) if data else {}).items():
                files[f"{data_dir}/{directory}/{path}"] = content
        return files


@dataclass(frozen=True)
class Sizes:
    file: int
    in_use: int
    quota: int


@dataclass(frozen=True)
class Situation:
    members: tuple[Member, ...]
    flags: Decisions = UNDECIDED
    keys: Mapping[str, object] = field(default_factory=dict)
    """What the inventory has under `etcd`."""
    restore: Data | None = None
    """The snapshot that `--restore` names."""
    backup: Data | None = None
    """The newest backup in `backup.to`."""
    settings: Mapping[str, str] = field(default_factory=dict)
    """Further settings of every member."""
    alarm: str = ""
    requires_login: bool = False
    """Authentication is enabled, and Requorum has no credentials."""
    is_data_in_container: bool = False
    """`data-dir` is on no volume."""
    has_wiping_script: bool = False
    """A script starts etcd, and first empties a data directory that lacks the file `.ready`."""
    is_unfinished: bool = False
    """An interrupted recovery has left its marker."""
    was_forced: bool = False
    """A finished recovery has forced a new cluster on the first host, and the other hosts have not joined it."""
    to_revision: str = ""
    """The value of `--to-revision`, or `rescue` for `--rescue`."""
    sizes: Sizes | None = None
    """What every member reports in place of the size of its recorded database."""
    version: str = VERSION
    """The version in the members' status."""
    defragment: bool = False
    """The operator gives `--defragment`."""

    @property
    def names(self) -> tuple[str, ...]:
        return FIVE_NAMES[: len(self.members)]

    @property
    def unreachable(self) -> tuple[str, ...]:
        return tuple(name for name in self.names if self.member(name).state is State.UNREACHABLE)

    def member(self, name: str) -> Member:
        return self.members[self.names.index(name)]

    def ask_etcd(self, name: str, topic: str) -> str:
        """Return what etcdctl prints for one of `QUESTIONS`. Raises EtcdctlError if it fails."""
        member = self.member(name)
        if not member.is_running:
            raise EtcdctlError(f"dial tcp {address_of(name)}:2379: connect: connection refused")
        if topic == "status":
            return self._report_status(name)
        if member.data.is_learner(name):
            raise EtcdctlError("etcdserver: rpc not supported for learner")
        if member.state is State.LEADERLESS:
            raise EtcdctlError("context deadline exceeded")
        if self.requires_login and topic != "members":
            raise EtcdctlError("etcdserver: user name is empty")
        return member.data.answer(name, topic)

    def list_keys(self, name: str, arguments: str) -> str:
        """Return what `etcdctl get` prints for all keys, at the revision in `--rev`. No recorded key was changed."""
        answer = json.loads(self.ask_etcd(name, "keys"))
        if revision := re.search(r"--rev=([1-9]\d*)", arguments):
            if int(revision[1]) > answer["header"]["revision"]:
                raise EtcdctlError("etcdserver: mvcc: required revision is a future revision")
            answer["kvs"] = [key for key in answer.get("kvs", []) if key["create_revision"] <= int(revision[1])]
            answer["count"] = len(answer["kvs"])
        if limit := re.search(r"--limit=([1-9]\d*)", arguments):
            answer["kvs"] = answer.get("kvs", [])[: int(limit[1])]
        if "--keys-only=true" in arguments:
            for key in answer.get("kvs", []):
                key.pop("value", None)
        return json.dumps(answer, separators=(",", ":"))

    def _report_status(self, name: str) -> str:
        member = self.member(name)
        answer = json.loads(member.data.answer(name, "status"))
        status = answer[0]["Status"]
        status["version"] = self.version
        if self.sizes:
            status |= {"dbSize": self.sizes.file, "dbSizeInUse": self.sizes.in_use}
        if member.state is State.LEADERLESS:
            del status["leader"]
            status["errors"] = ["etcdserver: no leader"]
        if self.alarm:
            status["errors"] = [f"memberID:{status['header']['member_id']} alarm:{self.alarm} "]
        return json.dumps(answer, separators=(",", ":"))


class EtcdctlError(Exception):
    """The fake etcdctl exits with 1 and this message."""

    def __str__(self) -> str:
        return f"Error: {self.args[0]}\n"


def search(files: Mapping[str, bytes], script: str, *paths: str) -> str:
    """Run one of Requorum's searches on a copy of a disk, and return its output. `$ROOT` is the root of that copy."""
    with tempfile.TemporaryDirectory() as root:
        for path, content in files.items():
            Path(root + path).parent.mkdir(parents=True, exist_ok=True)
            Path(root + path).write_bytes(content)
        words = ["bash", "-c", f"ROOT={root}\n{script}", "search", *(root + path for path in paths)]
        return subprocess.run(words, capture_output=True, text=True, check=True).stdout.replace(root, "")


def wipe_unless_ready(data_dir: str) -> str:
    """Return the first lines of the script that `Situation.has_wiping_script` describes."""
    return f"if [ ! -f {data_dir}/.ready ]; then\n  rm -rf {data_dir}/*\n  touch {data_dir}/.ready\nfi\n"
