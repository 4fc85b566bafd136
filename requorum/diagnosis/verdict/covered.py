"""Decide whether a damaged member can be replaced without asking, although there is no quorum.

A member acknowledges an entry only after writing it to its WAL. So if that WAL is whole, and the survivor keeps the same
history up to its end, the damaged database can contain no acknowledged write that the survivor lacks.
"""

from __future__ import annotations

from requorum.diagnosis.verdict.survivor import Candidate
from requorum.etcd.storage.data_dir import DataDir


def is_covered(damaged: DataDir, survivor: Candidate, kept: DataDir) -> bool:
    """Return whether the survivor, whose data is `kept`, is known to keep every write in the damaged data."""
    wal, last = damaged.log, damaged.last
    if wal is None or last is None or kept.log is None or damaged.busy:
        return False
    is_whole = not (wal.torn or wal.stale or wal.unconfirmed) and damaged.last_committed <= wal.last_index
    is_within = last <= survivor.last_keepable and wal.last_index <= survivor.last_kept
    is_same_history = (
        wal.cluster_id == survivor.cluster_id
        and _have_same_samples(damaged, kept)
        and all(change in kept.log.conf_changes for change in wal.conf_changes if change.forced)
        and (damaged.revision or 0) <= survivor.max_revision
    )
    return is_whole and is_within and is_same_history


def _have_same_samples(damaged: DataDir, kept: DataDir) -> bool:
    """Return whether both WALs have the damaged one's last sampled entry. By Raft's rules they are then equal up to it.

    The entries of a bootstrap do not count, because a restored snapshot of any age begins with the same ones.
    """
    index = max(damaged.samples, default=0)
    return index > len(damaged.initial_members) + 1 and kept.samples.get(index) == damaged.samples[index]
