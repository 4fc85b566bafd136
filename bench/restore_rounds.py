"""Restore one snapshot on a lab that has lost all its data, with the bare commands or with Requorum."""

from __future__ import annotations

import json
import os
import shutil
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from bench import floor, runbook
from bench.rounds import settle
from bench.runbook import Spent
from lab import Lab, LabError, writer
from lab.parallel import in_parallel
from lab.spec import Host

SCRIPT = Path(__file__).with_name("restore_floor.sh")
VALUE_BYTES = 3000
_BATCH = 100
"""Keys per transaction. etcd allows 128."""


@dataclass(frozen=True, slots=True)
class Leg:
    """The measurements of one verified restore. The fields are those of `bench.rounds.Leg`."""

    seconds: float
    cpu: float
    load: float
    spent: tuple[Spent, ...]


@dataclass(frozen=True, slots=True)
class Round:
    """Both restores of one round."""

    floor: Leg
    runbook: Leg

    @property
    def ratio(self) -> float:
        """Requorum's time divided by that of the bare commands."""
        return self.runbook.seconds / self.floor.seconds


class Bench:
    """A lab, and a snapshot of it on the control node."""

    def __init__(self, lab: Lab, folder: Path, reports: Path, megabytes: int) -> None:
        """Fill the lab until its database has this size, and save a snapshot in `folder`."""
        self.lab, self.reports, self.snapshot = lab, reports, folder / "snapshot.db"
        first = lab.hosts[0]
        lab.restore("whole")
        self.keys = self._fill(first, megabytes * 1_000_000)
        self._revision = self._status(first)["header"]["revision"]
        self._cluster_id, self._content = self._inspect(first)
        lab.etcdctl(first, "snapshot save /snapshot.db", timeout=300)
        shutil.copy(lab.record.upper(first) / "snapshot.db", self.snapshot)

    def round(self, *, floor_first: bool) -> Round:
        """Restore twice, in the given order. Raises LabError if a restore fails or its result is wrong."""
        if floor_first:
            bare, ours = self._floor(), self._runbook()
        else:
            ours, bare = self._runbook(), self._floor()
        return Round(bare, ours)

    def _floor(self) -> Leg:
        load = self._lose_all_data()
        done = floor.run_script(self.lab, SCRIPT, str(self.snapshot), *(host.name for host in self.lab.hosts))
        self._verify()
        parts = tuple(Spent(what, seconds, seconds, 0) for what, seconds in floor.phases(done.output))
        return Leg(done.seconds, done.cpu, load, parts)

    def _runbook(self) -> Leg:
        load = self._lose_all_data()
        done = runbook.recover(self.lab, self.reports, options=("--restore", str(self.snapshot)))
        self._verify()
        return Leg(done.seconds, done.cpu, load, tuple(runbook.spent(self.reports, done.seconds)))

    def _fill(self, host: Host, size: int) -> int:
        """Write random values until the database has `size` bytes, and return the number of keys."""
        values = f"head -c {_BATCH * VALUE_BYTES * 3 // 4} /dev/urandom | base64 -w {VALUE_BYTES}"
        batches = 0
        while (missing := size - self._status(host)["dbSize"]) > 0:
            for _ in range(1 + missing // (2 * _BATCH * VALUE_BYTES)):  # a key takes less than twice its value's size
                puts = f"""{values} | awk '{{print "put /bench/{batches:05}/" NR, $0}}'"""
                self.lab.etcdctl(host, f"--command-timeout=25s txn < <(echo; {puts}; echo; echo)")
                batches += 1
        return batches * _BATCH

    def _status(self, host: Host) -> Any:
        return self._ask(host, "endpoint status")[0]["Status"]

    def _ask(self, host: Host, arguments: str) -> Any:
        return json.loads(self.lab.etcdctl(host, f"--command-timeout=60s {arguments} -w json", timeout=90).stdout)

    def _lose_all_data(self) -> float:
        """Leave every host with etcd stopped and an empty data directory. Return the load average."""
        lab = self.lab
        lab.restore("whole")
        lab.break_hosts(lab.hosts, "stopped")
        in_parallel(lambda host: lab.run(host, f"find {lab.record.spec.data_dir} -mindepth 1 -delete"), lab.hosts)
        os.sync()  # or this leg would pay for the writes of the last one
        settle()
        return os.getloadavg()[0]

    def _inspect(self, host: Host) -> tuple[int, tuple[int, int]]:
        """Return a member's cluster ID, with its number of keys and etcd's hash up to the snapshot's revision.

        Requorum's test writes raise the revision further, but leave no key.
        """
        hashed = self._ask(host, f"endpoint hashkv --rev {self._revision}")[0]["HashKV"]
        keys = self._ask(host, "get '' --from-key --keys-only --limit 1")["count"]
        return hashed["header"]["cluster_id"], (keys, hashed["hash"])

    def _verify(self) -> None:
        """Require one new, healthy cluster in which every member has the snapshot's data."""
        self.lab.wait_healthy(within=writer.CATCH_UP)
        found = in_parallel(self._inspect, self.lab.hosts)
        ids, contents = ({one[part] for one in found} for part in (0, 1))
        if len(ids) != 1 or self._cluster_id in ids or contents != {self._content}:
            raise LabError(f"expected one new cluster with key count and hash {self._content}, found {found}")
