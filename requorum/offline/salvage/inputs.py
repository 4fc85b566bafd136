"""Turn the paths on a command line into members and snapshots. The given files are never written to."""

import os
import re
import time
from collections.abc import Iterable, Iterator, Sequence
from contextlib import ExitStack, closing, contextmanager
from dataclasses import dataclass, field, replace
from functools import cache
from itertools import count
from pathlib import Path
from typing import Literal

from requorum.common.fetched import locate
from requorum.common.files import is_present, list_directory
from requorum.common.parsing.backup_names import ENCRYPTED, MANIFEST
from requorum.common.parsing.utf8 import printable
from requorum.common.problems import Problem
from requorum.offline.backups.database_file import FileImage, has_checksum
from requorum.offline.backups.plain_copy import reading
from requorum.offline.backups.snapshot_file import SnapshotError, unreadable
from requorum.offline.salvage.input_files import MEMBER_PARTS, File, refusal
from requorum.offline.salvage.input_in_use import Stamp, require_idle
from requorum.offline.salvage.input_search import Search
lazy from requorum.remote import LocalDiskFullError, temp_directory

Kind = Literal["member", "database", "snapshot", "backup"]

_SETTLE_SECONDS = 0.1
"""A file that was written more recently is watched for this long, because its copy may be unfinished."""
_MAX_REASONS = 5
_SAVED_DATA = re.compile(r"(.+)-data(\.tar\.gz(\.zst\.age)?)")
"""The name of the archive in which a run saves a host's whole data directory."""


@dataclass(frozen=True)
class Input:
    """The files of one member, or one database. They are plain local files, and may be damaged."""

    label: str
    given: Path
    kind: Kind
    database: Path | None = None
    snap_dir: Path | None = None
    wal_dir: Path | None = None
    notes: tuple[str, ...] = ()
    """Sentences to show to the user, such as which files were left out."""
    folders: dict[str, str] = field(default_factory=dict, compare=False)
    """How messages refer to `snap` and `wal`, whose files may have been unpacked to a temporary place."""
    stamps: dict[Path, Stamp] = field(default_factory=dict, compare=False, repr=False)
    is_before_restore: bool = False
    """Another input continues its writes, in a cluster that was restored since."""
    unopened: tuple[Problem, ...] = field(default=(), compare=False)
    """The damage of the archives and backups that were found with it, and could not be opened."""
    has_unopened_tar: bool = field(default=False, compare=False)
    """One of them is a tar archive. Unlike a periodic snapshot, that may be a later copy of a member."""

    @property
    def modified(self) -> int:
        """When its files, or the archive that has them, were last written, in nanoseconds; 0 if that is unknown."""
        return max((stamp[-1] for stamp in self.stamps.values() if stamp), default=0)

    def require_unchanged(self) -> None:
        """Raise SnapshotError if the files have changed since they were found, or if etcd is using them."""
        for path, stamp in self.stamps.items():
            require_idle(path, stamp)


@contextmanager
def open_inputs(
    paths: Sequence[Path], identities: Sequence[Path] = (), *, with_old_copies: bool = True
) -> Iterator[list[Input]]:
    """Yield each member and snapshot in the paths once, and remove the temporary copies afterwards.

    `identities` are the files with private keys. Raises SnapshotError, also if no path has any data.
    Without `with_old_copies`, a data directory that a run has saved stands only for the files that etcd used.
    """
    with closing(ExitStack()) as cleanup:  # `temp_directory` must not take the caller's OSError for a full disk
        directory, numbers = cache(lambda: _make_directory(cleanup)), count()
        search = Search(identities, lambda: directory() / str(next(numbers)))
        try:
            inputs = _collect(list(map(_locate, paths)), search, with_old_copies=with_old_copies)
        except OSError as error:
            raise _no_space(error.strerror) from None
        yield inputs


def describe_unopened(inputs: Iterable[Input]) -> list[str]:
    """Return a text for each archive or backup that was too damaged to become an input."""
    summaries = dict.fromkeys(problem.summary for source in inputs for problem in source.unopened)
    return [f"{summary} Its data was left out." for summary in summaries]


def _make_directory(cleanup: ExitStack) -> Path:
    try:
        return cleanup.enter_context(temp_directory())
    except LocalDiskFullError as error:
        raise _no_space(error.found) from None


