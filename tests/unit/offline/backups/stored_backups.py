"""Write backups to a directory, and search for them."""

import os
import time
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from pathlib import Path, PurePosixPath

from requorum.hosts.diagnosis.verdict.diagnose import diagnose
from requorum.hosts.diagnosis.verdict.result import HostDiagnosis
from requorum.hosts.procedures.restore.remedies import suggest_snapshots
from requorum.inventory import Backup as Settings
from requorum.inventory import Inventory
from requorum.offline.backups.format import Backup, Manifest, SavedFile
from requorum.offline.backups.stores.directory import DirectoryStore
from requorum.run.backup.newest import inspect_newest_backup
from tests.unit import builders
from tests.unit.builders import emptied, survey
from tests.unit.local_shell import LocalShell


def saved(
    parent: Path, hours: float, cluster: str = "prod", hosts: str = "ab", snapshot: bytes = b"", **fields: object
) -> Backup:
    """Publish a backup that is `hours` old. By default, it continues the history of the earlier ones."""
    part = parent / "new.part"
    part.mkdir(parents=True)
    for name in ("snapshot.db", *(f"{host}-config.tar.gz" for host in hosts)):
        (part / name).write_text(name)
    if snapshot:
        (part / "snapshot.db").write_bytes(snapshot)
    taken_at = datetime.now(UTC).replace(microsecond=0) - timedelta(hours=hours)
    files = {path.name: SavedFile.of(path) for path in part.iterdir()}
    manifest = Manifest(cluster, "c1", taken_at, "a", "3.5.16", 100, 7, files, continues_since="20200101T000000Z")
    return DirectoryStore(parent, cluster).publish(part, replace(manifest, **fields))


def inventory(**settings: object) -> Inventory:
    return replace(builders.inventory(), backup=Settings(**settings))


def codes(given: Inventory) -> list[str]:
    return [problem.code for problem in inspect_newest_backup(given)[0]]


class FakeRemote(LocalShell):
    name = "etcd-0"


def write(path: Path, content: bytes, hours: float) -> Path:
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_bytes(content)
    os.utime(path, (time.time() - hours * 3600 - 5,) * 2)
    return path


def suggested(tmp_path: Path, remote: FakeRemote, found: HostDiagnosis | None = None) -> HostDiagnosis:
    given = inventory(directory=PurePosixPath(tmp_path / "host"), to=tmp_path / "to")
    found = found or diagnose(given, survey(emptied(0), emptied(1), emptied(2)))
    return suggest_snapshots(found, given, [remote], tmp_path / "runs")
