"""Fill a lab's cluster once, and load that data again for each run, also in later labs.

The saved data consists of each member's WAL and raft snapshots, one database for all, and a snapshot. It contains the
members' addresses, so it fits only a lab with the same network number.
"""

import json
import os
import random
import shutil
import time
from collections.abc import Callable, Sequence
from contextlib import closing
from dataclasses import asdict, dataclass
from functools import partial
from pathlib import Path

from bench import stores
from bench.stores import Store
from lab import Lab, LabError, copies, saved, state, wait
from lab.parallel import in_parallel
from lab.shell import run
from lab.spec import Host

SINGLE_WRITES = 50_000
"""The number of keys that are written last, one by one. etcd takes a raft snapshot every 100,000 entries, so the WAL of
a cluster in use has this many after the snapshot, on average."""
SAMPLE = 200
LATER_KEY = b"/bench/later"
"""The only key that the snapshot has, and the saved data directories lack."""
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
    """A lab's cluster with the data of a store. Call `fill` first."""

    content: Content

    def __init__(self, lab: Lab, store: Store, say: Callable[[str], None]) -> None:
        self.lab, self.store, self._say = lab, store, say
        self.version = etcd_version(lab)
        self.programs = Path(lab.record.root) / "usr/bin"
        """The directory of the lab's etcd, which also runs on this machine."""
        self.patience = 60 + store.database_bytes / 10e6
        """Seconds for anything that reads or copies all the data."""
        cluster = f"etcd-{self.version}-{len(lab.hosts)}-members-{lab.record.bridge}"
        self.directory = state.base() / "filled" / f"{store.keys}-{store.shape}-keys-{cluster}-v{_FORMAT}"
        self.snapshot = self.directory / "snapshot.db"
        self.data_directory = self.directory / "data"
        """The first member's data directory. It consists of hard links to the saved files, so nothing may change it."""
        self._is_unchanged = False
        self._is_cached = False

    def fill(self, copies_needed: int = 8) -> None:
        """Write and save the data, unless that was done. Raises LabError if further copies would not fit on the disk."""
        size = self.store.database_bytes
        needed = (len(self.lab.hosts) + copies_needed) * (size + min(size, 400_000_000))
        self._reset_hosts()
        if (free := shutil.disk_usage(state.base()).free) < needed:
            raise LabError(
                f"{self.store.name} needs {needed / 1e9:.0f} GB in {state.base()}, which has {free / 1e9:.0f} GB; "
                f"the other stores in {self.directory.parent} can be removed"
            )
        with state.locked(self.directory.parent / f"{self.lab.record.bridge}.lock", "the saved data"):
            if not self.directory.exists():
                self._write()
            self.content = Content(**json.loads((self.directory / "content.json").read_text(encoding="utf-8")))
            if not self.snapshot.exists():
                self._save_files()

    def load(self, quota: int | None = None) -> None:
        """Bring the lab to a healthy cluster with the data, for a run that changes it."""
        self._reset_hosts(quota)
        in_parallel(self._copy_to, self.lab.hosts)
        self._start()

    def keep_loaded(self) -> None:
        """Bring the lab to a healthy cluster with the data, for a run that changes nothing. Such runs share it."""
        if not self._is_unchanged:
            self.load()
            self._is_unchanged = True

    def load_nothing(self) -> None:
        """Boot the hosts with empty data directories, and with etcd stopped."""
        self._reset_hosts()
        for host in self.lab.hosts:
            self.lab.destroy_data(host)
        saved.boot(self.lab, self.lab.hosts, stopped=self.lab.hosts)

    def load_files(self) -> None:
        """Power off the hosts, and read the saved files, so that the first run too finds them in the page cache."""
        if not self._is_cached:
            self._reset_hosts()
            files = [self.snapshot, *filter(Path.is_file, self.data_directory.rglob("*"))]
            run(["cksum", *map(str, files)], timeout=self.patience)
            self._is_cached = True

    def save_snapshot(self, target: Path) -> None:
        """Save a snapshot of the running cluster on this machine."""
        first = self.lab.hosts[0]
        self.lab.etcdctl(first, "snapshot save /snapshot.db", timeout=self.patience)
        shutil.move(self.lab.record.upper(first) / "snapshot.db", target)

    def differences(self, host: Host, *, with_hash: bool = True) -> list[str]:
        """Describe how a member differs from the store: by its counts, a sample of values, and etcd's hash."""
        wrong, keys = [], self.content.keys
        with closing(self.lab.client(host, self.patience)) as client:
            if (count := client.count(stores.PREFIX)) != keys:
                wrong.append(f"{host.name} has {count} keys, not {keys}")
            if self.store.has_leases and (count := len(client.call("/lease/leases").get("leases", ()))) < keys:
                wrong.append(f"{host.name} has {count} leases, not {keys}")
            for number in {0, keys - 1, *random.Random(0).sample(range(keys), min(keys, SAMPLE))}:
                key = stores.key(number)
                if [stored.value for stored in client.read_all(prefix=key).values()] != [self.store.value(number)]:
                    wrong.append(f"{host.name} lacks {key.decode()}, or has another value")
        if with_hash and (member_hash := self.hash_at(host, self.content.revision)) != self.content.hash:
            wrong.append(
                f"{host.name} has the hash {member_hash} at revision {self.content.revision}, not {self.content.hash}"
            )
        return wrong

    def require_keys(self) -> None:
        """Raise LabError unless every member has the store's keys. Their history may have been compacted."""
        for wrong in in_parallel(partial(self.differences, with_hash=False), self.lab.hosts):
            if wrong:
                raise LabError("the data is wrong:\n" + "\n".join(wrong[:20]))

    def require_equal_hashes(self, hosts: Sequence[Host], revision: int) -> None:
        """Raise LabError unless these members have the same hash at a revision."""
        if len(set(in_parallel(partial(self.hash_at, revision=revision), hosts))) > 1:
            raise LabError(f"the members have different hashes at revision {revision}")

    def _start(self) -> None:
        """Boot the hosts, and wait until every member serves.

        etcd reads its whole database when it starts. If the databases do not fit in the machine's memory together, the
        first host boots last, so that they do not evict each other's pages. systemd's start timeout is disabled until all
        members serve, and then restored.
        """
        lab = self.lab
        memory = os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE")
        fits = len(lab.hosts) * self.store.database_bytes < 0.8 * memory
        no_timeout = rf"mkdir -p {_DROP_IN} && printf '[Service]\nTimeoutStartSec=infinity\n' > {_DROP_IN}/load.conf"
        for hosts in [lab.hosts] if fits else [lab.hosts[1:], lab.hosts[:1]]:
            lab.boot(*hosts)
            in_parallel(lambda host: lab.run(host, f"{no_timeout} && systemctl daemon-reload"), hosts)
            lab.wait_healthy(hosts, within=self.patience)
        in_parallel(lambda host: lab.run(host, f"rm -r {_DROP_IN} && systemctl daemon-reload"), lab.hosts)

    def _reset_hosts(self, quota: int | None = None) -> None:
        """Power off all hosts, and return their disks to those of a new lab. The default quota fits the data."""
        lab = self.lab
        self._is_unchanged = False
        lab.power_off(*lab.hosts)
        in_parallel(lambda host: copies.restore_host(lab.record, host, lab.record.saved_state(state.WHOLE)), lab.hosts)
        quota = quota or max(8 << 30, self.store.database_bytes * 5 // 4)
        edit = f"s/^ETCD_QUOTA_BACKEND_BYTES=.*/ETCD_QUOTA_BACKEND_BYTES={quota}/"
        run(["sed", "-i", edit, *(str(lab.record.upper(host) / "etc/etcd/etcd.conf") for host in lab.hosts)])

    def _copy_to(self, host: Host) -> None:
        self.lab.destroy_data(host)
        data = self.lab.data_directory(host)
        for source, target in ((f"{host.short}/member", "member"), ("db", _DATABASE)):
            run(["cp", "-a", "--reflink=auto", str(self.directory / source), str(data / target)], timeout=self.patience)

    def _write(self) -> None:
        lab, store, began = self.lab, self.store, time.monotonic()
        self._say(f"writing {store.name}; later runs reuse that from {self.directory}")
        lab.boot(*lab.hosts)
        lab.wait_healthy()
        bulk = max(0, store.keys - SINGLE_WRITES)
        if store.has_leases:
            stores.grant_leases(lab, lab.leader(), store)
            bulk = store.keys  # the grants were single writes
        if bulk:
            self._write_in_bulk(bulk)
        leader = lab.leader()
        stores.write(lab, leader, store, range(bulk, store.keys), 1)
        stores.write(lab, leader, store, range(round(store.keys * store.rewritten_share)), 1)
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
        self._save(Content(store.keys, database_bytes, wal_bytes, revision, hashed))
        self._say(f"written in {time.monotonic() - began:.0f} s")

    def _write_in_bulk(self, keys: int) -> None:
        """Write keys in transactions, and leave a raft snapshot after them and no more WAL segments than etcd keeps."""
        lab = self.lab
        setting = r"[Service]\nEnvironment=ETCD_SNAPSHOT_COUNT=50\n"
        self._restart(f"mkdir -p {_DROP_IN} && printf '{setting}' > {_DROP_IN}/fill.conf")
        leader = lab.leader()
        stores.write(lab, leader, self.store, range(keys), stores.BATCH)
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

    def _save_files(self) -> None:
        """Add the data directory and the snapshot to the saved data. The snapshot appears last."""
        first = self.lab.hosts[0]
        copies.linked(self.directory / first.short, self.data_directory)
        (self.data_directory / _DATABASE).hardlink_to(self.directory / "db")
        self.load()
        with closing(self.lab.client(first, self.patience)) as client:
            client.put(LATER_KEY, b"1")
        part = self.snapshot.with_suffix(".part")
        self.save_snapshot(part)
        part.rename(self.snapshot)

    def hash_at(self, host: Host, revision: int) -> int | None:
        """Return a member's hash of the keys up to a revision. etcd 3.2 has none."""
        if self.version.startswith("3.2."):
            return None
        arguments = f"--command-timeout={self.patience:.0f}s endpoint hashkv --rev {revision} -w json"
        return int(json.loads(self.lab.etcdctl(host, arguments, timeout=self.patience).stdout)[0]["HashKV"]["hash"])


def etcd_version(lab: Lab) -> str:
    """Return the version of a lab's etcd, such as `3.4.23`."""
    return run(["chroot", lab.record.root, "etcd", "--version"]).stdout.split()[2]
