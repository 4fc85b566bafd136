"""Inspect the data of a cluster's only member while the other hosts join it. Changes nothing.

Invariant: no join waits for the inspection, and the recovery does not finish before it. The markers record that it is
pending, and any damage that it has found, so that holds for a resumed run too.

A backup on the member's host is inspected, because etcd does not write to that. A comparison with the backup cannot
show this damage, since both have it. If the run fetches that backup, the inspection reads its archives.
"""

import os
import posixpath
import tempfile
from concurrent.futures import Future
from contextlib import suppress
from dataclasses import dataclass, replace
from functools import partial

from requorum.common import invocation
from requorum.common.consent import LossKind, flags_for
from requorum.common.problems import Problem
from requorum.common.text import size
from requorum.common.wording import as_sentence, command, lines
from requorum.etcd.storage.errors import DataError
from requorum.hosts.recovery.background import Background
from requorum.hosts.recovery.backups.fetch import await_archive, find_fetch
from requorum.hosts.recovery.fixtures.cluster import Cluster
from requorum.hosts.recovery.run import Run
from requorum.hosts.recovery.survivor_comparison import find_in_last_copy
from requorum.hosts.storage import wal_cache
from requorum.hosts.survey.damage import Packed, find_damage, find_damage_in_archives
from requorum.offline.local_disk import measure_locally
from requorum.remote import LocalDiskFullError, Remote, RemoteError, temp_directory
from requorum.remote.temp_dir import CONTROL_NODE_LABEL
from requorum.run.change import ChangeFailedError
from requorum.run.damage import describe_damaged_source
from requorum.run.verdict import Verdict
lazy from requorum.remote.ssh_commands import archive_commands

RESERVE = 32 << 20
"""The bytes that an inspection leaves free for the journal and the report."""
_COPIES_BESIDE_JOINS = 3
"""The data, its compressed form, and the other backups that are fetched meanwhile."""


@dataclass(frozen=True)
class _Backup:
    """A backed-up database on a host, and a WAL that has its writes."""

    host: str
    database: str
    wal_dir: str
    size: int
    """An estimate of the bytes in both."""


