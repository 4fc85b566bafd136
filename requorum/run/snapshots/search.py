"""Search directories for snapshots, and read the revision of each. Changes nothing."""

import json
import math
import os
import posixpath
import re
import time
from collections.abc import Iterable, Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor, wait
from contextlib import contextmanager, suppress
from dataclasses import dataclass, replace
from fnmatch import fnmatchcase
from functools import cache
from pathlib import Path
from stat import S_ISDIR, S_ISREG

from requorum.common.fetched import RUNS, add_encrypted_suffix, find_directories
from requorum.common.files import is_present, list_directory
from requorum.common.parsing.backup_names import MANIFEST, NEWEST_COPY, SNAPSHOT
from requorum.common.parsing.location import Location, S3Url
from requorum.common.parsing.urls import host_of
from requorum.common.shell import call, sh, shell_script
from requorum.common.threads import start_daemon
from requorum.etcd.snapshot import UPLOAD_PREFIX
from requorum.etcd.storage.descent import State
from requorum.etcd.storage.errors import DataError
from requorum.inventory import Inventory
from requorum.inventory.this_machine import is_loopback
from requorum.offline.backups.catalog import backups_location, open_backups
from requorum.offline.backups.file_types import BLOCK, CHECKSUM_BYTES, DATABASE, FORMATS, MAGIC_BYTES, format_of
from requorum.offline.backups.format import DEFAULT_DIRECTORY, Backup, list_backups
from requorum.offline.backups.snapshot_file import SnapshotError
from requorum.offline.backups.stores.base import StoreError
from requorum.offline.backups.unpack import NoSnapshotError, is_archive, newest_candidates, unpack
from requorum.remote import Remote, RemoteError, harmless, temp_directory
from requorum.run.snapshots.found import FoundSnapshot
from requorum.run.snapshots.state import read_state

READ_SECONDS = 15
"""How long the files of one directory are read. The remaining ones are listed without a revision."""
MAX_PACKED_BYTES = 256 << 20
"""A larger archive is listed without being fetched or unpacked."""
BUCKET_SECONDS = 10
"""How long a search waits for S3, including the lookups of its address and of the credentials."""
_NEWEST_IN_BUCKET = 48
_DEPTH = 5
NEWEST = 200
"""How many of the most recently modified files are opened."""
_LOST_AND_FOUND = "lost+found"
"""Only root can read it, and it has no snapshot by name."""
IGNORED = (
    _LOST_AND_FOUND, "*.part", "etcd-scratch-*", "requorum-backup.*", f"{UPLOAD_PREFIX}*",
    "*.crt", "*.key", "*.pem", "*.wal", "*.conf", "*.yaml", "*.json", "*-config.tar.gz",
)  # fmt: skip
"""What is incomplete or only a working copy, and the many other files of a backup."""
_FIND_SECONDS = 10
_PACKED = re.compile(r"(\.(gz|xz|bz2|zstd?|zip|tar|tgz))+$")
_SNAPSHOT_NAME = re.compile(r"((^|\.)db|\.snap|snapshot[^.]*)([-._]\d[-\d:._TZ]*)?$")


def search_bucket(inventory: Inventory) -> tuple[list[FoundSnapshot], str]:
    """Return the newest backups if `backup.to` is in S3, and why they could not be listed. A process asks only once."""
    url = inventory.backup.to
    return _search_bucket(url, inventory.cluster) if isinstance(url, S3Url) else ([], "")


@cache
def _search_bucket(url: S3Url, cluster: str) -> tuple[list[FoundSnapshot], str]:
    def read() -> list[FoundSnapshot]:
        unread: dict[str, OSError] = {}
        newest = open_backups(url, cluster, quick=True).backups(_NEWEST_IN_BUCKET, unread)
        whole = [describe_backup(backup) for backup in newest if backup.has_whole_snapshot()]
        return [*whole, *_describe_unread(url, unread)]

    listed = start_daemon(read, name="requorum-bucket")
    try:
        if wait([listed], BUCKET_SECONDS).done:
            return listed.result(), ""
        reason = f"there was no response within {BUCKET_SECONDS} s. `--restore {url}` waits longer, and lists them."
    except StoreError as error:
        reason = f"{error.strerror}. {error.advice}"
    return [], f"The backups in {url} may be newer, but were not searched: {reason}"


def local_directory(inventory: Inventory) -> Path:
    location = backups_location(inventory.backup.to)
    return location if isinstance(location, Path) else DEFAULT_DIRECTORY.absolute()


