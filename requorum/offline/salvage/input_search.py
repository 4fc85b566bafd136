"""Find etcd's files in directories, archives and encrypted files.

Invariants:
- An archive cannot choose where anything is written, because the temporary copies are numbered.
- A damaged archive or backup that the search comes across is recorded, and does not hide the other files.
"""

import os
import re
import stat
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path

from requorum.common.fetched import RUNS
from requorum.common.parsing.backup_names import ENCRYPTED, MANIFEST, SNAPSHOT
from requorum.common.parsing.utf8 import printable
from requorum.common.problems import Problem
from requorum.etcd.storage.bolt_pages import HEAD
from requorum.etcd.storage.bolt_reader import Image
from requorum.offline.backups.file_types import format_of
from requorum.offline.backups.format import (
    LocalFolder,
)
from requorum.offline.backups.plain_copy import AGE_MAGIC, copy_plain, reading
from requorum.offline.backups.snapshot_file import FileImage, SnapshotError
from requorum.offline.backups.unpack import MAX_ENTRIES, Unpacker, Usage, not_unpacked, require_within_limit
from requorum.offline.salvage.input_content import is_packed, why_foreign
from requorum.offline.salvage.input_files import MEMBER_PARTS, File, refusal
from requorum.offline.salvage.input_in_use import Stamp, require_idle, stamp_of
from requorum.offline.salvage.input_manifests import read_listed_hash, require_listed_hash

_NOT_DATA = re.compile(
    rf"lost\+found|wal\.tmp|db\.tmp.*|\._.*|{RUNS}|(.+-)?(config|v2|v2-before-force)\.tar\.gz(\.zst\.age)?"
)
"""What a search passes over. The v2 archive of a backup has a rewritten WAL, which must not be taken for a member's.

The runs' copies lie among the backups, but may have discarded histories. They are read only if they are named.
"""
_MAX_NESTING = 4
_TAR_SUFFIXES = frozenset({".tar", ".tgz", ".txz"})


@dataclass(frozen=True)
class _Level:
    """Where a group of files was found: on the disk, or inside a packed file."""

    named: Path | None
    """The place that the operator has named, if a file of this group can have it."""
    depth: int = 0
    """How many packed files enclose the group."""
    usage: Usage | None = None
    """What the outermost of those has unpacked so far. On the disk, each file has limits of its own."""


@dataclass
class _Backups:
    """What the manifests in a group of files say, by the place of each backup's snapshot."""

    hashes: dict[Path, str] = field(default_factory=dict)
    unverifiable: set[Path] = field(default_factory=set)
    """The snapshots whose manifest is damaged."""