class SurvivorInspection:
    """The inspection of the data that `Marker.uninspected` names. Get it with `inspection_of`."""

    def __init__(self, run: Run) -> None:
        self._run = run
        self._cluster = Cluster(run)
        self._started: dict[str, Future[str]] = {}
        self._has_finished = False
        self._damage = run.marker.damage
        self.tasks: list[str] = []
        """What `finish` could not inspect, and how the operator can."""

    def start(self) -> None:
        """Begin in the background, if that cannot disturb the joins. Otherwise `finish` does the work."""
        run = self._run
        if run.mode != "recovery" or self._damage:
            return
        if run.controller != os.getpid():
            return  # The step that needs the result may run in another worker.
        for host in run.marker.uninspected:
            with suppress(RemoteError, OSError):
                backup = self._locate_backup(host)
                room = measure_locally(tempfile.gettempdir())
                # A full disk would fail the steps that read data or write the journal.
                if backup and room.has_space_for(_COPIES_BESIDE_JOINS * backup.size + RESERVE):
                    self._started[host] = run.resource(Background, Background).start(
                        host, partial(self._find_damage, backup)
                    )

    def finish(self) -> None:
        """Wait for the result. Data that cannot be inspected adds to `tasks`, and is no error."""
        if self._has_finished or self._run.mode != "recovery":  # Only a recovery has made the backup.
            return
        for host in self._run.marker.uninspected:
            self._damage = self._damage or self._inspect(host)
        self._has_finished = True

    @property
    def damage(self) -> str:
        """What this run or an earlier one has found so far; empty if nothing. This never waits."""
        for future in self._started.values():
            if future.done() and not future.exception():
                self._damage = self._damage or future.result()
        return self._damage

    @property
    def problems(self) -> list[Problem]:
        """The `damage`, unless the operator has accepted it."""
        if not self.damage or self._is_accepted:
            return []
        last_resort = (
            f"Only if the true data cannot be had, rerun with `{_accept_flag()}` to keep the database as it is."
        )
        survivor = self._cluster.survivor.name
        return [describe_damaged_source(survivor, self.damage, last_resort, may_be_copied=True)]

    @property
    def acceptance_note(self) -> str:
        """The `damage`, if the operator has accepted it."""
        if not self.damage or not self._is_accepted:
            return ""
        return f"`{_accept_flag()}` accepts this damage on {self._cluster.survivor.name}: {self.damage}"

    @property
    def _is_accepted(self) -> bool:
        return self._run.inventory.consent.allows(LossKind.DIFFERENCE, naming=["v3"])

    def _inspect(self, host: str) -> str:
        """Return the damage in a host's backup; empty if there is none, or if it cannot be inspected."""
        if host in self._started:
            with suppress(RemoteError, DataError):  # The disk and the link are free now, so it is tried again.
                return self._started[host].result()
        backup = None
        try:
            backup = self._locate_backup(host)
            if backup:
                wal_cache.forget_all()  # The survey's copies would take the room for the same segments.
                self._require_room(backup)
                return self._find_damage(backup, self._run.remotes[host])
            reason = "Its backup is gone." if host in self._run.reached else "The host is unreachable."
        except LocalDiskFullError as error:
            reason = f"TMPDIR on the control node has no room for it: {as_sentence(error.found)}"
        except RemoteError as error:
            reason = f"It could not be fetched: {as_sentence(error.found)}"
        except DataError as error:
            reason = f"It could not be fetched: {as_sentence(str(error))}"
        summary = f"The data of {host}, from which the cluster continues, was not inspected for damage. {reason}"
        self.tasks.append(lines(summary, self._advise_inspection(backup) if backup else ""))
        return ""

    def _find_damage(self, backup: _Backup, remote: Remote) -> str:
        """Return what `inspect` finds wrong with a backup's keys. Raises RemoteError and DataError."""
        database_fetch = find_fetch(self._run, backup.host, backup.database)
        wal_fetch = find_fetch(self._run, backup.host, backup.wal_dir)
        if database_fetch is None or wal_fetch is None:
            return find_damage(remote, backup.database, backup.wal_dir, backup.size, is_copy=True)
        try:
            database_archive = await_archive(self._run, database_fetch, remote)
            wal_archive = await_archive(self._run, wal_fetch, remote)
        except ChangeFailedError as error:
            raise DataError(str(error)) from error
        return find_damage_in_archives(
            Packed(database_archive, posixpath.relpath(backup.database, database_fetch.place)),
            Packed(wal_archive, posixpath.relpath(backup.wal_dir, wal_fetch.place)),
        )

    def _require_room(self, backup: _Backup) -> None:
        """Raise LocalDiskFullError if the inspection could fill the disk of the journal. On any other, it is just tried."""
        with temp_directory() as directory:
            if directory.stat().st_dev != self._run.folder.stat().st_dev:
                return
            room = measure_locally(directory)
        needed = backup.size + RESERVE
        if not room.has_space_for(needed):
            shortage = f"It needs {size(needed)} in {directory.parent}."
            raise LocalDiskFullError(CONTROL_NODE_LABEL, expected="room for the data", found=shortage, advice="")

    def _advise_inspection(self, backup: _Backup) -> str:
        archive = f"etcd-data-{self._run.recovery}.tar.gz"
        operands = []
        if (name := posixpath.basename(backup.database)) != "db":
            operands.append(f"--transform=s/^{name}$/db/")  # Only by that name does it belong to the WAL.
        for path in (backup.database, backup.wal_dir):
            operands += ["-C", *posixpath.split(posixpath.normpath(path))]
        return lines(
            f"To inspect it, run this in a directory with {size(2 * backup.size)} free:",
            *map(command, archive_commands(self._run.inventory.host(backup.host), operands, archive)),
            command(f"TMPDIR=. {invocation.subcommand(f'inspect {archive}')}"),
            "If that finds the database damaged, rebuild the cluster with `--rescue`.",
        )

    def _locate_backup(self, host: str) -> _Backup | None:
        """Return a host's backup of this recovery; None if there is none. Raises RemoteError."""
        cluster = self._cluster
        paths = cluster.backup
        facts = self._run.reached.get(host)
        if facts is None:
            return None
        backup = partial(_Backup, host, size=facts.machine.data_used)
        is_survivor = host == cluster.survivor.name
        if is_survivor and cluster.diagnosis.verdict is Verdict.LOST:
            return backup(str(paths.database(facts)), str(paths.wal(facts)))
        database = find_in_last_copy(cluster, "data", "member/snap/db", host)
        if database:  # It was made before a start, or by an earlier run before the forced start.
            copy = posixpath.relpath(database, paths.directory).partition("/")[0]
            position = copy.removeprefix("etcd-data-").removesuffix(paths.recovery)
            return backup(database, str(replace(paths, position=position).wal(facts)))
        if is_survivor and facts.api.is_healthy:
            return backup(str(paths.snapshot("before", facts) / "snapshot.db"), facts.conf.wal_dir)
        return None


def inspection_of(cluster: Cluster) -> SurvivorInspection:
    """Return the inspection that the steps of this process share."""
    return cluster.run.resource(SurvivorInspection, SurvivorInspection)


def _accept_flag() -> str:
    return str(flags_for(LossKind.DIFFERENCE, "v3"))