def search_backups(inventory: Inventory, remotes: Iterable[Remote], runs: Path) -> list[FoundSnapshot]:
    """Return the snapshots in the hosts' backup directories, in the control node's, and in earlier runs. S3 is not asked."""
    directory, local, hosts = str(inventory.backup.directory), local_directory(inventory), list(remotes)
    with ThreadPoolExecutor(max_workers=len(hosts) + 2) as pool:
        searches = [
            *(pool.submit(search_host, remote, directory) for remote in hosts),
            pool.submit(search_control_node, local, inventory.cluster),
            pool.submit(search_runs, runs, local / RUNS / inventory.cluster),
        ]
    return [snapshot for search in searches for snapshot in search.result()]


def search_host(remote: Remote, directory: str, depth: int = _DEPTH) -> list[FoundSnapshot]:
    """Return the snapshots below a directory on a host, and the directory itself if it was not searched completely."""
    place = f"{remote.name}:{directory}"
    try:
        result = remote.run(harmless(_search_command(directory, depth)), seconds=20)
        rows = (line.split(" ", 3) for line in result.stdout.split("\n") if line)
        files = [
            SnapshotFile(path, int(size), float(age), file_format != DATABASE) for age, size, file_format, path in rows
        ]
    except RemoteError, ValueError:  # the refusal matters more than this list
        return [FoundSnapshot.unopened(place, "the host gave no usable response")]
    snapshots = _read_all(files, remote, time.monotonic() + READ_SECONDS)
    if result.exit != 0:
        snapshots.append(FoundSnapshot.unopened(place, "a part of it is unreadable, or too slow"))
    return snapshots


def search_control_node(directory: Path, cluster: str, depth: int = _DEPTH) -> list[FoundSnapshot]:
    """Return the cluster's backups in a local directory, the other snapshots below it, and what cannot be read there."""
    unopened: list[FoundSnapshot] = []
    paths = _walk(directory, depth, time.monotonic() + READ_SECONDS, unopened)
    snapshots = _read_all(_identify(paths, unopened), None, time.monotonic() + READ_SECONDS)
    with _noting_fault(directory, unopened):
        snapshots += _in_backups(directory, cluster, unopened)
    return [*snapshots, *dict.fromkeys(unopened)]


def find_skipped(directory: str, only: str, remote: Remote | None = None) -> list[str]:
    """Return the files that may be damaged or unreadable snapshots, where a search found `only`. Raises RemoteError."""
    if remote:
        command = _find(directory, _DEPTH) + r" -type f \( -readable -printf 'r%p\n' -o -printf '-%p\n' \)"
        output = remote.run(harmless(command), seconds=20).stdout
        files = {line[1:]: line[0] == "r" for line in output.split("\n") if line and line[1:] != only}
    else:
        paths = _walk(Path(directory), _DEPTH, time.monotonic() + READ_SECONDS, [])
        files = {str(path): os.access(path, os.R_OK) for path in paths if not path.samefile(only)}
    return sorted(path for path, is_readable in files.items() if not is_readable or _is_named_like_snapshot(path, only))


def search_runs(*parents: Path) -> list[FoundSnapshot]:
    """Return the copies of each run that has fetched a snapshot or a member's data, as a restore would read them.

    Each of `parents` contains the directories of runs, or those of their copies. Either may have outlived the other.
    """
    unopened: list[FoundSnapshot] = []
    directories = set()
    for parent in parents:
        for child in _children(parent, unopened):
            with _noting_fault(child, unopened):
                directories.update([child.absolute()] if parent.parent.name == RUNS else find_directories(child))
    deadline = time.monotonic() + READ_SECONDS
    snapshots = []
    for path in sorted(directories, reverse=True):
        with _noting_fault(path, unopened):
            if newest := _read_newest_copy(path, deadline, unopened) or _recall_newest_copy(path):
                snapshots.append(newest)
    return [*snapshots, *dict.fromkeys(unopened)]


def list_archives(directories: Sequence[Path]) -> list[Path]:
    """Return the archives with v3 data among a run's copies. One that is also there unencrypted is listed once.

    Raises OSError.
    """
    archives = [path for directory in directories for path in list_directory(directory) if is_archive(path)]
    twins = {add_encrypted_suffix(path).name for path in archives}
    return sorted(path for path in archives if path.name not in twins)


