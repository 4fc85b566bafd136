"""Take etcd's files out of a compressed file, an archive, or the archives that a run has fetched.

Formats are recognized by content. No name from an archive is ever used as a path.
"""

import gzip
import importlib
import io
import math
import shutil
import tarfile
import time
import zipfile
import zlib
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field, replace
from itertools import groupby
from pathlib import Path, PurePosixPath
from types import ModuleType
from typing import IO

from requorum.common import progress
from requorum.common.files import Rewound
from requorum.common.parsing.backup_names import ENCRYPTED, SUMS
from requorum.common.parsing.utf8 import printable
from requorum.common.problems import Problem
from requorum.common.shell import sh
from requorum.etcd.snapshot import Snapshot
from requorum.etcd.storage.bolt_pages import HEAD, newest_meta
from requorum.etcd.storage.descent import Relation, State, relate
from requorum.etcd.storage.errors import DataError
from requorum.offline.backups.file_types import DATABASE, DECOMPRESSORS, format_of
from requorum.offline.backups.snapshot_file import SOURCES, FileImage, SnapshotError, damaged, read_file, unreadable

MAX_BYTES = 32 << 30
"""The most that a file may unpack to. It is four times the largest database that etcd recommends."""
MAX_ENTRIES = 10_000
_MAX_LAYERS = 3
"""Enough for a compressed snapshot in a compressed tar archive."""
_BLOCK = 1 << 20
_ZEROS = bytes(_BLOCK)
_ZIP_METHODS = {zipfile.ZIP_BZIP2: "bzip2", zipfile.ZIP_LZMA: "xz", 93: "zstd"}
_READ_ERRORS = (OSError, EOFError, ValueError, DataError, tarfile.TarError, zipfile.BadZipFile, zlib.error)

_AFTER = "-snapshot-after.tar.gz"
_CONTENT = {_AFTER: "snapshot.db", "-snapshot-before.tar.gz": "snapshot.db", "-data.tar.gz": "member/snap/db"}
"""The file with the v3 data, by the end of the archive's name."""


class NoSnapshotError(SnapshotError):
    """An archive contains something else than a snapshot."""


def read_any(path: Path, label: str, temporary: Callable[[], Path]) -> Snapshot:
    """Verify and describe a snapshot, whether it is packed or not.

    `temporary` returns the directory for the unpacked copy. Raises SnapshotError, and OSError if that directory is full.
    """
    try:
        with path.open("rb") as file:
            file_format, modified = format_of(file.read(HEAD)), path.stat().st_mtime
    except OSError as error:
        raise unreadable(label, error) from None
    if file_format in ("", DATABASE):
        return read_file(path, label)
    copy = temporary() / path.name
    name = unpack(path, label, copy)
    snapshot = read_file(copy, label)
    notes = (f"The snapshot is the file {name} in this archive.",) if name else ()
    return replace(snapshot, modified_at=modified, notes=(*notes, *snapshot.notes))


def unpack(path: Path, label: str, to: Path, deadline: float = math.inf) -> str:
    """Write the database in a packed file to `to`. Return its name in the archive; empty if it was only compressed.

    `deadline` is a `time.monotonic` value. Raises SnapshotError, and OSError if `to` cannot be written.
    """
    names: list[str] = []

    def select(name: str, head: bytes) -> Path | None:
        if format_of(head) != DATABASE:
            return None
        names.append(printable(name))
        if len(names) > 1:
            raise not_unpacked(label, f"it contains several databases, such as {' and '.join(names)}")
        meta = newest_meta(head)
        require_within_limit(label, meta.pages * meta.page_size)
        return to

    Unpacker(label, select, deadline).extract(path, "Unpack the snapshot")
    if not names:
        summary = f"{label} contains no etcd v3 snapshot or database."
        raise NoSnapshotError(Problem("snapshot-not-a-database", "", summary, SOURCES))
    return names[0]


def require_within_limit(label: str, size: int) -> None:
    if size > MAX_BYTES:
        raise not_unpacked(label, f"its content is larger than the limit of {MAX_BYTES >> 30} GiB")


def not_unpacked(label: str, reason: str) -> SnapshotError:
    """Return the error for a packed file that is refused. `reason` has no full stop."""
    remedy = "Extract the snapshot or data directory yourself, and give that instead."
    return SnapshotError(Problem("snapshot-compressed", "", f"{label} was not unpacked, because {reason}.", remedy))


@dataclass
class Usage:
    """What has been unpacked so far. An archive shares its limits with the archives inside it."""

    entries: int = 0
    written_bytes: int = 0


