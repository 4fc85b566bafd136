"""Verify a backup of `requorum backup`: its new files, and later the stored ones against its manifest."""

import errno
import os
import tarfile
import time
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass, field
from functools import cached_property
from pathlib import Path, PurePosixPath

from requorum.audit.integrity.verify import Status
from requorum.common.files import sha256_of
from requorum.common.parsing.backup_names import GITIGNORE, MANIFEST, SNAPSHOT
from requorum.common.parsing.location import Location
from requorum.common.problems import Problem
from requorum.common.text import size
from requorum.etcd.snapshot import Snapshot
from requorum.etcd.storage import v2_keys
from requorum.etcd.storage.errors import DataError
from requorum.etcd.storage.membership import quorum_of, voters_of
from requorum.hosts.diagnosis.preflight.requirements import check_sandbox
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.procedures.backup.hosts import open_remotes, survey_hosts, workspace
from requorum.hosts.procedures.backup.rules import healthy_voters, is_leader
from requorum.hosts.procedures.restore.preflight import check_not_newer, check_restore_tool
from requorum.hosts.procedures.restore.trial import SANDBOX_EXTRA, Upload, sandbox_programs, start_in_sandbox
from requorum.hosts.procedures.v2.changes import AFTER, BACKUP, BEFORE, LIVE_COPY, UNUSABLE
from requorum.inventory import Inventory
from requorum.offline.backups.catalog import open_folder
from requorum.offline.backups.format import Backup, BackupError, DamagedManifestError, SavedFile, read_backup
from requorum.offline.backups.plain_copy import copy_from_backup
from requorum.offline.backups.snapshot_file import SnapshotError, read_saved_snapshot
from requorum.offline.backups.stores.base import StoreError
from requorum.offline.salvage.inspection.verification import Row, describe_data, describe_problems, status_of
from requorum.remote import LocalDiskFullError, Remote, RemoteError, harmless, temp_directory
from requorum.remote.probes import space

_OTHER_HASH = "does not have the SHA-256 that the manifest lists."
_NOT_RESTORED = "The files match the manifest, but the restore test did not pass. The cluster was not changed."
_HEADLINES = {
    Status.INTACT: "Every file of the backup {directory} is as its manifest records it.",
    Status.DAMAGED: "The backup {directory} is damaged. Use another copy of it, or take a new backup.",
    Status.UNUSABLE: "{directory} could not be checked completely.",
}
RESERVE = 512 << 20
"""The bytes of memory, and of space, that must remain for the member."""
KUBELET_SHARE = 0.15
"""By default, the kubelet evicts pods when less than this share of its disk is free."""


@dataclass
class Measurement:
    """The seconds of each phase of a restore test, and the host on which it has passed."""

    seconds: dict[str, float] = field(default_factory=dict)
    host: str = ""

    @contextmanager
    def timing(self, phase: str) -> Iterator[None]:
        """Add the time of the block to a phase, unless the block raises."""
        began = time.monotonic()
        yield
        self.seconds[phase] = self.seconds.get(phase, 0) + time.monotonic() - began


def verify_v2(archive: Path) -> tuple[int, list[str]]:
    """Compare the saved v2 keys with those that the member served. Return their number and notes. Raises DataError."""
    texts: dict[str, str] = {}
    with tarfile.open(archive, "r:gz") as tar:
        for entry in tar:
            name = str(PurePosixPath(entry.name))
            if name in (LIVE_COPY, BEFORE, AFTER, BACKUP, UNUSABLE) and (stream := tar.extractfile(entry)):
                texts[name] = stream.read().decode(errors="replace")
    unusable = texts.pop(UNUSABLE, "").strip()
    try:
        lists = {name: v2_keys.parse(text) for name, text in texts.items()}
    except ValueError as error:
        raise DataError(str(error)) from None
    saved = lists.get(LIVE_COPY) or lists.get(AFTER)
    if saved is None:
        raise DataError("the archive has no list of keys")
    if {LIVE_COPY, BEFORE, AFTER} <= lists.keys() and (
        differences := v2_keys.diff_with_running(saved, lists[BEFORE], lists[AFTER])
    ):
        listed = "; ".join(v2_keys.first_differences(differences))
        raise DataError(f"the member's disk differs from what it serves: {listed}")
    if BACKUP in lists and not v2_keys.diff_values(lists[BACKUP].values, saved.values):
        return len(saved.nodes), []
    reason = unusable.partition("\n")[0] or "`etcdctl backup` gave no correct copy"
    return len(saved.nodes), [f"The v2 data is saved only as a list of keys and values: {reason}"]


