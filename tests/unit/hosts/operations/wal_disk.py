"""A member's WAL in a temporary directory."""

from dataclasses import dataclass, replace
from pathlib import Path, PurePosixPath

import pytest

from requorum.etcd.storage.backend import read_image
from requorum.etcd.storage.data_dir import DataDir, inspect_data
from requorum.hosts.changes.wal import CommitWal
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.operations.backup import BackupPaths
from requorum.hosts.operations.etcd import commit_wal
from requorum.run.change import Change
from tests.unit.builders import conf, facts
from tests.unit.etcd.wal_writer import FIRST, Writer, field
from tests.unit.hosts.facts.samples import Sample
from tests.unit.local_shell import LocalShell

SIZE = 1 << 16


@dataclass
class Disk:
    """A data directory with one segment."""

    folder: Path

    @property
    def wal(self) -> Path:
        return self.folder / "member/wal" / FIRST

    @property
    def facts(self) -> HostFacts:
        return facts(0, conf=conf(0, ETCD_DATA_DIR=str(self.folder)))

    def read(self, held: int | None = None) -> DataDir:
        database = read_image(Sample("3.4.23").db("m0"))
        return inspect_data([(FIRST, self.wal.read_bytes())], replace(database, consistent_index=held))

    def changes(self, *, whole: bool = True, held: int | None = None) -> list[Change]:
        return commit_wal(self.facts, self.read(held), BackupPaths(PurePosixPath("/backup"), "r1", None), whole=whole)


def log(entries: int = 9, commit: int = 6, vote: int = 7) -> Writer:
    writer = Writer()
    for index in range(1, entries + 1):
        writer.entry(index, 2, b"entry")
    writer.record(3, field(1, 5) + field(2, vote) + field(3, commit))
    return writer


@pytest.fixture
def disk(tmp_path: Path) -> Disk:
    found = Disk(tmp_path / "etcd")
    found.wal.parent.mkdir(parents=True)
    found.wal.write_bytes(log().content.ljust(SIZE, b"\0"))
    return found


@pytest.fixture
def shell() -> LocalShell:
    return LocalShell(alone=True)


def record_of(disk: Disk, **more: object) -> CommitWal:
    [change] = [c for c in disk.changes(**more) if isinstance(c, CommitWal)]  # type: ignore[arg-type]
    return change
