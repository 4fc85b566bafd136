"""Turn the value of `--restore` into a verified snapshot on the control node. No host is changed."""

import difflib
import re
from collections.abc import Mapping, Sequence
from contextlib import ExitStack, suppress
from dataclasses import replace
from functools import cached_property
from pathlib import Path, PurePosixPath

from requorum.common import invocation
from requorum.common.fetched import RUNS, find_directories, locate
from requorum.common.files import is_present
from requorum.common.host_names import expand_host, find_hosts
from requorum.common.parsing.backup_names import ENCRYPTED, MANIFEST, SNAPSHOT
from requorum.common.parsing.location import S3Url, is_url, parse_location
from requorum.common.parsing.utf8 import printable
from requorum.common.problems import Problem
from requorum.common.request import identity_arguments
from requorum.common.shell import sh
from requorum.common.text import name_some
from requorum.common.threads import start_daemon
from requorum.common.wording import command, lines
from requorum.etcd.snapshot import UPLOAD_PREFIX, Snapshot
from requorum.offline.backups.catalog import open_backups, open_folder
from requorum.offline.backups.format import Backup, BackupError, LocalFolder, read_backup
from requorum.offline.backups.plain_copy import AGE_MAGIC, copy_from_backup, copy_plain, load_backup, reading
from requorum.offline.backups.snapshot_file import (
    ANOTHER_COPY,
    SOURCES,
    SnapshotError,
    as_clause,
    damaged,
    read_file,
    unreadable,
)
from requorum.offline.backups.unpack import is_archive, read_any, read_archive, read_newest
from requorum.offline.salvage.advice import find_unused_output
from requorum.remote import LocalDiskFullError, Remote, RemoteError, harmless, temp_directory
from requorum.remote.client import BULK_BYTES
from requorum.remote.watch import STALL_SECONDS, watch_read
from requorum.run.snapshots.found import FoundSnapshot, find_rival, list_snapshots, offer_both
from requorum.run.snapshots.search import (
    describe_backup,
    find_skipped,
    list_archives,
    search_control_node,
    search_host,
    search_runs,
)
lazy from requorum.offline.salvage.inputs import open_inputs
lazy from requorum.offline.salvage.inspection.member import find_database_damage, map_wal

_IN_DIRECTORY = ("snapshot.db", "member/snap/db")
"""Where the data is in a directory that a recovery or an operator has saved."""
_SNAPSHOT_NAMES = (SNAPSHOT, SNAPSHOT + ENCRYPTED)
_MAX_LISTED = 10
_WAL_SECONDS = 3600

Outcome = tuple[Snapshot | None, tuple[Problem, ...]]