def verify_backup(
    location: Location, identities: Sequence[Path] = (), inventory: Inventory | None = None
) -> tuple[Status, list[Row]]:
    """Return the result, and the rows that describe it. With an inventory, a restore is tested on one of its hosts."""
    rows: list[Row] = []
    try:
        backup = read_backup(open_folder(location))
        rows += _contents(backup)
        with ExitStack() as cleanup:
            rows += Verifier(backup, identities, cleanup).rows(inventory)
        if backup.manifest.doubt:
            rows.append(("error", backup.manifest.describe_doubt()))
            rows.append(("next", "Run `requorum check`, correct what it reports, and take a new backup."))
    except BackupError as error:
        rows.append(("mismatch" if isinstance(error, DamagedManifestError) else "error", str(error)))
        rows += [("next", error.__cause__.advice)] if isinstance(error.__cause__, StoreError) else []
    except OSError as error:
        rows += _unreadable(location, error)
    except LocalDiskFullError as error:
        rows += [("error", f"A temporary file cannot be written: {error.found}."), ("next", error.advice)]
    status = status_of(rows)
    return status, [*dict.fromkeys(rows), (status.name, _HEADLINES[status].format(directory=location))]


def _unreadable(location: Location, error: OSError) -> list[Row]:
    advice = error.advice if isinstance(error, StoreError) else "Run the command as the user who took the backup."
    return [("error", f"{location} cannot be read: {error.strerror}."), ("next", advice)]