def record_newest_copy(directory: Path, to: Path) -> None:
    """Write what a search would find among a run's copies into the directory of the encrypted ones. Raises OSError."""
    newest = _read_newest_copy(directory, time.monotonic() + READ_SECONDS, [])
    if newest is None or (to / NEWEST_COPY).exists():  # An interrupted attempt may have seen more of them.
        return
    fields = {name: getattr(newest, name) for name in ("size", "has_checksum", "revision", "consistent_index")}
    fields |= {"member_ids": sorted(newest.member_ids), "modified_at": time.time() - newest.age}
    (to / NEWEST_COPY).write_text(json.dumps(fields), encoding="ascii")


def _read_newest_copy(directory: Path, deadline: float, unopened: list[FoundSnapshot]) -> FoundSnapshot | None:
    read = _read_all(_identify(newest_candidates(list_archives([directory])), unopened), None, deadline)
    if not read:
        return None
    newest = max(read, key=lambda snapshot: (snapshot.revision or 0, snapshot.has_checksum))
    return replace(newest, source=str(directory), may_be_foreign=False)


def _recall_newest_copy(directory: Path) -> FoundSnapshot | None:
    if not list_archives([directory]):
        return None
    try:
        fields = json.loads((directory / NEWEST_COPY).read_bytes())
        age = time.time() - fields.pop("modified_at")
        member_ids = frozenset(fields.pop("member_ids"))
        return FoundSnapshot(str(directory), age, member_ids=member_ids, is_encrypted=True, **fields)
    except FileNotFoundError, ValueError, TypeError, KeyError, AttributeError:
        return None


def describe_backup(backup: Backup) -> FoundSnapshot:
    """Describe a backup's snapshot from the manifest alone."""
    manifest = backup.manifest
    return FoundSnapshot(
        str(backup.location),
        time.time() - manifest.taken_at.timestamp(),
        manifest.contents[SNAPSHOT].size,
        revision=manifest.revision,
        member_ids=frozenset(int(member_id, 16) for member_id in manifest.member_ids),
        cluster_id=manifest.cluster_id,
        consistent_index=manifest.consistent_index,
        is_encrypted=manifest.is_encrypted,
        is_after_loss=bool(manifest.lacks),
        is_doubted=bool(manifest.doubt),
    )


def _in_backups(parent: Path, cluster: str, unopened: list[FoundSnapshot]) -> Iterator[FoundSnapshot]:
    unread: dict[str, OSError] = {}
    for backup in list_backups(parent, cluster, unread=unread):
        with _noting_fault(backup.directory, unopened):
            if not backup.has_whole_snapshot():
                continue
            snapshot = describe_backup(backup)
            if not snapshot.is_encrypted:
                with suppress(OSError, DataError):
                    snapshot = _with_summary(snapshot, read_state(None, str(backup.snapshot)), snapshot.size)
            yield snapshot
    unopened += _describe_unread(parent, unread)


def _describe_unread(location: Location, unread: Mapping[str, OSError]) -> list[FoundSnapshot]:
    """Describe the backups whose manifests cannot be read."""
    return [
        FoundSnapshot.unopened(str(location / name), error.strerror or str(error)) for name, error in unread.items()
    ]


@contextmanager
def _noting_fault(path: Path, unopened: list[FoundSnapshot]) -> Iterator[None]:
    """Add a path to `unopened` if the block cannot read it. It may belong to another operator, or its disk may fail."""
    try:
        yield
    except FileNotFoundError:
        pass  # It was removed since it was listed.
    except OSError as error:
        unopened.append(FoundSnapshot.unopened(str(path), error.strerror or str(error)))


def _children(directory: Path, unopened: list[FoundSnapshot]) -> list[Path]:
    with _noting_fault(directory, unopened):
        return [path for path in list_directory(directory) if path.name != _LOST_AND_FOUND]
    return []


def _walk(directory: Path, depth: int, deadline: float, unopened: list[FoundSnapshot]) -> Iterator[Path]:
    """Yield the files below a directory, except those of Requorum's backups and runs, which are listed as a whole."""
    if not depth:
        return
    if time.monotonic() > deadline:
        unopened.append(FoundSnapshot.unopened(str(directory), "the search took too long"))
        return
    for path in _children(directory, unopened):
        if path.name == RUNS or any(fnmatchcase(path.name, pattern) for pattern in IGNORED):
            continue
        with _noting_fault(path, unopened):
            mode = path.stat().st_mode
            if S_ISREG(mode):
                yield path
            elif S_ISDIR(mode) and not path.is_symlink() and not _is_backup_or_run(path):
                yield from _walk(path, depth - 1, deadline, unopened)


def _is_backup_or_run(directory: Path) -> bool:
    return is_present(directory / MANIFEST) or bool(list_archives(find_directories(directory)))


