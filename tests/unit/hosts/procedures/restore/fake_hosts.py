"""Treat local directories as the data directories of hosts, for the sources of a replay."""

import subprocess
from collections.abc import Iterator
from contextlib import closing, contextmanager
from dataclasses import dataclass, field, replace
from pathlib import Path, PurePosixPath

import pytest

from requorum.common.decisions import Decisions
from requorum.common.problems import Problem
from requorum.etcd.api.responses import Api
from requorum.etcd.snapshot import Snapshot
from requorum.etcd.storage.data_dir import DataDir
from requorum.hosts.procedures.restore.salvage.hosts import HostProvider
from requorum.inventory.model import Backup
from requorum.offline.backups.snapshot_file import SnapshotError
from requorum.offline.salvage.sources import Replay, Sources
from requorum.remote import RemoteError
from requorum.remote.local import LocalRunner
from tests.unit.builders import DEAF, conf, facts, inventory, machine
from tests.unit.local_shell import StreamsByFetch


class FakeRemote(LocalRunner, StreamsByFetch):
    """Runs a host's read-only scripts with the local bash."""

    def run(self, script, *, seconds=30, clients_data=False):
        return super().run(script, seconds=seconds)

    def connect_patiently(self):
        """Do nothing, because this host is the local machine."""

    def fetch(self, script, to, *, seconds, size=0):
        with to.open("wb") as file:
            done = subprocess.run(
                ["bash", "-c", script], stdout=file, stderr=subprocess.PIPE, timeout=seconds, check=False
            )
        if done.returncode:
            raise RemoteError(self.name, expected="exit code 0", found=done.stderr.decode(), advice="none")


@dataclass
class FakeHosts:
    """Hosts whose data is in `m0`, `m1` and so on below a directory, and whose backups are in `backup`."""

    root: Path
    count: int = 1
    version: str = "3.5.16"
    api: Api = DEAF
    data: DataDir | None = None
    settings: dict[str, str] = field(default_factory=dict)
    survivor: str = ""

    @contextmanager
    def sources(self, given: Snapshot | None = None) -> Iterator[Sources]:
        hosts = [
            facts(
                n,
                api=self.api,
                data=self.data,
                conf=conf(n, ETCD_DATA_DIR=f"{self.root}/m{n}", **self.settings),
                machine=replace(machine(n), etcd_version=self.version),
            )
            for n in range(self.count)
        ]
        remotes = {one.name: FakeRemote(one.name, lambda _: None) for one in hosts}
        backup = Backup(PurePosixPath(self.root / "backup"), to=self.root / "local")
        cluster = replace(inventory(self.count), backup=backup, decisions=Decisions(survivor=self.survivor))
        with closing(Sources(HostProvider(cluster, remotes, hosts, self.root / "runs", given), given)) as found:
            yield found

    def choose(self, target: int | None = None, given: Snapshot | None = None) -> Replay:
        with self.sources(given) as sources:
            return sources.choose(target)

    def refusal(self, target: int | None = None, given: Snapshot | None = None) -> Problem:
        with pytest.raises(SnapshotError) as raised:
            self.choose(target, given)
        return raised.value.problem