@dataclass
class Verifier:
    """Checks the files of a backup. Its plain snapshot exists until `cleanup` is closed."""

    backup: Backup
    identities: Sequence[Path]
    cleanup: ExitStack
    measurement: Measurement = field(default_factory=Measurement)
    snapshot: Snapshot | None = None
    obstacle: Problem | None = None
    """Why a file could not be downloaded or decrypted."""

    def rows(self, inventory: Inventory | None) -> list[Row]:
        manifest = self.backup.manifest
        if manifest.is_encrypted and not self.identities and not inventory:
            return [row for name in manifest.files for row in self._stored_faults(name)] or [
                ("proves", "The encrypted files are undamaged."),
                ("but not", "That your key decrypts them, or who wrote them. To test the key, add --identity FILE."),
            ]
        if faults := self.find_faults():
            return faults
        rows = [
            ("proves", "The files are undamaged, and every record of the snapshot is readable."),
            ("but not", "Who wrote the files. A backup is not signed."),
        ]
        if inventory and self.snapshot:
            problems, result = try_restore(inventory, self.snapshot)
            return [("restored", result), *rows] if result else [*describe_problems(problems), ("error", _NOT_RESTORED)]
        return rows

    def find_faults(self) -> list[Row]:
        """Check the plain content of every file. Raises OSError and LocalDiskFullError."""
        manifest = self.backup.manifest
        faults: list[Row] = []
        for name in manifest.contents:
            try:
                faults += self._plain_faults(name)
            except SnapshotError as error:  # A damaged header looks like a wrong key, so the hash decides.
                self.obstacle = error.problem
                return faults + (self._stored_faults(manifest.stored_name(name)) or describe_problems([error.problem]))
        return faults

    def _stored_faults(self, name: str) -> list[Row]:
        backup, path = self.backup, self.backup.location / name
        try:
            if isinstance(path, Path) and not os.path.isfile(path):  # Opening a pipe would block.
                return [("mismatch", f"{path} is missing.")]
            if backup.folder.size(name) != backup.manifest.files[name].size:
                return [("mismatch", text) for text in backup.damage(name, hashes=False)]
            with backup.folder.open(name) as stream:
                is_intact = sha256_of(stream) == backup.manifest.files[name].sha256
        except OSError as error:
            return [("mismatch", f"{path} is missing.")] if error.errno == errno.ENOENT else _unreadable(path, error)
        return [] if is_intact else [("mismatch", f"{path} {_OTHER_HASH}")]

    @cached_property
    def _temporary(self) -> Path:
        return self.cleanup.enter_context(temp_directory())

    def _plain_faults(self, name: str) -> list[Row]:
        """Check a file's content, with at most one download. Raises SnapshotError."""
        backup, manifest = self.backup, self.backup.manifest
        stored = manifest.stored_name(name)
        timing = self.measurement.timing
        if backup.is_local:
            with timing("verification"):
                if faults := self._stored_faults(stored):
                    return faults
        if backup.is_local and not manifest.is_encrypted:
            path = backup.directory / name
        else:
            path = self._temporary / (SNAPSHOT if name == SNAPSHOT else "other")
            # A download is decrypted as it arrives, so the two have one time.
            download = "download and decryption" if manifest.is_encrypted else "download"
            with timing("decryption" if backup.is_local else download):
                copy_from_backup(backup, name, path, self.identities)
            with timing("verification"):
                if SavedFile.of(path) != manifest.contents[name]:
                    return [("mismatch", f"The content of {backup.location / stored} {_OTHER_HASH}")]
        with timing("verification"):
            return self._snapshot_faults(path) if name == SNAPSHOT else []

    def _snapshot_faults(self, path: Path) -> list[Row]:
        try:
            self.snapshot = read_saved_snapshot(path)
        except DataError as error:
            return [("mismatch", f"The snapshot cannot be restored: {error}")]
        revision, keys = self.snapshot.revision, self.snapshot.key_count
        if (revision, keys) == (self.backup.manifest.revision, self.backup.manifest.keys):
            return []
        return [("mismatch", f"The snapshot has revision {revision} and {keys} keys, which differs from the manifest.")]


def _contents(backup: Backup) -> Iterator[Row]:
    manifest = backup.manifest
    yield "backup", f"{manifest.cluster}, taken from {manifest.host} at {manifest.taken_at:%Y-%m-%dT%H:%M:%SZ}"
    yield "snapshot", describe_data(manifest.revision, manifest.keys, manifest.etcd_version)
    for host in manifest.missing:
        yield "note", f"The configuration of {host} was not saved in this backup."
    if manifest.v2_error:
        yield "note", f"The v2 data was not saved in this backup: {manifest.v2_error}"
    for name in sorted(set(backup.folder.names()) - {GITIGNORE, MANIFEST, *manifest.files}):
        yield "note", f"{name} is not part of the backup and was not checked."


