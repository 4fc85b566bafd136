"""Decide whether a stretch of the WAL continues a base, and which revisions the two reach.

Invariant: entries are applied only to a base that they follow without a gap, and that belongs to their history.
"""

import posixpath
from bisect import bisect_left
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass

from requorum.common import progress
from requorum.etcd.storage.ancestry import has_bumped_request, is_bumped, is_produced_by
from requorum.etcd.storage.errors import DataError
from requorum.etcd.storage.timeline import Timeline, read_timeline
from requorum.etcd.storage.wal.stretch import Stretch
from requorum.offline.backups.snapshot_file import FileImage, unreadable
from requorum.offline.salvage.bases import Base, Bases
from requorum.offline.salvage.wals import Wal, Wals


@dataclass(frozen=True)
class Reach:
    """A base, the entries after it, and the revisions that they reach."""

    base: Base
    entries: Stretch
    timeline: Timeline
    is_current: bool = True
    """This is the members' history, and not one that a restore has replaced."""
    selector: Base | None = None
    """For a replaced history that shares numbers with a preferred one: the oldest base with which `--restore` selects it."""

    def restore_for(self, revision: int, preferred: Sequence[Reach]) -> str | None:
        """Return the value of `--restore` that selects a revision of this history, and not that of a preferred one.

        It is empty if the number is enough, and None if no known snapshot selects it.
        """
        if self.is_current or not any(revision in reach.timeline for reach in preferred):
            return ""
        base = self.selector
        return base.source if base and (base is self.base or base.revision <= revision) else None

    @property
    def last_index(self) -> int:
        """The index of the last entry, or that of the base if there is none."""
        return self.base.index + len(self.entries)


def shares_members(base: Base, stretch: Stretch) -> bool:
    """Return whether the member IDs allow that both are from one cluster."""
    joined = {change.node_id for change in stretch.changes if change.index > base.index and change.kind != "remove"}
    return not (base.member_ids and stretch.node_ids) or not stretch.node_ids.isdisjoint(base.member_ids | joined)


def may_continue(base: Base, stretch: Stretch) -> bool:
    """Return whether the indexes and IDs allow that a stretch continues a base. Nothing is fetched."""
    if not base.index:
        return stretch.needs_no_base and base.revision == 1
    return stretch.first - 1 <= base.index <= stretch.last and shares_members(base, stretch)


class Linker:
    def __init__(self, bases: Bases, wals: Wals, version: str) -> None:
        self._bases, self._wals, self._version = bases, wals, version
        self._timelines: dict[tuple[Base, str, int, bool], Timeline] = {}
        self.mismatches: dict[Base, str] = {}
        """Why a base could not be linked, as a sentence."""

    def link(
        self, base: Base, stretch: Stretch, others: Sequence[Base], *, is_current: bool = True, with_past: bool = False
    ) -> Reach | None:
        """Return what a base reaches with a stretch, which may be empty; None if they do not belong together.

        The result is checked against the revisions of the `others` that lie within the stretch.
        `with_past` adds the revisions inside the base, for which all of its keys are loaded.
        """
        if not self._bases.verify(base):
            return None
        try:
            if not stretch:
                return Reach(base, stretch, self._timeline(base, stretch, with_past), is_current)
            if reason := self.find_mismatch(base, stretch):
                self.mismatches.setdefault(base, reason)
                return None
            later = [other for other in others if other.index > base.index and may_continue(other, stretch)]
            entries = _before_bump(base, stretch.between(base.index + 1, stretch.last), later)
            reach = Reach(base, entries, self._timeline(base, entries, with_past), is_current)
            for other in later:
                self._require_agreement(reach, other, stretch)
        except DataError as error:
            onto = base.source or "an empty database"
            what = f"The WAL {stretch.label} cannot be replayed onto {onto}" if stretch else f"{onto} cannot be read"
            self.mismatches.setdefault(base, f"{what}: {error}.")
            return None
        self.mismatches.pop(base, None)
        return reach

    def is_continued(self, base: Base, stretch: Stretch) -> bool:
        """Return whether a base is intact and of a stretch's history. It is fetched only if its summary allows that."""
        try:
            return may_continue(base, stretch) and self._bases.verify(base) and not self.find_mismatch(base, stretch)
        except DataError:
            return False

    def find_mismatch(self, base: Base, stretch: Stretch) -> str:
        """Return why a verified base is not known to be of a stretch's history; empty if it is. Raises DataError."""
        if base.snapshot is None:
            return ""
        with _opened(base, "Compare the database with the WAL") as image:
            verdict = image is not None and may_continue(base, stretch) and is_produced_by(image, stretch)
        if verdict is not None:
            return "" if verdict else f"{base.source} has other writes than the WAL {stretch.label}."
        for wal in self._wals.holders_of(stretch):
            if _is_next_to(base, wal) or (wal.is_current and self._bases.has_newest_record(wal.member, base.snapshot)):
                return ""
        return f"{base.source} and the WAL {stretch.label} have no write in common, so their histories may differ."

    def _timeline(self, base: Base, entries: Stretch, with_past: bool) -> Timeline:
        if not entries and not with_past and base.snapshot:
            return Timeline(base.revision, base.revision, [base.index], [base.snapshot.key_count], (), ())
        key = (base, entries.label, len(entries), with_past)
        if key not in self._timelines:
            with _opened(base, "Load the database's keys") as image:
                self._timelines[key] = read_timeline(image, entries, self._version, with_past=with_past)
        return self._timelines[key]

    def _require_agreement(self, reach: Reach, other: Base, stretch: Stretch) -> None:
        """Raise DataError if a database of this WAL has another revision at its index than the timeline."""
        expected = reach.timeline.base_revision + bisect_left(reach.timeline.indexes, other.index)
        if other.index > reach.last_index or other.revision == expected:
            return
        if not any(_is_next_to(other, wal) for wal in self._wals.holders_of(stretch)):
            return
        if other.is_in_use or (self._bases.verify(other) and not self.find_mismatch(other, stretch)):
            raise DataError(
                f"entry {other.index} would lead to revision {expected}, "
                f"but {other.source} has revision {other.revision} there"
            )


def _before_bump(base: Base, entries: Stretch, later: Sequence[Base]) -> Stretch:
    """Return the entries before a forced start that may have come with a bump. No entry records the bump itself."""
    forced = min((change.index for change in entries.changes if change.forced and change.index > base.index), default=0)
    if not forced or not entries:
        return entries
    highest, after = base.revision + len(entries), entries.between(forced, entries.last)
    if any(is_bumped(later_base.revision, highest) for later_base in later) or has_bumped_request(after, highest):
        return entries.between(0, forced - 1)
    return entries


def _is_next_to(base: Base, wal: Wal) -> bool:
    directory, name = posixpath.split(base.source)
    return directory == wal.snap_label and (name == "db" or name.endswith(".snap.db"))


@contextmanager
def _opened(base: Base, title: str) -> Iterator[FileImage | None]:
    if base.snapshot is None:
        yield None
        return
    try:
        with open(base.snapshot.local_path, "rb") as file, progress.task(title, total=base.snapshot.size) as task:
            yield FileImage(file, task)
    except OSError as error:
        raise unreadable(base.source, error) from None
