"""Fill a lab's cluster once, and load that data again for each recovery, also in later labs.

The saved data consists of each member's WAL and raft snapshots, and one database for all. It contains the members'
addresses, so it fits only a lab with the same network number.
"""

from __future__ import annotations

import json
import os
import random
import shutil
import time
from collections.abc import Callable
from contextlib import closing
from dataclasses import asdict, dataclass

from bench import sizes, values
from bench.sizes import Size
from lab import Lab, LabError, copies, state, wait
from lab.parallel import in_parallel
from lab.shell import run
from lab.spec import Host

SINGLE_WRITES = 50_000
"""The number of keys that are written last, one by one. etcd takes a raft snapshot every 100,000 entries, so the WAL of
a cluster in use has this many after the snapshot, on average."""
SAMPLE = 200
_FORMAT = 1
"""Raise this when the content changes."""
_DATABASE = "member/snap/db"
_DROP_IN = "/run/systemd/system/etcd.service.d"


@dataclass(frozen=True, slots=True)
class Content:
    """What a filled cluster contains."""

    keys: int
    database_bytes: int
    wal_bytes: int
    revision: int
    hash: int | None
    """etcd's hash of the keys up to that revision. etcd 3.2 has none."""


class Filled:
    """A lab's cluster with a given amount of data."""

    content: Content
    """Set by `load`."""

    def __init__(self, lab: Lab, size: Size, say: Callable[[str], None], kind: str = "random") -> None:
        self.lab, self.size, self._say = lab, size, say
        self._value = values.KINDS[kind]
        self.version = etcd_version(lab)
        self.patience = 60 + size.bytes / 10e6
        """Seconds for anything that reads or copies all the data."""
        name = f"{size.keys}-{kind}-keys-etcd-{self.version}-{len(lab.hosts)}-members-{lab.record.bridge}-v{_FORMAT}"
        self.directory = state.base() / "filled" / name

    def load(self, copies_needed: int) -> None:
        """Bring the lab to a healthy cluster with the data.

        `copies_needed` is the number of further copies of the data that must then fit on the disk. The saved data is
        removed if it is in their way. Raises LabError if that is not enough.
        """
        lab = self.lab
        with state.locked(self.directory.parent / f"{lab.record.bridge}.lock", "the saved data"):
            self._reset_hosts()
            is_saved = self.directory.exists()
            needed = (len(lab.hosts) + copies_needed) * (self.size.bytes + min(self.size.bytes, 400_000_000))
            if (free := self._free_bytes() + is_saved * self.size.bytes) < needed:
                raise LabError(
                    f"{self.size.name} needs {needed / 1e9:.0f} GB in {state.base()}, which has {free / 1e9:.0f} GB; "
                    f"the data of other sizes in {self.directory.parent} can be removed"
                )
            if not is_saved:
                self._fill()
                self._reset_hosts()
            self.content = Content(**json.loads((self.directory / "content.json").read_text(encoding="utf-8")))
            is_in_the_way = self._free_bytes() < needed
            in_parallel(self._copy_to, lab.hosts)
            if is_in_the_way:
                self._say(f"removing {self.directory} to make room")
                shutil.rmtree(self.directory)
        self._start()

    def differences(self, host: Host, *, with_hash: bool = True) -> list[str]:
        """Describe how a member differs from the loaded data: by key count, a sample of values, and etcd's hash."""
        wrong, keys = [], self.content.keys
        with closing(self.lab.client(host, self.patience)) as client:
            if (count := client.count(sizes.PREFIX)) != keys:
                wrong.append(f"{host.name} has {count} keys, not {keys}")
            for number in {0, keys - 1, *random.Random(0).sample(range(keys), min(keys, SAMPLE))}:
                key = sizes.key(number)
                if [stored.value for stored in client.read_all(prefix=key).values()] != [self._value(number)]:
                    wrong.append(f"{host.name} lacks {key.decode()}, or has another value")
        if with_hash and (member_hash := self.hash_at(host, self.content.revision)) != self.content.hash:
            wrong.append(
                f"{host.name} has the hash {member_hash} at revision {self.content.revision}, not {self.content.hash}"
            )
        return wrong

    def _start(self) -> None:
        """Boot the hosts, and wait until every member serves.

        etcd reads its whole database when it starts. If the databases do not fit in the machine's memory together, the
        first host boots last, so that they do not evict each other's pages. systemd's start timeout is disabled until all
        members serve, and then restored.
        """
        lab = self.lab
        fits = len(lab.hosts) * self.size.bytes < 0.8 * os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE")
        no_timeout = rf"mkdir -p {_DROP_IN} && printf '[Service]\nTimeoutStartSec=infinity\n' > {_DROP_IN}/load.conf"
        for hosts in [lab.hosts] if fits else [lab.hosts[1:], lab.hosts[:1]]:
            lab.boot(*hosts)
            in_parallel(lambda host: lab.run(host, f"{no_timeout} && systemctl daemon-reload"), hosts)
            lab.wait_healthy(hosts, within=self.patience)
        in_parallel(lambda host: lab.run(host, f"rm -r {_DROP_IN} && systemctl daemon-reload"), lab.hosts)

    def _free_bytes(self) -> int:
        return shutil.disk_usage(state.base()).free

    def _reset_hosts(self) -> None:
        """Power off all hosts, and return their disks to those of a new lab, with a quota that fits the data."""
        lab = self.lab
        lab.power_off(*lab.hosts)
        in_parallel(lambda host: copies.restore_host(lab.record, host, lab.record.saved_state(state.WHOLE)), lab.hosts)
        quota = f"s/^ETCD_QUOTA_BACKEND_BYTES=.*/ETCD_QUOTA_BACKEND_BYTES={max(8 << 30, self.size.bytes * 5 // 4)}/"
        run(["sed", "-i", quota, *(str(lab.record.upper(host) / "etc/etcd/etcd.conf") for host in lab.hosts)])

    def _copy_to(self, host: Host) -> None:
        self.lab.destroy_data(host)
        data = self.lab.data_directory(host)
        for source, target in ((f"{host.short}/member", "member"), ("db", _DATABASE)):
            run(["cp", "-a", "--reflink=auto", str(self.directory / source), str(data / target)], timeout=self.patience)

    def _fill(self) -> None:
        lab, began = self.lab, time.monotonic()
        self._say(f"writing {self.size.keys:,} keys; later runs reuse them from {self.directory}")
        lab.boot(*lab.hosts)
        lab.wait_healthy()
        bulk = max(0, self.size.keys - SINGLE_WRITES)
        if bulk:
            self._write_in_bulk(bulk)
        sizes.write(lab, lab.leader(), range(bulk, self.size.keys), 1, self._value)
        lab.wait_healthy(within=self.patience)  # a linearizable read waits until the member has applied everything
        first = lab.hosts[0]
        with closing(lab.client(first, self.patience)) as client:
            revision = client.revision()
            hashed, database_bytes = self.hash_at(first, revision), client.database_bytes()
        # A clean stop writes the commit index. The first member stops first, so its database is ahead of no WAL.
        for host in lab.hosts:
            lab.run(host, "systemctl stop etcd", timeout=self.patience)
        lab.power_off(*lab.hosts)
        wal_bytes = sum(path.stat().st_size for path in lab.data_directory(first).glob("member/wal/*.wal"))
        self._save(Content(self.size.keys, database_bytes, wal_bytes, revision, hashed))
        self._say(f"written in {time.monotonic() - began:.0f} s")

    def _write_in_bulk(self, keys: int) -> None:
        """Write keys in transactions, and leave a raft snapshot after them and no more WAL segments than etcd keeps."""
        lab = self.lab
        setting = r"[Service]\nEnvironment=ETCD_SNAPSHOT_COUNT=50\n"
        self._restart(f"mkdir -p {_DROP_IN} && printf '{setting}' > {_DROP_IN}/fill.conf")
        leader = lab.leader()
        sizes.write(lab, leader, range(keys), sizes.BATCH, self._value)
        with closing(lab.client(leader, self.patience)) as client:
            for _ in range(60):
                client.put(b"/bench/snapshot", b"")
        lab.wait_healthy(within=self.patience)
        self._restart(f"rm -r {_DROP_IN}")  # etcd removes old WAL segments when it starts, and every 30 seconds
        wait.until(lambda: any(lab.data_directory(leader).glob("member/snap/*.snap")), "etcd has a raft snapshot", 30)

    def _restart(self, change: str) -> None:
        command = f"systemctl stop etcd && {change} && systemctl daemon-reload && systemctl start --no-block etcd"
        in_parallel(lambda host: self.lab.run(host, command, timeout=self.patience), self.lab.hosts)
        self.lab.wait_healthy(within=self.patience)

    def _save(self, content: Content) -> None:
        """Move the data of the powered-off hosts into the directory of the saved data."""
        part = self.directory.with_name(f".{self.directory.name}.part")
        shutil.rmtree(part, ignore_errors=True)
        for host in self.lab.hosts:
            data = self.lab.data_directory(host)
            (part / host.short).mkdir(parents=True)
            if host == self.lab.hosts[0]:
                (data / _DATABASE).rename(part / "db")
            for path in (data / _DATABASE, *data.glob("member/wal/*.tmp")):
                path.unlink(missing_ok=True)
            (data / "member").rename(part / host.short / "member")
        state.write_atomically(part / "content.json", json.dumps(asdict(content)) + "\n")
        part.rename(self.directory)

    def hash_at(self, host: Host, revision: int) -> int | None:
        """Return a member's hash of the keys up to a revision. etcd 3.2 has none."""
        if self.version.startswith("3.2."):
            return None
        arguments = f"--command-timeout={self.patience:.0f}s endpoint hashkv --rev {revision} -w json"
        return int(json.loads(self.lab.etcdctl(host, arguments, timeout=self.patience).stdout)[0]["HashKV"]["hash"])


def etcd_version(lab: Lab) -> str:
    """Return the version of a lab's etcd, such as `3.4.23`."""
    return run(["chroot", lab.record.root, "etcd", "--version"]).stdout.split()[2]
