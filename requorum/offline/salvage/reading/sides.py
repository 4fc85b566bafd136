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
from requorum.etcd.storage.errors import DataError
from requorum.etcd.storage.key_loss import KeyLoss
from requorum.offline.backups.snapshot_file import SnapshotError
from requorum.offline.salvage.reading.pairing import Side, compare
from requorum.offline.salvage.reading.source import Source, open_remains, open_source
from requorum.remote import RemoteError

ONLY_DISCARDED = "-"
CHANGED = "~"
ONLY_KEPT = "+"


class Sides:
    """One comparison. Its properties are valid once `differences` has ended."""

    def __init__(self, kept: Source, discarded: Source) -> None:
        self.kept = Side(kept, b"", at=sys.maxsize)
        self.discarded = Side(discarded, b"", at=sys.maxsize)

    def differences(self) -> Iterator[tuple[str, bytes]]:
        """Yield the sign and name of each key that differs, in etcd's order. Raises DataError and OSError."""
        probe = PROBE.encode()
        for sign, key in compare(self.discarded, self.kept):
            is_unknown = sign == ONLY_KEPT and self.discarded.source.has_only_wal
            if not (is_unknown or key.startswith(probe)):
                yield sign, key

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


def measure_loss(kept: Path, discarded: Path) -> KeyLoss:
    """Return what it costs to keep the first copy. If either cannot be read, the result has only a doubt."""
    loss = KeyLoss()
    samples = {ONLY_DISCARDED: loss.only_discarded, CHANGED: loss.changed, ONLY_KEPT: loss.only_kept}
    try:
        with open_source(kept, ()) as kept_source, open_remains(discarded) as discarded_source:
            sides = Sides(kept_source, discarded_source)
            for sign, key in sides.differences():
                samples[sign].add(key)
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
