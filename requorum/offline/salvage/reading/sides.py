"""Compare data that is discarded with the data that is kept, from local copies and in bounded memory.

Every write in a WAL counts. The commit index on disk lags behind, so the last writes may have been acknowledged.
"""

from __future__ import annotations

import sys
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

from requorum.common.wording import as_sentence
from requorum.etcd.api.client import PROBE
from requorum.etcd.storage.backend import read_image, serve_image
from requorum.etcd.storage.errors import DataError
from requorum.etcd.storage.key_loss import KeyLoss
from requorum.etcd.storage.keyless import UNWRITTEN, AuthLoss, Keyless, find_auth_loss, read_keyless
from requorum.offline.backups.snapshot_file import SnapshotError
from requorum.offline.salvage.reading.pairing import Difference, Side, find_differences
from requorum.offline.salvage.reading.source import Source, open_remains, open_source
from requorum.remote import RemoteError

ONLY_DISCARDED = "-"
CHANGED = "~"
DELETED = "+"
"""The discarded data has deleted the key, so it comes back."""
ONLY_KEPT = ">"
"""The discarded data is not known to have had the key."""


class Sides:
    """One comparison. Its properties are valid once `differences` has ended."""

    def __init__(self, kept: Source, discarded: Source) -> None:
        self.kept = Side(kept, b"", at=sys.maxsize)
        self.discarded = Side(discarded, b"", at=sys.maxsize)
        self.may_hide_deletions = False
        """A compaction of the discarded data hides whether it has ever had some of the kept keys."""
        self._compacted = read_image(discarded.image).compact_revision if discarded.image else 0

    def differences(self) -> Iterator[tuple[str, bytes]]:
        """Yield the sign and name of each key that differs, in etcd's order. Raises DataError and OSError."""
        probe = PROBE.encode()
        for difference in find_differences(self.discarded, self.kept):
            if difference.key.startswith(probe):
                continue
            if difference.sign != DELETED or self._is_deleted(difference):
                yield difference.sign, difference.key
            elif not self.discarded.source.has_only_wal:
                yield ONLY_KEPT, difference.key

    def _is_deleted(self, difference: Difference) -> bool:
        """Return whether the discarded data has deleted a key that only the kept data has."""
        if difference.is_superseded:
            return False  # Both have deleted it, and the kept data has created it again.
        if self.discarded.source.has_only_wal:
            return difference.is_in_old  # Its revisions are unknown.
        if not (difference.is_in_old or self._compacted):
            return False
        created = self.kept.create_revision_at(difference.new_place)
        if difference.is_in_old:
            return created <= self.discarded.wal.last_revision
        if created > self._compacted:
            return False
        # A compaction removes the record of a deletion. But a key from the common past was on both sides.
        if created <= self.kept.shared_revision:
            return True
        self.may_hide_deletions = True
        return False

    def compare_users(self) -> AuthLoss | None:
        """Return the lost changes of users and roles; None if there are none, or no database shows them."""
        if self.discarded.source.has_only_wal:
            return None
        try:
            return find_auth_loss(_read_keyless(self.kept.source), _read_keyless(self.discarded.source))
        except DataError:
            return AuthLoss()  # The keys are still worth listing.

    @property
    def doubt(self) -> str:
        """Why the differences may be incomplete; empty if both sides were read to their end."""
        if self.discarded.source.has_only_wal:
            return "Its database cannot be read, so only the writes in its WAL were compared. Some may have failed."
        if self.kept.source.damage or self.discarded.source.damage:
            return "Some files are damaged, so the comparison may be incomplete."
        if self.kept.wal.unapplied or self.discarded.wal.unapplied:
            return "The last writes in a WAL cannot be applied without etcd, and were not compared."
        return ""

    @property
    def get_options(self) -> tuple[str, ...]:
        """The options with which `requorum get` reads the discarded data as it was compared."""
        wal = self.discarded.wal
        if wal.last_revision > wal.committed_revision:
            return "--rev", str(wal.last_revision)
        return ()


def _read_keyless(source: Source) -> Keyless:
    base = serve_image(read_keyless(), source.image) if source.image else UNWRITTEN
    return base.after([source.entries]) if source.entries else base


def measure_loss(kept: Path, discarded: Path) -> KeyLoss:
    """Return what it costs to keep the first copy. If either cannot be read, the result has only a doubt."""
    loss = KeyLoss()
    samples = {
        ONLY_DISCARDED: loss.only_discarded,
        CHANGED: loss.changed,
        DELETED: loss.only_kept,
        ONLY_KEPT: loss.only_kept,
    }
    try:
        with open_source(kept, ()) as kept_source, open_remains(discarded) as discarded_source:
            sides = Sides(kept_source, discarded_source)
            for sign, key in sides.differences():
                samples[sign].add(key)
                if sign == DELETED:
                    loss.deleted.add(key)
    except (SnapshotError, DataError, RemoteError, OSError) as error:
        return KeyLoss(doubt=explain_failure(error))
    return replace(loss, kept_count=sides.kept.key_count, discarded_count=sides.discarded.key_count, doubt=sides.doubt)


def explain_failure(error: Exception) -> str:
    """Return why the keys were not compared, in full sentences."""
    reason = str(error) or type(error).__name__
    if isinstance(error, SnapshotError):
        reason = error.problem.summary
    elif isinstance(error, RemoteError):
        reason = error.found
    return f"The keys could not be compared. {as_sentence(reason)}"
