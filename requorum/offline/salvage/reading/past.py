"""Read the revisions that the newest database lacks, from the same bases and WALs as `requorum history`."""

from contextlib import ExitStack
from dataclasses import replace
from functools import cached_property
from pathlib import Path

from requorum.offline.backups.database_file import FileImage
from requorum.offline.salvage.reading.selection import Selection
lazy from requorum.offline.salvage.reach import Reach
lazy from requorum.offline.salvage.rebuild import open_sources


class Past:
    """The other revisions of a selection's keys. Nothing is read until it is needed.

    Its results are usable until `files` is closed. Its methods raise SnapshotError, DataError and OSError.
    """

    def __init__(self, newest: Selection, files: ExitStack) -> None:
        self._newest = newest
        self._files = files

    @cached_property
    def _reaches(self) -> list[Reach]:
        source = self._newest.source
        if not source.may_have_more_revisions:
            return []
        sources = self._files.enter_context(open_sources(source.inputs, source.advice))
        return sorted(sources.reachable(), key=lambda reach: not reach.is_current)

    def select(self, revision: int) -> Selection | None:
        """Return the keys at a revision; None if the files do not reach it."""
        for reach in self._reaches:
            if revision in reach.timeline:
                return self._select(reach, revision)
        return None

    def find_last_seen(self) -> int:
        """Return the latest revision at which one of the keys is known to exist; 0 if there is none."""
        newest = self._newest
        if newest.last_seen or (newest.has_revision(1) and not newest.source.is_rescued):
            return newest.last_seen
        for reach in self._reaches:
            if reach.is_current and (revision := self._select(reach, 0).last_seen):
                return revision
        return 0

    def list_ranges(self) -> list[range]:
        """Return the revisions that can be read, in ascending order."""
        wal = self._newest.wal
        bounds = [(reach.timeline.first_revision, reach.timeline.last_revision) for reach in self._reaches]
        merged: list[range] = []
        for first, last in sorted([(wal.first_revision, wal.last_revision), *bounds]):
            if merged and first <= merged[-1].stop:
                merged[-1] = range(merged[-1].start, max(merged[-1].stop, last + 1))
            else:
                merged.append(range(first, last + 1))
        return merged

    def _select(self, reach: Reach, revision: int) -> Selection:
        newest = self._newest
        image = None
        if reach.base.snapshot:
            database = Path(reach.base.snapshot.local_path)
            image = FileImage(self._files.enter_context(database.open("rb")))
        entries = reach.entries
        if revision:
            entries = entries.between(0, reach.timeline.index_at(revision))

        used = " and ".join(filter(None, (reach.base.source, reach.entries.label)))
        notes = [f"Revision {revision} was read from {used}."]
        if not reach.is_current:
            notes.append("It belongs to a history that a restore has replaced.")
        commit = newest.source.commit if reach.is_current else entries.commit
        source = replace(
            newest.source, image=image, entries=entries, commit=commit, is_rescued=False, notes=notes, uncertain={}
        )
        selection = Selection(source, newest.keys, revision)
        selection.revision = max(revision, newest.wal.committed_revision)
        return selection