class SnapshotSource:
    """Reads one snapshot in the background, and keeps any temporary copy of it until `close`."""

    def __init__(
        self,
        text: str,
        cluster: str,
        remotes: Mapping[str, Remote],
        *,
        is_upload: bool = False,
        identities: Sequence[Path] = (),
    ) -> None:
        """`text` is the value of `--restore`, `cluster` the inventory's name, and `remotes` are its hosts.

        With `is_upload`, `text` names the copy that an unfinished restore has put on a host.
        `identities` are the files with private keys. They are read only if the snapshot is encrypted.
        """
        self.backup: Backup | None = None
        """The backup that the snapshot is from, if any. It is set once there is a result."""
        self._is_upload = is_upload
        self._identities = identities
        self._text = text
        self._cluster = cluster
        self._remotes = remotes
        self._cleanup = ExitStack()
        self._outcome = start_daemon(self._run, name="requorum-snapshot")

    def result(self) -> Outcome:
        """Wait, then return the snapshot, or None and the reason. Raises LocalDiskFullError."""
        return self._outcome.result()

    def close(self) -> None:
        self._cleanup.close()

    def _run(self) -> Outcome:
        try:
            return self._read(), ()
        except SnapshotError as error:
            self.close()
            return None, (error.problem,)

    @cached_property
    def _temporary(self) -> Path:
        return self._cleanup.enter_context(temp_directory())

    def _read(self) -> Snapshot:
        host, colon, path = self._text.partition(":")
        host = expand_host(host, self._remotes)
        with ExitStack() as on_error:
            on_error.push(self._cleanup)  # the temporary directory explains an OSError as a full disk
            if is_url(self._text) and isinstance(url := parse_location(self._text), S3Url):
                snapshot = self._from_bucket(url)
            elif colon and host in self._remotes:
                snapshot = self._from_host(host, path)
            else:
                snapshot = self._from_control_node()
                self._compare_with_wal(snapshot, Path(snapshot.label))
            on_error.pop_all()
        return snapshot

    def _compare_with_wal(self, snapshot: Snapshot, files: Path, host: str = "") -> None:
        """Raise SnapshotError if a member's database contradicts the WAL that is in `files`, or beside them."""
        if snapshot.has_checksum:
            return
        damage = ""
        # Files that `inspect` cannot open, such as those of a running etcd, say nothing against the database.
        with suppress(SnapshotError), reading(snapshot.label), ExitStack() as opened:
            sources = opened.enter_context(open_inputs([files], self._identities))
            if len(sources) == 1 and sources[0].wal_dir:  # Otherwise no WAL is known to belong to this database.
                damage = find_database_damage(Path(snapshot.local_path), map_wal(sources[0], opened))
        if not damage:
            return
        output = str(find_unused_output())
        given = "member" if host else self._text
        salvage = ["salvage", given, "-o", output, *identity_arguments(self._identities)]
        remedy = lines(
            f"Copy its `member` directory from {host} to the control node." if host else "",
            "To make a snapshot with the values in its WAL, and to restore that, run:",
            command(invocation.subcommand(invocation.join(salvage))),
            command(invocation.command("recovery", restore=output)),
        )
        raise damaged(snapshot.label, as_clause(damage), remedy)

    def _from_control_node(self) -> Snapshot:
        given = Path(self._text)
        try:
            path = locate(given)
            if not is_present(path):
                raise self._not_found()
            if path.name == MANIFEST or (path.name in _SNAPSHOT_NAMES and _is_backup(path.parent)):
                path = path.parent
            is_backup, archives = is_present(path / MANIFEST), []
            if path.is_dir() and not is_backup:
                archives = list_archives(find_directories(given) or [path])
                path = archives[0] if archives else self._snapshot_in(path)
            elif not (is_backup or path.is_file()):
                summary = f"{path} is not a regular file. A snapshot is read more than once, so it cannot be a pipe."
                raise SnapshotError(Problem("snapshot-not-a-database", "", summary, SOURCES))
            for file in () if is_backup else archives or [path]:
                file.open("rb").close()
        except OSError as error:
            raise unreadable(str(error.filename or given), error) from None
        if is_backup:
            return self._from_backup(load_backup(LocalFolder(path)))
        if archives:
            return read_newest(archives, self._read_archive)
        if is_archive(path):
            return self._read_archive(path)
        return self._read_file(path, str(path))

    def _read_archive(self, path: Path) -> Snapshot:
        """Read one of a run's archives, which may be encrypted."""
        if not path.name.endswith(ENCRYPTED):
            return read_archive(path, self._temporary)
        plain = self._plain.with_name(path.name.removesuffix(ENCRYPTED))
        copy_plain(LocalFolder(path.parent), path.name, plain, self._identities)
        snapshot = read_archive(plain, self._temporary, str(path))
        if not plain.samefile(snapshot.local_path):
            plain.unlink()
        return snapshot

    def _read_file(self, path: Path, label: str) -> Snapshot:
        """Read a file that may be encrypted or packed."""
        with reading(label), path.open("rb") as file:
            is_encrypted = file.read(len(AGE_MAGIC)) == AGE_MAGIC
            modified = path.stat().st_mtime
        if is_encrypted:
            copy_plain(LocalFolder(path.parent), path.name, self._plain, self._identities, label=label)
            path = self._plain
        return replace(read_any(path, label, lambda: self._temporary), modified_at=modified)

    @cached_property
    def _plain(self) -> Path:
        (directory := self._temporary / "plain").mkdir()
        return directory / SNAPSHOT

    def _from_bucket(self, url: S3Url) -> Snapshot:
        is_part = url.name in (MANIFEST, *_SNAPSHOT_NAMES)
        with reading(url):
            folder = open_folder(url.parent if is_part else url)
            names = folder.names()
        if MANIFEST in names:
            return self._from_backup(load_backup(folder))
        with reading(url):
            if not is_part and (names or not url.key):
                raise self._no_backup_at(url, names)
            folder = open_folder(url.parent)
        copy_plain(folder, url.name, self._plain, self._identities)
        return replace(read_any(self._plain, str(url), lambda: self._temporary), modified_at=None)

    def _no_backup_at(self, url: S3Url, names: Sequence[str]) -> SnapshotError:
        newest = open_backups(url, self._cluster).backups(_MAX_LISTED, unread={})
        if backups := [backup for backup in newest if backup.has_whole_snapshot()]:
            return _no_single_snapshot(str(url), "", list(map(describe_backup, backups)))
        summary = f"{url} has no {MANIFEST}, and contains no complete backup of the cluster {self._cluster}."
        listed = "".join(f"\n  {url / printable(name)}" for name in names[-_MAX_LISTED:])
        remedy = "Name a backup or a snapshot file." + (f" The last names there are:{listed}" if names else "")
        return SnapshotError(Problem("snapshot-not-found", "", summary, remedy))

    def _not_found(self) -> SnapshotError:
        summary = f"{self._text} does not exist on the control node."
        remedy = SOURCES
        if match := re.fullmatch(r"(?:[^/:@]+@)?([^/:]+):(.+)", self._text):
            near = find_hosts(match[1], self._remotes) or difflib.get_close_matches(match[1], self._remotes, n=1)
            summary += f" {self._text.partition(':')[0]} is not the name of one host in the inventory either."
            remedy = f"In HOST:PATH, use one of these names: {', '.join(self._remotes)}."
            remedy += sh(t"\n--restore {f'{near[0]}:{match[2]}'}") if near else ""
        return SnapshotError(Problem("snapshot-not-found", "", summary, remedy))

    def _snapshot_in(self, directory: Path) -> Path:
        """Return the data in a directory that is not a backup. Raises SnapshotError, which lists what could be meant."""
        for name in _IN_DIRECTORY:
            if (file := locate(directory / name)).is_file():
                return file
        snapshots = [
            *search_control_node(directory, self._cluster),
            *search_runs(directory, directory / RUNS / self._cluster),
        ]
        # Requorum adds to its own directories of backups and runs, so one of those must be named even if it is alone.
        opened = [snapshot for snapshot in snapshots if not snapshot.fault]
        if len(opened) == 1 and Path(opened[0].source).is_file():
            _require_none_skipped(str(directory), opened[0].source, snapshots)
            return Path(opened[0].source)
        raise _no_single_snapshot(str(directory), "", snapshots)

    def _from_backup(self, backup: Backup) -> Snapshot:
        manifest = backup.manifest
        stored = backup.manifest.stored_name(SNAPSHOT)
        self.backup, label = backup, str(backup.location / stored)
        if manifest.is_encrypted or not backup.is_local:
            copy_from_backup(backup, SNAPSHOT, self._plain, self._identities)
            snapshot = replace(read_file(self._plain, label), modified_at=None)
        elif damage := backup.damage(SNAPSHOT, hashes=False):
            raise SnapshotError(Problem("snapshot-damaged", "", damage[0], ANOTHER_COPY))
        else:
            snapshot = read_file(backup.snapshot, label)
        if snapshot.sha256 != manifest.contents[SNAPSHOT].sha256:
            raise damaged(label, f"it does not have the SHA-256 that {MANIFEST} lists")
        others = [name for name in manifest.files if name != stored]
        damage = backup.damage(*others, hashes=backup.is_local) if others else []
        notes = [f"{text} A restore does not use that file." for text in damage]
        if manifest.doubt:
            notes.append(manifest.describe_doubt())
        if manifest.cluster != self._cluster:
            notes.append(
                f"This is a backup of the cluster {manifest.cluster}, and the inventory describes {self._cluster}."
            )
        taken_at = manifest.taken_at.timestamp()
        return replace(snapshot, taken_at=taken_at, v2_keys=manifest.v2_keys, notes=(*notes, *snapshot.notes))

    def _from_host(self, host: str, path: str) -> Snapshot:
        if not path.startswith("/"):
            summary = f"The path in {self._text} is not absolute."
            raise SnapshotError(Problem("snapshot-not-found", host, summary, "Give the full path after the colon."))
        remote = self._remotes[host]
        try:
            remote.connect_patiently()
            size, modified, path = _locate(remote, path)
            copy = self._temporary / "fetched" / "snapshot.db"
            copy.parent.mkdir()
            script = watch_read("Fetch the snapshot", size, sh(t"cat {path}"))
            remote.fetch(script, copy, seconds=STALL_SECONDS, size=size)
            wal = _fetch_wal_beside(remote, PurePosixPath(path), self._temporary)
        except LocalDiskFullError:
            raise
        except RemoteError as error:
            summary = f"{path} cannot be fetched. Expected {error.expected}; found: {error.found}"
            remedy = f"{error.advice}\nIf you have a copy of the file, give that to `--restore`."
            raise SnapshotError(Problem("snapshot-unreadable", host, summary, remedy)) from None
        snapshot = self._read_file(copy, f"{host}:{path}")
        snapshot = replace(snapshot, modified_at=modified, origin_host=host)
        self._compare_with_wal(snapshot, wal or copy, host)
        if not copy.samefile(snapshot.local_path):  # it was packed
            copy.unlink()
            return snapshot
        if self._is_upload:
            return snapshot
        original = PurePosixPath(path)
        if snapshot.path_in(original.parent) == original:
            kept = original.with_name(original.name.replace(UPLOAD_PREFIX, "snapshot-"))
            summary = (
                f"{path} is the temporary copy of a restore, which is removed when that restore ends or is aborted."
            )
            remedy = sh(t"Copy it on this host, and restore the copy:\ncp -p {path} {kept}")
            raise SnapshotError(Problem("snapshot-temporary", host, summary, remedy))
        return replace(snapshot, origin_path=path)


