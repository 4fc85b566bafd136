"""Fake hosts from which a backup is taken."""

import subprocess
from dataclasses import dataclass, field, replace
from hashlib import sha256
from pathlib import Path, PurePosixPath

import pytest

from requorum import cli
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.operations import backup as operations
from requorum.hosts.procedures.backup import hosts as backup_hosts
from requorum.hosts.survey.surveyor import Surveyor
from requorum.inventory import Backup as BackupSettings
from requorum.offline.backups.format import Backup, list_backups
from requorum.remote import UnreachableError
from tests.unit import builders
from tests.unit.builders import healthy
from tests.unit.hosts.facts.samples import Sample
from tests.unit.local_shell import LocalShell, stand_in

SAMPLE = Sample("3.4.23")
COMPACTED_STORE = """case $* in
  *hashkv*) echo '[{"HashKV":{"header":{"cluster_id":1},"hash":'$digest'}}]'; exit ;;
  *--from-key\\ --rev=0* | *--consistency=l*) echo '{"header":{"revision":99999}}'; exit ;;
  *--from-key*) echo "required revision has been compacted" >&2; exit 1 ;;
esac"""


class FakeRemote(LocalShell):
    def __init__(self, host: str, directory: Path, *, damages: bool) -> None:
        super().__init__(stands_in=directory / host)
        self.name, self.damages, self.holders = host, damages, []

    def run(self, script: str, *, seconds: float = 30, change: bool = False, stdin: bytes = b""):
        assert not change, "a backup must not take the host lock"
        return super().run(script, seconds=seconds)

    def fetch(self, script: str, to: Path, *, seconds: float, size: int = 0) -> str:
        super().fetch(script + ("; echo" if self.damages and "snapshot.db" in script else ""), to, seconds=seconds)
        return sha256(to.read_bytes()).hexdigest()

    def hold(self, script: str) -> str:
        self.holders.append(subprocess.Popen(["bash", "-c", script], stdin=subprocess.PIPE, stdout=subprocess.PIPE))
        return self.holders[-1].stdout.readline().decode().strip()

    def close(self) -> None:
        for holder in self.holders:
            holder.communicate(timeout=10)


@dataclass
class World:
    root: Path
    hosts: dict[str, HostFacts] = field(default_factory=dict)
    damaging: set[str] = field(default_factory=set)
    """The hosts whose snapshot changes on its way."""

    def add(self, facts: HostFacts, snapshot: bytes | None = None, revision: int = 1, digest: int = 1) -> None:
        """Add or replace a host. `digest` is its member's hash."""
        status = facts.api.status and replace(facts.api.status, revision=revision, raft_index=99999)
        long_running = replace(facts.machine, uptime=1e6)
        self.hosts[facts.name] = replace(facts, api=replace(facts.api, status=status), machine=long_running)
        directory = self.root / facts.name
        directory.mkdir(exist_ok=True)
        (directory / "db").write_bytes(SAMPLE.snapshot() if snapshot is None else snapshot)
        saving = f'[[ $* == *"snapshot save snapshot.db" ]] && cp {directory}/db snapshot.db'
        stand_in(directory, "etcdctl", f"digest={digest}\n{COMPACTED_STORE}\n{saving}")

    def survey(self, host: str) -> HostFacts:
        if host not in self.hosts:
            raise UnreachableError(host, expected="a connection", found="no route", advice="Boot it.")
        return self.hosts[host]

    def back_up(self, *arguments: str) -> int:
        return cli.main(["backup", "-i", "prod.yaml", "--to", str(self.root / "to"), *arguments])

    @property
    def backups(self) -> list[Backup]:
        found = list_backups(self.root / "to", "prod")
        assert len(list((self.root / "to").glob("prod-*"))) == len(found), "an unfinished backup is left"
        assert not list(self.root.glob("on-host/*"))
        return found


@pytest.fixture
def world(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> World:
    world = World(tmp_path)
    for n in range(3):
        world.add(healthy(n))
    (tmp_path / "etc").mkdir()
    (tmp_path / "etc/etcd.conf").write_text("ETCD_NAME=x\n")
    settings = BackupSettings(PurePosixPath(tmp_path / "on-host"), allows_plain_upload=True)
    inventory = replace(builders.inventory(), backup=settings)
    monkeypatch.setattr("requorum.cli.cluster.load", lambda path: inventory)
    monkeypatch.setattr("requorum.cli.cluster.prepare_logins", lambda hosts: None)
    monkeypatch.setattr(operations, "CONFIGURATION", PurePosixPath(tmp_path / "etc"))
    monkeypatch.setattr(Surveyor, "read_host", lambda self, host: world.survey(host))
    monkeypatch.setattr(
        backup_hosts, "Remote", lambda h: FakeRemote(h.name, tmp_path, damages=h.name in world.damaging)
    )
    return world