def _no_space(reason: str | None) -> Exception:
    remedy = "Free space in the temporary directory, or set TMPDIR to a directory on a larger disk."
    return refusal("snapshot-unreadable", f"A temporary copy cannot be written: {reason}.", remedy)


@dataclass(eq=False)
class _Group:
    """Files that belong together, by name."""

    place: Path
    files: dict[str, File] = field(default_factory=dict)
    notes: tuple[str, ...] = ()

    @property
    def database(self) -> File | None:
        return next((file for file in self.files.values() if file.is_database), None)

    @property
    def segments(self) -> list[File]:
        return [file for file in self.files.values() if file.is_segment]

    @property
    def kind(self) -> Kind:
        database = self.database
        if database is None or database.is_in_snap or len(self.files) > 1:
            return "member"
        with reading(str(database.place)), database.path.open("rb") as file:
            is_snapshot = has_checksum(FileImage(file), database.path.stat().st_size)
        return "backup" if database.is_backup else "snapshot" if is_snapshot else "database"


def _collect(paths: Sequence[Path], search: Search, *, with_old_copies: bool) -> list[Input]:
    files = [file for path in paths for file in _find(path, search)]
    if not files:
        code = "snapshot-not-a-database" if paths[0].is_file() else "snapshot-not-found"
        raise refusal(code, " ".join(search.left_out[: _MAX_REASONS + 1]))
    groups = _group(files)
    if not with_old_copies:
        for old in _find_old_copies(groups):
            groups.remove(old)
            search.left_out.append(f"{old.place} is not the data that etcd used. To read it, unpack the archive.")
    groups = _without_duplicates(groups)
    _join_separate_wals(groups)
    inputs = [_as_input(group, search) for group in groups]
    now = time.time()
    ages = [abs(now - stamp[-1] / 1e9) for source in inputs for stamp in source.stamps.values() if stamp]
    time.sleep(_SETTLE_SECONDS - min([_SETTLE_SECONDS, *ages]))
    for source in inputs:
        source.require_unchanged()
    if left_out := [f"Left out: {printable(reason)}" for reason in dict.fromkeys(search.left_out)]:
        inputs[0] = replace(inputs[0], notes=(*inputs[0].notes, *left_out))
    return inputs


def _find(given: Path, search: Search) -> list[File]:
    """Return etcd's files in a path. If there are none, as in the copy of an emptied host, note why it is left out."""
    with reading(printable(str(given))):
        if not given.is_symlink() and not is_present(given):
            raise refusal("snapshot-not-found", f"{given} does not exist on this machine.")
        starts, known = _widen(given), len(search.left_out)
    known_damage = len(search.unopened)
    if files := [file for start in starts for file in search.find(start, given)]:
        return files
    if damage := search.unopened[known_damage:]:
        raise SnapshotError(damage[0])
    if given.is_dir() or not search.left_out[known:]:
        search.left_out.insert(known, f"{given} contains no etcd database, snapshot or WAL.")
    return []


def _widen(given: Path) -> list[Path]:
    """Return where to search. Any part of a member stands for all of it, so that no newer writes are overlooked."""
    if given.name == MANIFEST:
        return [given.parent]
    for path in (given, Path(os.path.realpath(given))):
        file = File(path, path, given, path)
        folder = path.parent if path.is_file() and file.is_of_member else path
        if folder.name in ("snap", "wal") and folder.is_dir():
            return [part for name in ("snap", "wal") if os.path.lexists(part := folder.with_name(name))]
    if not file.is_segment:
        return [given]
    with reading(str(given.parent)):
        siblings = [path for path in list_directory(given.parent) if path.match("*-*.wal")]
    return sorted({given, *siblings})


def _locate(path: Path) -> Path:
    try:
        return locate(path)
    except OSError as error:
        raise unreadable(str(error.filename or path), error) from None


