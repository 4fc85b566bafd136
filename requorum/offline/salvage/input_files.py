"""Find etcd's files in directories, archives and encrypted files.

Each file has a place, which is its path as if every archive were a directory. A place only groups and labels files. The
temporary copies are numbered, so an archive cannot choose where anything is written.
"""

import fcntl
import os
import re
import stat
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, suppress
from dataclasses import dataclass, field, replace
from mmap import ACCESS_READ
from pathlib import Path

from requorum.common.fetched import RUNS
from requorum.common.parsing.backup_names import ENCRYPTED, MANIFEST, SNAPSHOT
from requorum.common.parsing.utf8 import printable
from requorum.common.problems import Problem
from requorum.etcd.storage.backend import find_buckets
from requorum.etcd.storage.bolt_pages import HEAD, HEADER, newest_meta, page
from requorum.etcd.storage.bolt_reader import Image
from requorum.etcd.storage.errors import DataError
from requorum.etcd.storage.wal.decode import Content, Padded
from requorum.etcd.storage.wal.log import NAME as WAL_NAME
from requorum.etcd.storage.wal.remains import REPAIRED
from requorum.offline.backups.database_file import hash_image
from requorum.offline.backups.file_types import BLOCK, CHECKSUM_BYTES, DATABASE, format_of
from requorum.offline.backups.format import (
    MAX_MANIFEST_BYTES,
    BackupError,
    DamagedManifestError,
    LocalFolder,
    parse_manifest,
)
from requorum.offline.backups.plain_copy import AGE_MAGIC, copy_plain, reading
from requorum.offline.backups.snapshot_file import FileImage, SnapshotError
from requorum.offline.backups.unpack import MAX_ENTRIES, Unpacker, Usage, not_unpacked, require_within_limit

EXPECTED = "Give a data directory, a database, a snapshot, a backup, or an archive of these."
_SNAP_NAME = re.compile(r"[0-9a-f]{16}(-[0-9a-f]{16}\.snap|\.snap\.db)")
"""A Raft snapshot, or a database that the leader has sent and etcd has not moved into place yet."""
MEMBER_PARTS = ("member", "snap", "wal")

_PACKED_SUFFIX = re.compile(r"(?<=[^.])(\.(gz|xz|bz2|zst|age))+$")
_NOT_DATA = re.compile(
    rf"lost\+found|wal\.tmp|db\.tmp.*|\._.*|{RUNS}|(.+-)?(config|v2|v2-before-force)\.tar\.gz(\.zst\.age)?"
)
"""What a search passes over. The v2 archive of a backup has a rewritten WAL, which must not be taken for a member's.

The runs' copies lie among the backups, but may have discarded histories. They are read only if they are named.
"""
_MAX_NESTING = 4
_SAMPLED_PAGES = 1024

Stamp = tuple[int, ...]


def refusal(code: str, summary: str, remedy: str = EXPECTED) -> SnapshotError:
    """Return the error for an input that cannot be used. File names in the summary are made printable."""
    return SnapshotError(Problem(code, "", printable(summary), remedy))


def stamp_of(path: Path) -> Stamp:
    """Return a value that changes when a file is written to, replaced or removed."""
    try:
        status = path.stat()
    except OSError:
        return ()
    return status.st_ino, status.st_size, status.st_mtime_ns


def require_idle(path: Path, stamp: Stamp) -> None:
    """Raise SnapshotError if etcd has a file open, or if the file has changed since `stamp` was taken."""
    if _is_locked(path):
        remedy = (
            "Give a file from `etcdctl snapshot save` instead. If that fails, stop etcd and run the same command again."
        )
        raise refusal("input-in-use", f"{path} is locked by a running etcd or another program.", remedy)
    if stamp_of(path) != stamp:
        remedy = (
            "Wait until the copy has finished, or stop the etcd that writes to it. Then run the same command again."
        )
        raise refusal("input-in-use", f"{path} is still changing.", remedy)


