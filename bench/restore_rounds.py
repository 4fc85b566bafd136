"""Restore one snapshot on a lab that has lost all its data, with the bare commands or with Requorum."""

from __future__ import annotations

import json
import shutil
from pathlib import Path
from typing import Any

from bench import floor, runbook, sizes, steps
from bench.rounds import Leg, settle
from lab import Lab, LabError, writer
from lab.parallel import in_parallel
from lab.spec import Host

SCRIPT = Path(__file__).with_name("restore_floor.sh")


class Bench:
    """A lab, and a snapshot of it on the control node."""

    def __init__(self, lab: Lab, folder: Path, reports: Path, megabytes: int) -> None:
        """Fill the lab until its database has this size, and save a snapshot in `folder`."""
        self.lab, self.reports, self.snapshot = lab, reports, folder / "snapshot.db"
        first = lab.hosts[0]
        size = sizes.parse(f"{megabytes}MB")
        self.keys = size.keys
        self._fill(size)
        self._revision = self._status(first)["header"]["revision"]
        self._cluster_id, self._content = self._inspect(first)
        lab.etcdctl(first, "snapshot save /snapshot.db", timeout=300)
        shutil.copy(lab.record.upper(first) / "snapshot.db", self.snapshot)

    def floor(self) -> Leg:
        """Measure one restore by the bare commands. Raises LabError if it fails or its result is wrong."""
        load = self._lose_all_data()
        done = floor.run_script(self.lab, SCRIPT, str(self.snapshot), *(host.name for host in self.lab.hosts))
        self._verify()
        return Leg(done.seconds, done.cpu, done.memory.peak(), load, steps.of_script(done))

    def runbook(self) -> Leg:
        """Measure one restore by Requorum. Raises LabError if it fails or its result is wrong."""
        return self._restore(self._lose_all_data())

    def _fill(self, size: sizes.Size) -> None:
        self.lab.restore("whole")
        sizes.write(self.lab, self.lab.hosts[0], range(size.keys), sizes.BATCH)

    def _restore(self, load: float, *options: str) -> Leg:
        done = runbook.recover(self.lab, self.reports, options=("--restore", str(self.snapshot), *options))
        self._verify()
        return Leg(done.seconds, done.cpu, done.memory.peak(), load, steps.of_runbook(self.reports, done))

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
        return settle()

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
        members = in_parallel(self._inspect, self.lab.hosts)
        ids, contents = ({member[part] for member in members} for part in (0, 1))
        if len(ids) != 1 or self._cluster_id in ids or contents != {self._content}:
            raise LabError(f"expected one new cluster with key count and hash {self._content}, found {members}")