def _group(files: list[File]) -> list[_Group]:
    """Group a member's files by its directory. Any other database is a group of its own."""
    groups: dict[Path, _Group] = {}
    for file in files:
        place = folder = file.place.parent
        if file.is_of_member or file.name == "db":
            if folder.name in ("snap", "wal"):
                place = folder.parent
            elif folder.name.removesuffix(ENCRYPTED).endswith("-wal.tar.gz"):
                # A run saves a separate WAL next to the data directory.
                data = folder.with_name(re.sub(r"wal(?=\.tar\.gz(\.zst\.age)?$)", "data", folder.name)) / "member"
                place = data if data in groups else folder
        elif not file.is_backup:
            place = file.place
        group = groups.setdefault(place, _Group(place))
        if group.files.get(file.name, file).path != file.path or (
            file.is_segment and any(segment.place.parent != folder for segment in group.segments[:1])
        ):
            summary = f"{file.place} is one of several copies of a member's files in {place}."
            raise refusal("snapshot-not-found", summary, "Put each copy into a directory of its own.")
        group.files.setdefault(file.name, file)
    return list(groups.values())


def _find_old_copies(groups: list[_Group]) -> list[_Group]:
    """Return the other data, such as `member.bak`, in each saved data directory that has a `member` at its top."""
    old_copies = []
    for member in groups:
        archive = member.place.parent
        saved = _SAVED_DATA.fullmatch(archive.name)
        if member.place.name != "member" or not saved:
            continue
        wal_archive = archive.with_name(f"{saved[1]}-wal{saved[2]}")
        for group in groups:
            is_saved_with_member = group.place.is_relative_to(archive) or group.place.is_relative_to(wal_archive)
            if group is member or group in old_copies or not is_saved_with_member:
                continue
            if not member.segments and len(group.segments) == len(group.files):
                continue  # This may be the member's separate WAL.
            old_copies.append(group)
    return old_copies


def _without_duplicates(groups: list[_Group]) -> list[_Group]:
    """Drop each group whose files all belong to another, as happens with links and overlapping paths."""
    unique: dict[frozenset[Path], _Group] = {}
    for group in groups:
        unique.setdefault(frozenset(file.path.resolve() for file in group.files.values()), group)
    return [group for files, group in unique.items() if not any(files < others for others in unique)]


def _join_separate_wals(groups: list[_Group]) -> None:
    """Join a WAL and a database that lack each other, if they are the only such pair below some directory."""
    wals = [group for group in groups if len(group.segments) == len(group.files)]
    databases = [group for group in groups if not group.segments and group.kind in ("member", "database")]
    places = {group: Path(os.path.abspath(group.place)) for group in (*wals, *databases)}
    parents = {parent for group in wals for parent in (places[group], *places[group].parents)}
    for parent in sorted(parents, key=lambda path: -len(path.parts)):
        match [[group for group in side if places[group].is_relative_to(parent)] for side in (wals, databases)]:
            case [[wal], [database]] if not wal.place.name == database.place.name == "member":  # two damaged members
                database.files.update(wal.files)
                database.notes = (printable(f"The WAL in {wal.segments[0].place.parent} is read with this database."),)
                databases.remove(database)
                wals.remove(wal)
                groups.remove(wal)


def _as_input(group: _Group, search: Search) -> Input:
    files, database, kind = list(group.files.values()), group.database, group.kind
    place = group.place.parent if group.place.name == "member" else group.place
    if database and kind in ("database", "snapshot"):
        place = database.place
    folders = [file.origin.parent for file in files if file.origin.parent.name in MEMBER_PARTS]
    watched = [*(file.origin for file in files), *folders]
    return Input(
        label=printable(str(place)),
        given=files[0].given,
        kind=kind,
        database=database.path if database else None,
        snap_dir=_directory_of([file for file in files if file.is_in_snap], search),
        wal_dir=_directory_of(group.segments, search),
        notes=group.notes,
        folders={"wal" if file.is_segment else "snap": printable(str(file.place.parent)) for file in files},
        stamps={path: search.stamps[path] for path in watched if path in search.stamps},
        unopened=tuple(search.unopened),
        has_unopened_tar=search.has_unopened_tar,
    )


def _directory_of(files: list[File], search: Search) -> Path | None:
    """Return a directory with the files under etcd's names, which have been matched against its patterns."""
    if not files:
        return None
    if all(file.path == files[0].path.with_name(file.name) for file in files):
        return files[0].path.parent
    (directory := search.temporary()).mkdir()
    for file in files:
        (directory / file.name).symlink_to(file.path.absolute())
    return directory
