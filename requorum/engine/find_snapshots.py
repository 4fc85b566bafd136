"""Search the backup directories for snapshots, if no member has usable data. Changes nothing."""

from __future__ import annotations

import time
from collections.abc import Callable, Iterable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from pathlib import Path

from requorum.audit.backup_dir import SNAPSHOT, list_backups
from requorum.diagnosis.found_snapshots import FoundSnapshot, needs_snapshot, with_snapshots
from requorum.diagnosis.verdict import Diagnosis
from requorum.engine.backup_store import backups_directory
from requorum.facts import snapshot_files
from requorum.facts.snapshot_files import BLOCK, CHECKSUM_BYTES, MAGIC, MAGIC_OFFSET
from requorum.inventory import Inventory
from requorum.remote import Remote, RemoteError, harmless


def suggest_snapshots(diagnosis: Diagnosis, inventory: Inventory, remotes: Iterable[Remote], runs: Path) -> Diagnosis:
    """Return the diagnosis with the snapshots that could be restored. For any other refusal, nothing is searched.

    Args:
        remotes: The etcd hosts that the survey reached.
        runs: The directory that contains this cluster's runs.
    """
    if not needs_snapshot(diagnosis):
        return diagnosis
    directory, local, hosts = str(inventory.backup.directory), backups_directory(inventory), list(remotes)
    with ThreadPoolExecutor(max_workers=max(1, len(hosts))) as pool:
        found = [one for listed in pool.map(lambda remote: _on_host(remote, directory), hosts) for one in listed]
    with suppress(OSError):
        found += _in_backups(local, inventory.cluster)
        found += _each_readable(local, _as_file)
    with suppress(OSError):
        found += _each_readable(runs, _in_run)
    return with_snapshots(diagnosis, found, [f"{directory} on the reached hosts", str(local), str(runs)])


def _on_host(remote: Remote, directory: str) -> list[FoundSnapshot]:
    try:
        files = snapshot_files.parse(remote.run(harmless(snapshot_files.command(directory)), seconds=20).stdout)
    except (RemoteError, ValueError):  # the refusal matters more than this list
        return []
    return [FoundSnapshot(f"{remote.name}:{f.path}", f.age, f.size, f.size % BLOCK == CHECKSUM_BYTES) for f in files]


def _in_backups(parent: Path, cluster: str) -> Iterator[FoundSnapshot]:
    for backup in list_backups(parent, cluster):
        if not backup.damage(SNAPSHOT, hashes=False):
            manifest = backup.manifest
            age, size = time.time() - manifest.taken_at.timestamp(), manifest.files[SNAPSHOT].size
            yield FoundSnapshot(str(backup.directory), age, size, revision=manifest.revision)


def _each_readable(parent: Path, read: Callable[[Path], FoundSnapshot | None]) -> Iterator[FoundSnapshot]:
    for path in sorted(parent.iterdir()):
        with suppress(OSError):  # it may belong to another operator
            if found := read(path):
                yield found


def _as_file(path: Path) -> FoundSnapshot | None:
    if not path.is_file() or path.name.endswith(".part"):
        return None
    stat = path.stat()
    with path.open("rb") as file:
        is_database = file.read(MAGIC_OFFSET + len(MAGIC))[MAGIC_OFFSET:] == MAGIC
    if not is_database or stat.st_size % BLOCK not in (0, CHECKSUM_BYTES):
        return None
    return FoundSnapshot(str(path), time.time() - stat.st_mtime, stat.st_size, bool(stat.st_size % BLOCK))


def _in_run(run: Path) -> FoundSnapshot | None:
    """Return a run's `backup/` if it has a snapshot or a member's data. The size is that of the compressed archive."""
    backup = run / "backup"
    snapshots = list(backup.glob("*-snapshot-*.tar.gz"))
    archives = [path.stat() for path in snapshots or backup.glob("*-data.tar.gz")]
    if not archives:
        return None
    newest = max(archives, key=lambda stat: stat.st_mtime)
    return FoundSnapshot(str(backup), time.time() - newest.st_mtime, newest.st_size, bool(snapshots))