def _fetch_wal_beside(remote: Remote, database: PurePosixPath, directory: Path) -> Path | None:
    """Return a local archive of the WAL that belongs to a member's database; None if there is none. Raises RemoteError."""
    if not database.match("snap/db"):
        return None
    archive = directory / "wal.tar.gz"
    script = sh(t"""#: send the WAL beside a database
cd {database.parents[1]} || exit 1
set -- wal/*.wal
[ ! -f "$1" ] || tar -hSczf - "$@" || [ $? = 1 ]""")  # tar exits with 1 if etcd has appended meanwhile.
    remote.fetch(script, archive, seconds=_WAL_SECONDS, size=BULK_BYTES)
    return archive if archive.stat().st_size else None


def _no_single_snapshot(directory: str, host: str, snapshots: Sequence[FoundSnapshot]) -> SnapshotError:
    if not snapshots:
        summary = f"No snapshot and no member's database was found in the directory {directory}."
        return SnapshotError(Problem("snapshot-not-found", host, summary, SOURCES))
    text, best = list_snapshots(snapshots)
    if all(snapshot.fault for snapshot in snapshots):
        summary = f"No snapshot could be read in the directory {directory}."
        remedy = f"{text}\nMake them readable, and run the same command again."
        return SnapshotError(Problem("snapshot-unreadable", host, summary, remedy))
    summary = f"The directory {directory} is a collection of snapshots or backups, and you must choose one."
    if best and (rival := find_rival(best, snapshots)):
        choice = offer_both(best, rival, _option_for)
    else:
        choice = f"Name one of them, such as:\n{_option_for(best or snapshots[0])}"
    return SnapshotError(Problem("snapshot-not-found", host, summary, f"{text}\n{choice}"))