def _identify(paths: Iterable[Path], unopened: list[FoundSnapshot]) -> list[SnapshotFile]:
    """Return the most recently modified local files that may contain a snapshot. Links to one file count once."""
    files = {}
    for path in paths:
        with _noting_fault(path, unopened), path.open("rb") as file:
            if file_format := format_of(file.read(MAGIC_BYTES)):
                stat = path.stat()
                age = time.time() - stat.st_mtime
                files[path.resolve()] = SnapshotFile(str(path), stat.st_size, age, file_format != DATABASE)
    return sorted(files.values(), key=lambda file: file.age)[:NEWEST]


def _read_all(files: Iterable[SnapshotFile], remote: Remote | None, deadline: float) -> list[FoundSnapshot]:
    """Describe the files, except archives of other things. Packed files are read last, since they take longer."""
    listed = []
    for file in sorted(files, key=lambda file: file.is_packed):
        snapshot = FoundSnapshot(f"{remote.name}:{file.path}" if remote else file.path, file.age, file.size)
        if time.monotonic() < deadline and not (file.is_packed and file.size > MAX_PACKED_BYTES):
            try:
                snapshot = _with_summary(snapshot, *_read(file, remote, deadline))
            except NoSnapshotError:
                continue
            except SnapshotError, DataError, RemoteError, OSError:
                pass  # it is listed without a revision, and `--restore` gives the reason
        listed.append(snapshot)
    return listed


def _read(file: SnapshotFile, remote: Remote | None, deadline: float) -> tuple[State, int]:
    path = Path(file.path)
    if not file.is_packed:
        return read_state(remote, file.path), file.size
    with temp_directory() as temporary:
        if remote:  # the host may lack the program that unpacks it
            path, seconds = temporary / "packed", max(1, math.ceil(deadline - time.monotonic()))
            remote.fetch(sh(t"timeout {seconds:raw} cat {file.path}"), path, seconds=seconds + 10, size=file.size)
        unpack(path, file.path, copy := temporary / "db", deadline)
        return read_state(None, str(copy)).detach(), copy.stat().st_size


def _with_summary(snapshot: FoundSnapshot, state: State, size: int) -> FoundSnapshot:
    db = state.db
    if size < db.size or size % BLOCK not in (0, CHECKSUM_BYTES):
        raise DataError("the database is truncated")
    addresses = [host_of(url) for member in db.members for url in member.peer_urls]
    has_common_ids = bool(addresses) and all(map(is_loopback, addresses))
    return replace(
        snapshot,
        revision=db.revision,
        member_ids=frozenset(state.member_ids),
        may_be_foreign=has_common_ids and not snapshot.cluster_id,
        state=state,
        has_checksum=bool(size % BLOCK),
        consistent_index=db.consistent_index or 0,
    )


@dataclass(frozen=True, slots=True)
class SnapshotFile:
    """A file that begins like a database or an archive. Nothing else in it has been read."""

    path: str
    size: int
    age: float
    """The seconds since it was modified, by the clock of its machine."""
    is_packed: bool


def _is_named_like_snapshot(path: str, known: str) -> bool:
    """Return whether a file has a usual name for a snapshot, or differs from a known snapshot's only in its numbers."""
    name, other = (_PACKED.sub("", posixpath.basename(file)) for file in (path, known))
    return bool(_SNAPSHOT_NAME.search(name)) or re.sub(r"\d+", "0", name) == re.sub(r"\d+", "0", other)


def _find(directory: str, depth: int) -> str:
    ignored = " -o ".join(sh(t"-name {name}") for name in IGNORED)
    return sh(
        t"timeout {_FIND_SECONDS:raw} find -H {directory} -mindepth 1 -maxdepth {depth:raw} "
        t"-ignore_readdir_race "
        t"\\( {ignored:raw} -o -name $'*\\n*' \\) -prune -o"
    )


def _search_command(directory: str, depth: int) -> str:
    """Return the command that prints each file's age, size, format and path. It goes by content, since names vary.

    It fails if the directory exists and could not be searched completely.
    """
    formats = [f"{name}:{at}:{magic.hex()}" for name, at, magic in FORMATS]
    list_files = _find(directory, depth) + r" -type f -printf '%T@ %s %p\n' 2>/dev/null"
    identify = call("identify_newest_files", NEWEST, MAGIC_BYTES, *formats)
    judge = call("was_searched", directory) + ' "${PIPESTATUS[0]}"'
    return f"#: search for snapshots\n{shell_script('run/snapshots/search.sh')}{list_files} | {identify}\n{judge}"
