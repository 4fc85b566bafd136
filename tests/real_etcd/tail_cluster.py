"""Run a cluster of real etcd processes on loopback, to generate WALs."""

import base64
import http.client
import json
import os
import shutil
import signal
import subprocess
import time
import zlib
from collections.abc import Callable
from dataclasses import dataclass, field
from functools import cached_property
from pathlib import Path
from typing import Any

from tests.ports import free_port

BUSY = (OSError, http.client.HTTPException, ValueError)
"""The exceptions raised by a request to a member that was killed or has no leader."""


def until(what: str, condition: Callable[[], bool], seconds: float = 90) -> None:
    end = time.monotonic() + seconds
    while not condition():
        if time.monotonic() > end:
            raise TimeoutError(f"waited {seconds} s for {what}")
        time.sleep(0.02)


@dataclass(frozen=True)
class Etcd:
    """One etcd version: a directory with its `etcd` and `etcdctl`."""

    folder: Path

    @cached_property
    def version(self) -> str:
        output = subprocess.run([self.folder / "etcd", "--version"], capture_output=True, text=True, check=True).stdout
        return output.split()[2]

    @property
    def path(self) -> str:
        return f"{self.folder}:/usr/sbin:/usr/bin:/sbin:/bin"

    @property
    def api(self) -> str:
        return {"3.2": "/v3alpha", "3.3": "/v3beta"}.get(self.version[:3], "/v3")

    @property
    def has_learners(self) -> bool:
        return self.version[:3] not in ("3.2", "3.3")

    @property
    def supports_hash(self) -> bool:
        return self.version[:3] != "3.2"

    @property
    def keeps_few_entries(self) -> bool:
        """Whether a flag sets how many log entries are retained after a snapshot."""
        return self.version[:3] not in ("3.2", "3.3", "3.4")


class Client:
    """A connection to one member's JSON gateway. Not thread-safe."""

    def __init__(self, etcd: Etcd, port: int, timeout: float = 3) -> None:
        self._api = etcd.api
        self._connection = http.client.HTTPConnection("127.0.0.1", port, timeout=timeout)

    def call(self, path: str, **body: Any) -> dict[str, Any]:
        """Send a request. Raises one of BUSY if it is not acknowledged."""
        try:
            self._connection.request("POST", f"{self._api}/{path}", json.dumps(body))
            answer = self._connection.getresponse()
            text = answer.read()
        except OSError, http.client.HTTPException:
            self._connection.close()
            raise
        if answer.status != 200:
            raise ValueError(text.decode(errors="replace"))
        found: dict[str, Any] = json.loads(text)
        return found


def b64(data: bytes) -> str:
    return base64.b64encode(data).decode()


@dataclass
class Member:
    """One member, running or not."""

    etcd: Etcd
    folder: Path
    name: str
    client_port: int = field(default_factory=free_port)
    peer_port: int = field(default_factory=free_port)
    process: subprocess.Popen[bytes] | None = None
    directory: str = ""

    @property
    def peer(self) -> str:
        return f"http://127.0.0.1:{self.peer_port}"

    @property
    def data(self) -> Path:
        return self.folder / (self.directory or self.name)

    def client(self, timeout: float = 3) -> Client:
        return Client(self.etcd, self.client_port, timeout)

    def start(self, cluster: list[Member], *extra: str, state: str = "new") -> None:
        url = f"http://127.0.0.1:{self.client_port}"
        words = [
            str(self.etcd.folder / "etcd"), "--name", self.name, "--data-dir", str(self.data),
            "--listen-client-urls", url, "--advertise-client-urls", url,
            "--listen-peer-urls", self.peer, "--initial-advertise-peer-urls", self.peer,
            "--initial-cluster", ",".join(f"{m.name}={m.peer}" for m in cluster), "--initial-cluster-state", state,
            "--heartbeat-interval", "100", "--election-timeout", "1000", *extra,
        ]  # fmt: skip
        environment = {key: value for key, value in os.environ.items() if not key.startswith("ETCD")}
        with (self.folder / f"{self.name}.log").open("ab") as log:
            self.process = subprocess.Popen(words, stdout=log, stderr=log, env=environment)

    def serves(self) -> bool:
        """Return whether it serves a linearizable read."""
        try:
            self.client(1).call("kv/range", key=b64(b"none"))
        except BUSY:
            return False
        return True

    def hash_at(self, revision: int) -> int:
        """Return the hash of its store at a revision. For etcd 3.2, which has none, return a checksum of its keys."""
        if self.etcd.supports_hash:
            return int(self.client().call("maintenance/hash", revision=str(revision))["hash"])
        held = self.client(30).call("kv/range", key=b64(b"\0"), range_end=b64(b"\0"), revision=str(revision))
        return zlib.crc32(json.dumps(held.get("kvs", [])).encode())

    def wait_for_wal(self) -> None:
        """Wait until every acknowledged write is in the WAL.

        In a cluster of one member, etcd 3.3 can acknowledge a write before it is in the WAL. A linearizable read returns
        only after the WAL has been written.
        """
        until("a linearizable read", self.serves)

    def copy_database(self, to: Path) -> None:
        """Copy the database while etcd is paused. It commits every 100 ms, faster than a large database can be read."""
        assert self.process
        self.process.send_signal(signal.SIGSTOP)
        try:
            os.waitid(os.P_PID, self.process.pid, os.WSTOPPED | os.WEXITED | os.WNOWAIT)
            shutil.copyfile(self.data / "member/snap/db", to)
        finally:
            self.process.send_signal(signal.SIGCONT)

    def kill(self) -> None:
        if self.process and self.process.poll() is None:
            self.process.send_signal(signal.SIGKILL)
            self.process.wait()


@dataclass
class Cluster:
    """Members that share a directory. As a context manager, it starts them, then kills them and removes the directory."""

    etcd: Etcd
    folder: Path
    members: list[Member]
    extra: tuple[str, ...]

    @classmethod
    def of(cls, etcd: Etcd, folder: Path, count: int, *extra: str) -> Cluster:
        return cls(etcd, folder, [Member(etcd, folder, f"m{n}") for n in range(count)], extra)

    def __enter__(self) -> Cluster:
        self.folder.mkdir(parents=True, exist_ok=True)
        try:
            for member in self.members:
                member.start(self.members, *self.extra)
            until("the cluster", lambda: all(member.serves() for member in self.members))
        except BaseException:
            for log in sorted(self.folder.glob("*.log")):  # print them before the directory is removed
                print(f"{log.name} ends with:\n{log.read_text(errors='replace')[-3000:]}")
            self.__exit__()
            raise
        return self

    def __exit__(self, *_: object) -> None:
        self.kill()
        shutil.rmtree(self.folder, ignore_errors=True)

    def kill(self) -> None:
        """Kill all members as nearly simultaneously as possible."""
        for member in self.members:
            if member.process and member.process.poll() is None:
                member.process.send_signal(signal.SIGKILL)
        for member in self.members:
            member.kill()