def _option_for(snapshot: FoundSnapshot) -> str:
    return sh(t"--restore {snapshot.source}")


def _require_none_skipped(
    directory: str, only: str, searched: Sequence[FoundSnapshot], remote: Remote | None = None
) -> None:
    """Raise SnapshotError if the only snapshot that was recognized in a directory may not be the newest."""
    unopened = [snapshot.source for snapshot in searched if snapshot.fault]
    if skipped := sorted({*find_skipped(directory, only, remote), *unopened}):
        host, source = (remote.name, f"{remote.name}:{only}") if remote else ("", only)
        names = name_some(list(map(printable, skipped)), _MAX_LISTED)
        summary = f"Files in {directory} that may be newer snapshots are damaged, empty or unreadable: {names}."
        remedy = sh(t"Check those files. To restore the one snapshot that was found, name it:\n--restore {source}")
        raise SnapshotError(Problem("snapshot-not-found", host, summary, remedy))


def _is_backup(directory: Path) -> bool:
    try:
        read_backup(directory)
    except BackupError:
        return False
    return True


def _locate(remote: Remote, path: str) -> tuple[int, float, str]:
    """Return the size, modification time and path of the file that a path on a host stands for."""
    script = sh(t"""path={path.rstrip("/") or "/"}
for name in {" ".join(_IN_DIRECTORY):raw}; do [ ! -f "$path/$name" ] || path=$path/$name; done
status=$(stat -L -c '%s %Y' -- "$path") || exit 1
[ ! -d "$path" ] || exit 0
[ -f "$path" ] || {{ echo "$path is neither a file nor a directory" >&2; exit 1; }}
printf '%s %s' "$status" "$path\"""")
    result = remote.run(harmless(script))
    if result.exit != 0:
        reason = result.stderr.strip().rpartition(": ")[2]
        summary = f"{path} cannot be used as a snapshot: {reason}."
        raise SnapshotError(
            Problem("snapshot-not-found", remote.name, summary, f"Check the path on this host. {SOURCES}")
        )
    if not result.stdout:
        inside = search_host(remote, path)
        opened = [snapshot for snapshot in inside if not snapshot.fault]
        if len(opened) != 1:
            raise _no_single_snapshot(path, remote.name, inside)
        only = opened[0].source.partition(":")[2]
        _require_none_skipped(path, only, inside, remote)
        return _locate(remote, only)
    size, modified, file_path = result.stdout.split(" ", 2)
    return int(size), float(modified), file_path
