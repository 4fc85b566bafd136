"""Provide the kept and the discarded data of hosts. Nothing on a host is changed."""

import os
from pathlib import Path

from requorum.audit.journal.records import BackupVerified
from requorum.common.shell import sh
from requorum.etcd.storage.errors import DataError
from requorum.hosts.diagnosis.assessment.histories import has_history
from requorum.hosts.diagnosis.assessment.versions import DIFFERS, NOT_COMPARED
from requorum.hosts.operations.etcd import aside_directory
from requorum.hosts.recovery.discarded.rules import find_discarding_hosts
from requorum.hosts.recovery.run import Run
from requorum.remote import harmless
from requorum.remote.watch import STALL_SECONDS, watch_read
from requorum.run.discarded import find_forced_log, list_discarded, require_room
from requorum.run.verdict import Verdict

_DATA = "data.tar.gz"
_WAL = "wal.tar.gz"


def list_discarded_keys(run: Run) -> None:
    """List the keys that only the hosts' discarded data has. Call it after the fetches. Raises only JournalError."""
    diagnosis = run.current_diagnosis
    hosts = find_discarding_hosts(diagnosis, run.inventory)
    # The voters that a forced start has removed show what it has lost, if their data is here.
    if diagnosis.stale_members and run.inventory.backup.fetch and find_forced_log(run):
        hosts.update(name for name in diagnosis.stale_members if name in run.reached and has_history(run.reached[name]))
    altered = [member.host for member in diagnosis.replaced if member.reason in (DIFFERS, NOT_COMPARED)]
    list_discarded(run, sorted(hosts & run.reached.keys()), HostData(run), altered)


class HostData:
    """Implements `DiscardedData` with a run's fetched backups."""

    def __init__(self, run: Run) -> None:
        self._run = run

    def kept(self) -> Path:
        diagnosis = self._run.current_diagnosis
        if diagnosis.restore and diagnosis.snapshot:
            return Path(diagnosis.snapshot.local_path)
        forced = self._run.backup_folder / f"{diagnosis.survivor}-{_DATA}"
        if diagnosis.verdict is Verdict.LOST and forced.exists():  # Unlike the snapshot, it has no later writes.
            return self._with_wal(forced)
        return self._run.backup_folder / f"{diagnosis.survivor}-snapshot-after.tar.gz"

    def copies(self, member: str) -> list[Path]:
        run = self._run
        if not run.inventory.backup.fetch:
            raise DataError("With `backup.fetch: false`, the old data stays on its host")
        if run.current_diagnosis.restore:
            return self._fetch_moved_aside(member)
        archives = set()
        for entry in run.journal.entries():
            record = entry.record
            if isinstance(record, BackupVerified) and record.host == member and record.copy.endswith(_DATA):
                archives.add(run.copies.path_of(record.copy))
        return [self._with_wal(archive) for archive in sorted(archives)]

    def _with_wal(self, archive: Path) -> Path:
        """Return one path for a member's data. If its WAL has an archive of its own, a directory links to both."""
        wal = archive.with_name(archive.name.removesuffix(_DATA) + _WAL)
        if not wal.exists():
            return archive
        directory = archive.with_name(archive.name.removesuffix(".tar.gz"))
        if not directory.exists():
            directory.mkdir()
            for part in (archive, wal):
                (directory / part.name).symlink_to(os.path.relpath(part, directory))
        return directory

    def _fetch_moved_aside(self, host: str) -> list[Path]:
        """Fetch the files that a restore has moved aside. It has not copied them, which would prolong the outage."""
        run = self._run
        remote = run.remotes[host]
        conf = run.reached[host].conf
        aside = f"{conf.data_dir}/{aside_directory(run.recovery)}"
        # The first pass of the move has the original files.
        wal = "log/1" if conf.own_wal_dir else f"1{conf.wal_dir.removeprefix(conf.data_dir)}"
        script = sh(t"""[ -d {aside} ] || exit 0
cd {aside} || exit
for part in 1/member/snap {wal}; do [ ! -d "$part" ] || du -sL -B1 "$part" || exit; done""")
        result = remote.run(harmless(script), seconds=60)
        if result.exit != 0:
            raise DataError(f"{aside} cannot be read: {result.stderr.strip()}")
        sizes = {}
        for line in result.stdout.splitlines():
            used, _, part = line.partition("\t")
            sizes[part] = int(used)
        if not sizes:
            return []

        total = sum(sizes.values())
        require_room(run.backup_folder, total)
        # Under the name of a data backup, a later search for snapshots would recommend it.
        archive = run.backup_folder / f"{host}-discarded.tar.gz"
        send = sh(t"set -o pipefail\nnice tar -C {aside} -hS -cf - {sizes:words} | nice gzip -1")
        digest = remote.fetch(watch_read("Fetch the old data", total, send), archive, seconds=STALL_SECONDS, size=total)
        name = run.copies.name_of(archive)
        run.journal.add(BackupVerified(run.step, host, aside, name, digest, "the files that were moved aside"))
        return [archive]
