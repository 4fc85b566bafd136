"""Compare data that is discarded with the data that is kept, from local copies and in bounded memory.

Invariant: a key that differs is lost, unless the kept history is known to have had the discarded state of it. A value
that was overwritten or deleted later is not lost.

Every write in a WAL counts. The commit index on disk lags behind, so the last writes may have been acknowledged.
"""

import sys
from collections.abc import Iterator
from dataclasses import replace
from functools import cached_property
from pathlib import Path

from requorum.audit.journal.records import ForcedLog
from requorum.common.wording import as_sentence
from requorum.etcd.api.client import PROBE
from requorum.etcd.storage.backend import read_image, serve_image
from requorum.etcd.storage.control_plane import UserWrites
from requorum.etcd.storage.errors import DataError
from requorum.etcd.storage.key_loss import KeyLoss
from requorum.etcd.storage.keyless import UNWRITTEN, AuthLoss, Keyless, find_auth_loss, read_keyless
from requorum.etcd.storage.membership import voter_ids_of
from requorum.etcd.storage.requests import V2, Auth, Grant, Request, is_write, read_request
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
    """One comparison. Its properties are valid once `differences` has ended.

    Args:
        is_presumed_kept: The diagnosis has established that the kept data has every acknowledged write. Only a committed
            write that the kept history cannot have had refutes that.
        forced: The forced start from which the kept data comes. The discarded data may be that of a voter which it removed.
    """

    def __init__(
        self, kept: Source, discarded: Source, *, is_presumed_kept: bool = False, forced: ForcedLog | None = None
    ) -> None:
        self._is_presumed_kept = is_presumed_kept and not _is_forced(discarded)
        self._forced = forced
        self.kept = Side(kept, b"", at=sys.maxsize)
        self.discarded = Side(discarded, b"", at=0 if self._is_presumed_kept else sys.maxsize)
        self.may_hide_deletions = False
        """A compaction of the discarded data hides whether it has ever had some of the kept keys."""
        self._compacted = read_image(discarded.image).compact_revision if discarded.image else 0
        self._kept_compacted = read_image(kept.image).compact_revision if kept.image else 0

    def differences(self) -> Iterator[tuple[str, bytes]]:
        """Yield the sign and name of each key that differs, in etcd's order. Raises DataError and OSError."""
        probe = PROBE.encode()
        for difference in find_differences(self.discarded, self.kept):
            if difference.key.startswith(probe):
                continue
            is_kept = self._has_no_own_write or self._was_kept(difference)
            if not is_kept and (difference.sign != DELETED or self._is_deleted(difference)):
                yield difference.sign, difference.key
            elif difference.sign == DELETED and not self.discarded.source.has_only_wal:
                yield ONLY_KEPT, difference.key

    def _was_kept(self, difference: Difference) -> bool:
        """Return whether the kept history has had the newest discarded record of a key, and has replaced it since."""
        if difference.is_superseded:
            return True
        if not difference.is_in_old or self.discarded.source.has_only_wal:
            return False
        revision = self.discarded.revision_at(difference.old_place)
        if self.voter and self._forced and revision <= self._forced.revision:
            return True  # The survivor had applied that revision, so any other write at it was never committed.
        if revision > self._kept_compacted or self.kept.source.damage:
            return False  # The kept data would still have the record, or may have lost it.
        if 0 < self.kept.conflict_revision <= revision:
            return False
        # Only a later write lets a compaction drop a record. In the common past, the discarded data would have that too.
        if self._kept_compacted <= self.kept.shared_revision:
            return False
        return revision <= self.kept.shared_revision or (self._is_presumed_kept and self.kept.shared_revision > 0)

    @cached_property
    def _has_no_own_write(self) -> bool:
        """Whether the WAL shows that no difference can be a user's lost write."""
        member = self.discarded.source.member
        if self.voter and self._forced and member:
            # By Raft's order, the survivor had every entry of this WAL that can have been committed.
            return member.last <= (self._forced.term, self._forced.index)
        return _is_bare_control_plane(self.discarded.source)

    @cached_property
    def voter(self) -> int:
        """The ID of the discarded member, if it has all that it has ever acknowledged as a voter of `forced`; otherwise 0."""
        forced = self._forced
        source = self.discarded.source
        member = source.member
        if forced is None or member is None or member.log is None or source.damage:
            return 0
        if member.cluster_id != forced.cluster_id or member.member_id not in forced.voters:
            return 0
        # An emptied host that bootstraps again has the same IDs, but no record in common.
        if not self.kept.shared_revision:
            return 0
        if 0 < self.kept.conflict_revision <= min(forced.revision, self.discarded.wal.committed_revision):
            return 0  # Within one cluster, only uncommitted writes can differ.
        if member.log.blank_vote_term:
            return 0  # It has lost its data once, and may not have received all of it again.
        has_later_change = any(change.index > forced.index for change in member.log.conf_changes)
        if has_later_change or _is_forced(source) or voter_ids_of(member.members) != set(forced.voters):
            return 0  # Other voters may have formed a quorum without it.
        return member.member_id

    @property
    def is_conclusive(self) -> bool:
        """Whether the differences show everything that `voter` has beyond the survivor's WAL. Raises DataError."""
        member = self.discarded.source.member
        if not self.voter or self._forced is None or member is None:
            return False
        if self._has_no_own_write:
            return True
        end = (self._forced.term, self._forced.index)
        wal = member.stretches[-1]
        if (wal.term_at(wal.first), wal.first) > end:
            return False  # Some of its later entries have been purged.
        later = (entry for entry in wal if (entry.term, entry.index) > end and not entry.type)
        return not any(_is_unlisted_write(read_request(entry.data)) for entry in later)

    @property
    def has_later_revisions(self) -> bool:
        """Whether `voter` may have reached revisions that the survivor had not."""
        if not self.voter or self._forced is None or self._has_no_own_write:
            return False
        return self.discarded.wal.last_revision > self._forced.revision

    def _is_deleted(self, difference: Difference) -> bool:
        """Return whether the discarded data has deleted a key that only the kept data has."""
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
        if self.discarded.source.has_only_wal or self._has_no_own_write:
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
        if self._has_no_own_write:
            return ""
        if self.kept.wal.unapplied or self.discarded.wal.unapplied:
            return "The last writes in a WAL cannot be applied without etcd, and were not compared."
        return ""

    @property
    def get_options(self) -> tuple[str, ...]:
        """The options with which `requorum get` reads the discarded data as it was compared."""
        wal = self.discarded.wal
        if wal.last_revision > wal.committed_revision and not self._is_presumed_kept:
            return "--rev", str(wal.last_revision)
        return ()


def _is_unlisted_write(request: Request) -> bool:
    """Return whether a request writes something that a list may not show: a v2 key, a lease or a password."""
    if isinstance(request, V2):
        # etcd keeps its members under /0/, and clients' keys elsewhere.
        return request.method in ("PUT", "POST", "DELETE") and not request.path.startswith("/0/")
    return isinstance(request, Auth | Grant) and is_write(request)


def _is_forced(source: Source) -> bool:
    """Return whether a member has dropped its peers without a quorum, and has not had any since."""
    log = source.member.log if source.member else None
    return log is not None and any(change.forced for change in log.conf_changes[-1:])


def _is_bare_control_plane(source: Source) -> bool:
    """Return whether a whole WAL accounts for all of the data, and has only what Kubernetes writes by itself."""
    member = source.member
    if member is None or member.log is None or source.damage or len(member.stretches) != 1:
        return False
    [wal] = member.stretches
    if not wal.needs_no_base or (member.revision or 0) > wal.last:
        return False
    writes = UserWrites()
    for entry in wal:
        writes.visit(entry.index, entry.type, entry.data)
        if writes.keys:
            return False
    return writes.has_own_objects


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