def try_restore(
    inventory: Inventory, snapshot: Snapshot, measurement: Measurement | None = None
) -> tuple[list[Problem], str]:
    """Start a snapshot in a sandbox on one of the cluster's hosts. Return the problems, or else a description of the test.

    The host's member must not suffer. So the test takes no host lock, leaves a reserve of memory and space, and writes only
    to a directory that is removed when the connection ends. The leader's host is the last choice.
    """
    with ExitStack() as cleanup:
        pool = cleanup.enter_context(ThreadPoolExecutor(max_workers=len(inventory.etcd.hosts)))
        remotes = open_remotes(inventory, cleanup)
        reached, errors = survey_hosts(inventory, remotes, pool)
        if busy := [facts.name for facts in reached if facts.lock and facts.lock.alive]:
            remedy = "Repeat the test when it has finished."
            return [Problem("backup-during-recovery", busy[0], "A recovery is running.", remedy)], ""
        if problems := check_can_spare_member(reached):
            return problems, ""
        problems = [_unusable(error) for error in errors]
        for facts in sorted(reached, key=is_leader):
            remote, directory = remotes[facts.name], inventory.backup.directory
            try:
                share = KUBELET_SHARE if facts.advisor.is_run_by_kubelet else 0
                obstacles = check_sandbox(facts, "tests the snapshot") or check_room(remote, snapshot, directory, share)
                if obstacles:
                    problems += obstacles
                    continue
                with workspace(remote, directory) as own:
                    return [], _try_on(Upload(remote, snapshot, own), facts, measurement or Measurement())
            except SnapshotError as error:
                problems.append(error.problem)
            except RemoteError as error:
                problems.append(_unusable(error))
        return problems, ""


def check_can_spare_member(reached: Sequence[HostFacts]) -> list[Problem]:
    """Return a problem if members are down, so that the load of the test could cost the cluster its quorum."""
    healthy = healthy_voters(reached)
    voters = len(voters_of(healthy[0].members)) if healthy else 0
    if len(healthy) >= min(voters, quorum_of(voters) + 1):
        return []
    summary = f"Only {len(healthy)} of {voters} members are known to be healthy, and the test would load one of them."
    return [
        Problem(
            "backup-no-quorum",
            "",
            summary,
            "Run `requorum recover` first. To check only the files, give their path without -i.",
        )
    ]


def _unusable(error: RemoteError) -> Problem:
    return Problem("snapshot-upload-failed", error.host, f"The test cannot run there: {error.found}", error.advice)


def check_room(remote: Remote, snapshot: Snapshot, directory: PurePosixPath, share: float = 0) -> list[Problem]:
    """Return a problem for memory and for space, if the host lacks it. `share` of the disk must remain.

    Raises SnapshotError and RemoteError."""
    disk = Upload(remote, snapshot, directory).inspect()
    memory = disk.memory
    if memory < 0:  # An old kernel reports only the unused memory.
        kib = remote.run(harmless("awk '$1 == \"MemFree:\" {print $2}' /proc/meminfo")).stdout.strip()
        memory = int(kib) << 10 if kib.isdecimal() else 0
    problems = []
    if memory < (needed := snapshot.size + RESERVE):
        summary = f"It has {size(memory)} of memory available, and the restore test needs {size(needed)}."
        remedy = "Free memory there, or name the inventory of a test cluster with the same version of etcd."
        problems.append(Problem("snapshot-no-space", remote.name, summary, remedy))
    needed = 2 * snapshot.size + SANDBOX_EXTRA + RESERVE + int(share * disk.total)
    place = space.Place(remote.name, str(directory), disk.room)
    return problems + space.check_room("snapshot-no-space", place, needed, "the restore test")


def _try_on(upload: Upload, surveyed: HostFacts, measurement: Measurement) -> str:
    """Describe a test that passed. Raises SnapshotError and RemoteError."""
    snapshot = upload.snapshot
    with sandbox_programs(upload.remote, surveyed, is_locked=False) as (facts, adapt):
        if unfit := check_not_newer(snapshot, [facts]) or check_restore_tool(facts, bumps=False):
            raise SnapshotError(unfit[0])
        began = time.monotonic()
        upload.send()
        sent = time.monotonic()
        measurement.seconds["transfer"] = sent - began
        if problems := start_in_sandbox(upload, facts, adapt, is_locked=False, seconds=measurement.seconds):
            raise SnapshotError(problems[0])
        measurement.host = facts.name
        return (
            f"etcd {facts.machine.etcd_version} on {facts.name} started the snapshot in a sandbox, and served the "
            f"manifest's {snapshot.key_count} keys at revision {snapshot.revision}. "
            f"The upload took {sent - began:.1f} s, and the restore and start {time.monotonic() - sent:.1f} s."
        )