@dataclass
class Unpacker:
    """Extracts the regular files that `select` chooses from one packed file."""

    label: str
    select: Callable[[str, bytes], Path | None]
    """Returns where to write a file, given its name and first bytes. Outside an archive, the name is empty."""
    deadline: float = math.inf
    usage: Usage = field(default_factory=Usage)
    links: list[tarfile.TarInfo] = field(default_factory=list)
    """The links that the archive lists. They are never created."""
    listed_bytes: int = 0
    errors: tuple[type[Exception], ...] = _READ_ERRORS
    """What damaged input raises, including the errors of the decompressors in use."""

    def extract(self, path: Path, title: str) -> None:
        """Write the chosen files, with progress under `title`. Raises SnapshotError, and OSError if a write fails."""
        with progress.task(title) as task:
            for to, blocks in groupby(self._read(path), key=lambda part: part[0]):
                with to.open("wb") as file:
                    for _, block in blocks:
                        self.usage.written_bytes += len(block)
                        self._check(self.usage.written_bytes)
                        if block == _ZEROS:  # most of a WAL segment is preallocated
                            file.seek(len(block), io.SEEK_CUR)
                        else:
                            file.write(block)
                        task.advance(len(block))
                    file.truncate()

    def _read(self, path: Path) -> Iterator[tuple[Path, bytes]]:
        """Yield the blocks of the chosen files, each with its destination."""
        try:
            with path.open("rb") as file:
                is_zip = format_of(file.read(HEAD)) == "zip"
                file.seek(0)
                yield from self._read_zip(file) if is_zip else self._read_layer(file, "", 0)
        except NotImplementedError:
            raise not_unpacked(self.label, "its compression method is not supported") from None
        except self.errors as error:
            summary = f"{self.label} is damaged: it cannot be unpacked ({printable(str(error))})."
            remedy = "Copy the file again from where it was saved, or use another one."
            raise SnapshotError(Problem("snapshot-damaged", "", summary, remedy)) from None

    def _load_decompressor(self, compression: str) -> ModuleType:
        try:
            module = importlib.import_module(DECOMPRESSORS[compression])
        except ImportError:
            reason = f"the control node's Python lacks the module {DECOMPRESSORS[compression]}, which reads {compression} files"
            raise not_unpacked(self.label, reason) from None
        own = (getattr(module, name) for name in ("LZMAError", "ZstdError") if hasattr(module, name))
        self.errors = tuple({*self.errors, *own})
        return module

    def _read_zip(self, file: IO[bytes]) -> Iterator[tuple[Path, bytes]]:
        with zipfile.ZipFile(file) as archive:
            for entry in archive.infolist():
                self._count_entry(entry.file_size)
                if entry.is_dir():
                    continue
                if entry.flag_bits & 1:
                    raise not_unpacked(self.label, "it is encrypted")
                if method := _ZIP_METHODS.get(entry.compress_type):
                    self._load_decompressor(method)
                with archive.open(entry) as content:
                    yield from self._read_layer(content, entry.filename, 1)

    def _read_layer(self, source: IO[bytes], name: str, depth: int) -> Iterator[tuple[Path, bytes]]:
        head = source.read(HEAD)
        file_format = format_of(head)
        stream = io.BufferedReader(Rewound(head, source, self._check))
        if to := self.select(name, head):
            yield to, b""  # an empty file is created too
            while block := stream.read(_BLOCK):
                yield to, block
        elif file_format in DECOMPRESSORS and depth < _MAX_LAYERS:
            with self._load_decompressor(file_format).open(stream) as content:
                yield from self._read_layer(content, name, depth + 1)
        elif file_format == "tar" and depth < _MAX_LAYERS:
            with tarfile.open(fileobj=stream, mode="r|") as archive:
                for entry in archive:
                    self._count_entry(entry.size)
                    if entry.islnk() or entry.issym():
                        self.links.append(entry)
                    elif entry.isfile() and (member := archive.extractfile(entry)):
                        yield from self._read_layer(member, entry.name, depth + 1)
            while stream.read(_BLOCK):  # a decompressor verifies its checksum only at the end
                pass

    def _count_entry(self, size: int) -> None:
        self.usage.entries += 1
        self.listed_bytes += size
        if self.usage.entries > MAX_ENTRIES:
            raise not_unpacked(self.label, f"it has more than the limit of {MAX_ENTRIES:,} entries")
        self._check(self.listed_bytes)

    def _check(self, size: int) -> None:
        require_within_limit(self.label, size)
        if time.monotonic() > self.deadline:
            raise not_unpacked(self.label, "that takes too long")


def _plain_name(path: Path) -> str:
    return path.name.removesuffix(ENCRYPTED)