def _is_locked(path: Path) -> bool:
    """Test for etcd's lock. An etcd that starts meanwhile waits for its database, and the WAL's lock is only queried."""
    with suppress(OSError), path.open("rb") as file:
        try:
            if path.suffix == ".wal":
                os.lockf(file.fileno(), os.F_TEST, 0)
            else:
                fcntl.flock(file, fcntl.LOCK_SH | fcntl.LOCK_NB)
        except BlockingIOError, PermissionError:
            return True
    return False


@dataclass(frozen=True)
class File:
    """A file that was given, or was found in something that was given."""

    place: Path
    path: Path
    """Where its content can be read."""
    given: Path
    origin: Path
    """The user's file that it is, or that it was unpacked from."""
    is_backup: bool = False

    @property
    def name(self) -> str:
        """The name that the file had before it was compressed or encrypted."""
        return _PACKED_SUFFIX.sub("", self.place.name)

    @property
    def is_segment(self) -> bool:
        """Whether it is named like a WAL segment, or like the copy that shows that etcd has repaired one."""
        return bool(WAL_NAME.fullmatch(self.name.removesuffix(REPAIRED)))

    @property
    def is_in_snap(self) -> bool:
        """Whether it is named like a member's database or one of its Raft snapshots."""
        is_named = self.name == "db" or bool(_SNAP_NAME.fullmatch(self.name))
        return is_named and (self.place.parent.name == "snap" or self.name.endswith(".snap"))

    @property
    def is_of_member(self) -> bool:
        """Whether it counts as etcd's by its name alone, however damaged its content is."""
        return self.is_segment or self.is_in_snap

    @property
    def is_database(self) -> bool:
        """Whether a file that the search has returned is a database to read, rather than another part of a member."""
        return self.name == "db" or not self.is_of_member

    @property
    def has_data_name(self) -> bool:
        """Whether its name suggests etcd's data, so that it must not be left out silently."""
        return self.is_of_member or bool(re.search(r"(^|\.)(db|wal)$|snapshot[^.]*$", self.name))