@dataclass
class Search:
    """Collects the files under the given paths. Raises SnapshotError, and OSError if a copy cannot be written."""

    identities: Sequence[Path]
    temporary: Callable[[], Path]
    """Returns a new path in a private directory."""
    stamps: dict[Path, Stamp] = field(default_factory=dict)
    """The state of each path on the disk when the search first saw it."""
    left_out: list[str] = field(default_factory=list)
    """One sentence for each file that may be etcd's and was not used."""
    unopened: list[Problem] = field(default_factory=list)
    """The damage of each archive or backup that the search came across and could not open."""
    has_unopened_tar: bool = False
    """One of those is a tar archive, which may be a later copy of a member beside it."""
    _unpacked: dict[Path, list[File]] = field(default_factory=dict)
    """The files in each packed file, by its real path, so that it is unpacked only once."""
    _entries: int = 0

    def find(self, start: Path, given: Path) -> list[File]:
        """Return the plain files in a file or directory."""
        self._entries = 0
        files = [File(place=path, path=path, given=given, origin=path) for path in self._walk(start, ())]
        return self._open_all(files, _Level(named=start))

    def _walk(self, path: Path, above: tuple[Path, ...]) -> Iterator[Path]:
        """Yield the regular files at or below a path. `above` are the real paths of the directories that led to it."""
        self._entries += 1
        if self._entries > MAX_ENTRIES:
            summary = f"{above[0]} has more than {MAX_ENTRIES:,} files, which is too many to search."
            raise refusal("snapshot-not-found", summary)
        if os.path.islink(path) and not os.path.exists(path):
            self.left_out.append(f"{path} is a link to {os.readlink(path)}, which is missing or unreadable.")
            return

        with reading(printable(str(path))):
            mode = path.stat().st_mode
            real = path.resolve()
            self.stamps.setdefault(path, stamp_of(path))
            is_loop = any(ancestor.is_relative_to(real) for ancestor in above)
            names = sorted(os.listdir(path)) if stat.S_ISDIR(mode) and not is_loop else []

        if stat.S_ISREG(mode):
            yield path
        elif stat.S_ISDIR(mode):
            for name in names:
                if not _NOT_DATA.fullmatch(name):
                    yield from self._walk(path / name, (*above, real))
        elif not above or _is_part_of_member(path):  # Any other special file is neither named nor etcd's.
            summary = f"{path} is a pipe, a socket or a device, but the data has to be read more than once."
            raise refusal("snapshot-not-a-database", summary, "Save the data to a regular file, and give that file.")

    def _open_all(self, files: list[File], level: _Level) -> list[File]:
        """Return the plain files in a group of files. The snapshot of a backup has to match its manifest."""
        backups = self._read_manifests(files)
        plain_files = []
        for file in files:
            # A manifest lists the snapshot under the name that it had before it was encrypted.
            listed_place = file.place.parent / file.place.name.removesuffix(ENCRYPTED)
            if listed_place in backups.unverifiable:
                continue
            listed_hash = backups.hashes.pop(listed_place, "")
            plain_files += self._open_unless_damaged(file, listed_hash, level)
        # No file has claimed the hashes that remain.
        for place in backups.hashes:
            self._record_damage(
                refusal("snapshot-damaged", f"{place} is missing from its backup.", "Use another backup.")
            )
        return plain_files

    def _read_manifests(self, files: list[File]) -> _Backups:
        backups = _Backups()
        for file in files:
            if file.place.name != MANIFEST:
                continue
            snapshot = file.place.with_name(SNAPSHOT)
            try:
                if listed_hash := read_listed_hash(file):
                    backups.hashes[snapshot] = listed_hash
            except SnapshotError as error:
                self._record_damage(error)
                backups.unverifiable.add(snapshot)
        return backups

    def _open_unless_damaged(self, file: File, listed_hash: str, level: _Level) -> list[File]:
        """Return the plain files in one file. Damage ends the search only if it cannot do without that file."""
        if listed_hash:
            file = replace(file, is_backup=True)
        verified = []
        try:
            for plain in self._open(file, level):
                if listed_hash:
                    require_listed_hash(plain, listed_hash)
                verified.append(plain)
        except SnapshotError as error:
            require_idle(file.origin, self.stamps[file.origin])  # An unfinished copy is the better explanation.
            if file.place == level.named:
                raise  # The operator has asked for this very file.
            if file.is_of_member:
                raise  # The member would be incomplete without it.
            self._record_damage(error)
            if _TAR_SUFFIXES.intersection(file.place.suffixes):
                self.has_unopened_tar = True
        return verified

    def _record_damage(self, error: SnapshotError) -> None:
        """Record damage, so that it does not hide the other files. Any other error can be corrected, and is raised."""
        if error.problem.code != "snapshot-damaged":
            raise error
        self.unopened.append(error.problem)

    def _open(self, file: File, level: _Level) -> list[File]:
        """Return a plain file itself, or the plain files in a packed one; nothing if it is not etcd's."""
        label = printable(str(file.place))
        is_expected = file.place == level.named or file.has_data_name
        if not is_expected and not os.access(file.path, os.R_OK):
            self.left_out.append(f"{label} cannot be read.")
            return []
        with reading(label), file.path.open("rb") as stream:
            head = stream.read(HEAD)
            if not is_packed(head):
                return self._keep_if_etcds(file, FileImage(stream), label, is_expected=is_expected)
        return self._open_packed(file, label, level, is_encrypted=head.startswith(AGE_MAGIC))

    def _keep_if_etcds(self, file: File, image: Image, label: str, *, is_expected: bool) -> list[File]:
        if file.is_of_member or file.is_backup:
            return [file]  # Its name or a manifest shows that it is etcd's, however damaged its content is.
        reason = why_foreign(image, file.name)
        if not reason:
            return [file]
        if is_expected:  # An unrelated file is not worth a mention.
            self.left_out.append(f"{label} {reason}.")
        return []

    def _open_packed(self, file: File, label: str, level: _Level, *, is_encrypted: bool) -> list[File]:
        if level.depth >= _MAX_NESTING:
            raise not_unpacked(label, f"it is nested deeper than the limit of {_MAX_NESTING} archives")
        real = file.path.resolve()
        if real in self._unpacked:
            return self._unpacked[real]

        usage = level.usage or Usage()
        contents = self._decrypt(file, label, usage) if is_encrypted else self._unpack(file, label, usage)
        # What is only encrypted or compressed keeps its place, so it is still the file that the operator has named.
        named = file.place if file.place == level.named else None
        self._unpacked[real] = self._open_all(contents, _Level(named, level.depth + 1, usage))
        return self._unpacked[real]

    def _decrypt(self, file: File, label: str, usage: Usage) -> list[File]:
        copy = self.temporary()
        copy_plain(LocalFolder(file.path.parent), file.path.name, copy, self.identities, label=label)
        usage.written_bytes += copy.stat().st_size
        require_within_limit(label, usage.written_bytes)
        return [replace(file, path=copy)]

    def _unpack(self, archive: File, label: str, usage: Usage) -> list[File]:
        copies: dict[Path, Path] = {}

        def select(name: str, head: bytes) -> Path | None:
            if not _should_extract(archive, name, head):
                return None
            copy = self.temporary()
            copies[_place_in(archive, name)] = copy
            return copy

        unpacker = Unpacker(label, select, usage=usage)
        unpacker.extract(archive.path, "Unpack the archive")

        # Links are never created. A hard link shares the copy of its target.
        for link in unpacker.links:
            place = _place_in(archive, link.name)
            target = _place_in(archive, link.linkname)
            if link.islnk() and target in copies:
                copies[place] = copies[target]
            elif place.name in MEMBER_PARTS or replace(archive, place=place).has_data_name:
                self.left_out.append(f"{place} is a link in an archive. `tar -h` packs what a link points to.")

        contents = []
        for place, copy in sorted(copies.items()):
            names = place.relative_to(archive.place).parts
            if not any(_NOT_DATA.fullmatch(name) for name in names):
                contents.append(replace(archive, place=place, path=copy))
        return contents


def _is_part_of_member(path: Path) -> bool:
    """Return whether a path is named like one of a member's directories or files."""
    return path.name in MEMBER_PARTS or File(place=path, path=path, given=path, origin=path).is_of_member


def _place_in(archive: File, name: str) -> Path:
    return archive.place / name.lstrip("/")


def _should_extract(archive: File, name: str, head: bytes) -> bool:
    """Return whether an entry needs a copy. `name` is empty for a layer of the packed file itself."""
    if is_packed(head):
        if name:
            return True  # A packed file inside an archive is opened in its turn.
        # The unpacker reads on through outer layers such as gzip and tar, but not through age or a zip file inside them.
        return format_of(head) in ("", "zip")
    entry = replace(archive, place=_place_in(archive, name))
    if entry.has_data_name:
        return True  # Even if it turns out not to be etcd's, it must not be left out silently.
    if entry.name == MANIFEST:
        return True  # It verifies the snapshot beside it.
    return not why_foreign(head, name)