def is_archive(path: Path) -> bool:
    return _plain_name(path).endswith(tuple(_CONTENT))


def newest_candidates(archives: list[Path]) -> list[Path]:
    """Return those of a run's archives among which the highest revision is the newest data."""
    return [path for path in archives if _plain_name(path).endswith(_AFTER)] or archives


def read_newest(archives: list[Path], read: Callable[[Path], Snapshot]) -> Snapshot:
    """Return the newest data in the archives of one run. Raises SnapshotError, and whatever `read` raises for one.

    The snapshot from the end of the run wins even over a higher revision, which only a removed member can have had.
    Otherwise the highest revision does, unless the histories differ.
    A damaged copy of a member is left out, since that may be why the run was needed.
    A damaged snapshot is refused, because older data must not take its place unnoticed.
    """
    usable: list[Snapshot] = []
    skipped: list[Problem] = []
    for archive in newest_candidates(archives):
        try:
            usable.append(read(archive))
        except SnapshotError as error:
            if error.problem.code == "snapshot-encrypted":
                raise
            if _plain_name(archive).endswith("-data.tar.gz"):
                skipped.append(error.problem)
                continue
            others = [sh(t"--restore {path}") for path in archives if path != archive]
            remedy = "\n".join(["To restore other data of this run, which may be older, name its archive:", *others])
            raise SnapshotError(replace(error.problem, remedy=remedy) if others else error.problem) from None
        usable.sort(
            key=lambda snapshot: (snapshot.revision, snapshot.has_checksum, snapshot.consistent_index), reverse=True
        )
        if len(usable) > 1:
            _require_one_history(usable[0], usable[1], archives)
            Path(usable.pop().local_path).unlink()
    if not usable:
        raise SnapshotError(replace(skipped[0], summary="\n".join(problem.summary for problem in skipped)))
    [newest] = usable
    is_final = newest.label.removesuffix(ENCRYPTED).endswith(_AFTER)
    why = "the snapshot from the end of that run" if is_final else "which has the highest revision"
    chosen = f"The newest data in {archives[0].parent} is {Path(newest.label).name}, {why}."
    left_out = (f"{problem.summary} It was left out." for problem in skipped)
    return replace(newest, notes=(chosen, *left_out, *newest.notes))


def _require_one_history(newest: Snapshot, other: Snapshot, archives: list[Path]) -> None:
    with open(newest.local_path, "rb") as first, open(other.local_path, "rb") as second:
        relation = relate(State.of(FileImage(first)), State.of(FileImage(second)))
    if relation is Relation.DIFFERENT:
        summary = f"{newest.label} and {other.label} have different histories, so neither is the newer one."
        options = [sh(t"--restore {path}") for path in archives]
        remedy = "\n".join(["Name the archive whose history you want to keep:", *options])
        raise SnapshotError(Problem("histories-differ", "", summary, remedy))


def read_archive(archive: Path, temporary: Path, label: str = "") -> Snapshot:
    """Extract an archive's snapshot or database, and verify it. Raises SnapshotError, and OSError if `temporary` is full."""
    wanted = next(name for suffix, name in _CONTENT.items() if archive.name.endswith(suffix))
    copy = temporary / f"{archive.name}.db"
    label = label or str(archive)
    modified: float | None = None
    sums: list[str] = []
    try:
        with tarfile.open(archive, "r:gz") as tar:
            for entry in tar:
                require_within_limit(label, entry.offset_data + entry.size)
                name = str(PurePosixPath(entry.name))
                if name not in (wanted, SUMS) or not (entry.isfile() or entry.islnk()):
                    continue
                if (stream := tar.extractfile(entry)) is None:
                    continue
                if name == SUMS:
                    sums = stream.read().decode(errors="replace").splitlines()
                    continue
                with copy.open("wb") as file:
                    shutil.copyfileobj(stream, file, 1 << 20)
                modified = entry.mtime
    except (tarfile.TarError, gzip.BadGzipFile, EOFError, zlib.error, KeyError) as error:
        raise damaged(label, f"the archive cannot be read ({error})") from None
    if not sums:  # an operator's own archive, such as etcd-data.tar.gz
        return read_any(archive, label, lambda: temporary)
    if modified is None:
        raise damaged(label, f"the archive contains no {wanted}")
    snapshot = read_file(copy, label)
    if not {f"{snapshot.sha256}  {wanted}", f"{snapshot.sha256}  ./{wanted}"} & set(sums):
        raise damaged(label, f"{wanted} does not have the checksum that the archive's {SUMS} lists")
    return replace(snapshot, taken_at=modified, modified_at=None)