@dataclass
class Search:
    """Collects the files under the given paths. Raises SnapshotError, and OSError if a copy cannot be written."""

    identities: Sequence[Path]
    temporary: Callable[[], Path]
    """Returns a new path in a private directory."""
    stamps: dict[Path, Stamp] = field(default_factory=dict)
    left_out: list[str] = field(default_factory=list)
    unopened: list[Problem] = field(default_factory=list)
    """The damage of each archive or backup that the search came across and could not open."""
    has_unopened_tar: bool = False
    _unpacked: dict[Path, list[File]] = field(default_factory=dict)
    _entries: int = 0

    def find(self, start: Path, given: Path) -> list[File]:
        """Return the plain files in a file or directory."""
        self._entries = 0
        files = [File(path, path, given, path) for path in self._walk(start, ())]
        return list(self._open_all(files, None, 0, named=start))

    def _walk(self, path: Path, above: tuple[Path, ...]) -> Iterator[Path]:
        self._entries += 1
        if self._entries > MAX_ENTRIES:
            summary = f"{above[0]} has more than {MAX_ENTRIES:,} files, which is too many to search."
            raise refusal("snapshot-not-found", summary)
        is_needed = not above or path.name in MEMBER_PARTS or File(path, path, path, path).is_of_member
        if os.path.islink(path) and not os.path.exists(path):
            self.left_out.append(f"{path} is a link to {os.readlink(path)}, which is missing or unreadable.")
            return
        with reading(printable(str(path))):
            mode, real = path.stat().st_mode, path.resolve()
            self.stamps.setdefault(path, stamp_of(path))
            is_loop = any(ancestor.is_relative_to(real) for ancestor in above)
            names = sorted(os.listdir(path)) if stat.S_ISDIR(mode) and not is_loop else []
        if stat.S_ISREG(mode):
            yield path
        elif is_needed and not stat.S_ISDIR(mode):
            summary = f"{path} is a pipe, a socket or a device, but the data has to be read more than once."
            raise refusal("snapshot-not-a-database", summary, "Save the data to a regular file, and give that file.")
        for name in names:
            if not _NOT_DATA.fullmatch(name):
                yield from self._walk(path / name, (*above, real))

    def _open_all(self, files: list[File], usage: Usage | None, depth: int, named: Path) -> Iterator[File]:
        hashes: dict[Path, str] = {}
        unverifiable = set()
        for manifest in (file for file in files if file.place.name == MANIFEST):
            snapshot = manifest.place.with_name(SNAPSHOT)
            try:
                hashes[snapshot] = _listed_hash(manifest)
            except SnapshotError as error:
                self._pass_over(error)
                unverifiable.add(snapshot)
        for candidate in files:
            place = candidate.place.parent / candidate.place.name.removesuffix(ENCRYPTED)
            if place in unverifiable:
                continue
            expected = hashes.pop(place, "")
            file = replace(candidate, is_backup=True) if expected else candidate
            try:
                for plain in self._open(file, usage or Usage(), depth, is_named=file.place == named):
                    if expected:
                        _require_listed(plain, expected)
                    yield plain
            except SnapshotError as error:
                require_idle(file.origin, self.stamps[file.origin])  # An unfinished copy is the better explanation.
                if file.place == named or file.is_of_member:
                    raise
                self._pass_over(error)
                self.has_unopened_tar |= not {".tar", ".tgz", ".txz"}.isdisjoint(file.place.suffixes)
        for place, expected in hashes.items():
            if expected:
                summary = f"{place} is missing from its backup."
                self._pass_over(refusal("snapshot-damaged", summary, "Use another backup."))

    def _pass_over(self, error: SnapshotError) -> None:
        """Record damage, so that it does not hide the other files. Any other error can be corrected, and is raised."""
        if error.problem.code != "snapshot-damaged":
            raise error
        self.unopened.append(error.problem)

    def _open(self, file: File, usage: Usage, depth: int, *, is_named: bool) -> list[File]:
        label, is_expected = printable(str(file.place)), is_named or file.has_data_name
        if not is_expected and not os.access(file.path, os.R_OK):
            self.left_out.append(f"{label} cannot be read.")
            return []
        with reading(label), file.path.open("rb") as stream:
            head = stream.read(HEAD)
            if not _is_packed(head):
                if file.is_of_member or file.is_backup or not (why := _why_foreign(FileImage(stream), file.name)):
                    return [file]
                self.left_out += [f"{label} {why}."] if is_expected else []
                return []
        if depth >= _MAX_NESTING:
            raise not_unpacked(label, f"it is nested deeper than the limit of {_MAX_NESTING} archives")
        if (real := file.path.resolve()) not in self._unpacked:
            inner = (
                self._decrypt(file, label, usage) if head.startswith(AGE_MAGIC) else self._unpack(file, label, usage)
            )
            self._unpacked[real] = list(self._open_all(inner, usage, depth + 1, file.place if is_named else Path()))
        return self._unpacked[real]

    def _decrypt(self, file: File, label: str, usage: Usage) -> list[File]:
        copy_plain(LocalFolder(file.path.parent), file.path.name, to := self.temporary(), self.identities, label=label)
        usage.written_bytes += to.stat().st_size
        require_within_limit(label, usage.written_bytes)
        return [replace(file, path=to)]

    def _unpack(self, file: File, label: str, usage: Usage) -> list[File]:
        copies: dict[Path, Path] = {}

        def place_of(name: str) -> Path:
            return file.place / name.lstrip("/")

        def select(name: str, head: bytes) -> Path | None:
            inner = replace(file, place=place_of(name))
            if _is_packed(head):  # the unpacker itself reads on through the outer layers, such as gzip and tar
                is_wanted = bool(name) or format_of(head) in ("", "zip")
            else:
                is_wanted = inner.has_data_name or inner.name == MANIFEST or not _why_foreign(head, name)
            if is_wanted:
                copies[inner.place] = self.temporary()
            return copies[inner.place] if is_wanted else None

        unpacker = Unpacker(label, select, usage=usage)
        unpacker.extract(file.path, "Unpack the archive")
        for link in unpacker.links:
            place = place_of(link.name)
            if link.islnk() and place_of(link.linkname) in copies:
                copies[place] = copies[place_of(link.linkname)]
            elif place.name in MEMBER_PARTS or replace(file, place=place).has_data_name:
                self.left_out.append(f"{place} is a link in an archive. `tar -h` packs what a link points to.")
        return [
            replace(file, place=place, path=path)
            for place, path in sorted(copies.items())
            if not any(map(_NOT_DATA.fullmatch, place.relative_to(file.place).parts))
        ]


def _is_packed(head: bytes) -> bool:
    return head.startswith(AGE_MAGIC) or format_of(head) not in ("", DATABASE)


def _why_foreign(image: Image, name: str) -> str:
    """Return what a file is instead of an etcd database, to follow its name; empty if it is one, even a damaged one."""
    if not (head := image[:HEAD]):
        return "is empty"
    if head.startswith(b"SQLite format 3\0"):
        return "is a SQLite database, not an etcd database"
    with suppress(DataError):
        buckets = find_buckets(image, newest_meta(head))
        is_etcd = not buckets.keys().isdisjoint((b"key", b"members_removed"))
        return "" if is_etcd else "is a bbolt database of another program than etcd"
    if format_of(head) == DATABASE or _has_pages(image):
        return ""
    if name.endswith(".wal"):
        return "lacks the name that etcd gives a WAL segment, such as 0000000000000000-0000000000000000.wal"
    return "is not an etcd v3 database, a snapshot or an archive"


def _has_pages(image: Image) -> bool:
    """Recognize a database without meta pages: every other page begins with its own number."""
    for size in (4096, 16384, 65536):
        for number in range(2, _SAMPLED_PAGES):
            if not (header := image[number * size : number * size + HEADER.size]):
                break
            with suppress(DataError):
                page(header, number)
                return True
    return False


def _listed_hash(manifest: File) -> str:
    """Return the SHA-256 of a backup's snapshot; empty for the manifest of another program."""
    with reading(printable(str(manifest.place))), manifest.path.open("rb") as file:
        text = file.read(MAX_MANIFEST_BYTES).decode(errors="replace")
    try:
        return parse_manifest(text).contents[SNAPSHOT].sha256
    except DamagedManifestError as error:
        remedy = "To do without the manifest, name the snapshot file itself."
        raise refusal("snapshot-damaged", f"{manifest.place} {error}.", remedy) from None
    except BackupError:
        return ""


def _require_listed(file: File, expected: str) -> None:
    """Refuse a snapshot that differs from its manifest, unless its own checksum will show the damage to the caller."""
    with reading(printable(str(file.place))), file.path.open("rb") as stream:
        size = os.fstat(stream.fileno()).st_size
        sha256, is_intact = hash_image(FileImage(stream), max(0, size - CHECKSUM_BYTES), size)
    if sha256 != expected and (is_intact or size % BLOCK != CHECKSUM_BYTES):
        summary = f"{file.place} does not have the SHA-256 that {MANIFEST} lists."
        raise refusal(
            "snapshot-damaged", summary, "Use another backup. To read this snapshot anyway, name the file itself."
        )


def map_segment(path: Path, cleanup: ExitStack) -> Content:
    """Return the content of a WAL segment, which is valid until `cleanup` is closed. Raises OSError."""
    if not path.stat().st_size:
        return b""
    with path.open("rb") as file:
        content = cleanup.enter_context(Padded(file.fileno(), 0, access=ACCESS_READ))
    content.zeros_from = len(content)
    return content
