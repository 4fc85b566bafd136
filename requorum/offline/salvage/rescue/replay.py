"""Apply the WAL to keys of which only some are known.

A plain replay would go wrong at the first transaction that compares a lost key. Here a record decides what an entry did,
the known keys decide otherwise, and the rest is guessed. Invariant: whatever depends on a guess is marked as such.

Two things can be guesses. One is what an entry did: the versions that it may have changed then have `is_sure` unset.
The other is which revision it made, for which `Estimate` keeps the bounds.
"""

import zlib
from dataclasses import replace
from itertools import islice, product

from requorum.common import progress
from requorum.etcd.storage.ancestry import is_bumped
from requorum.etcd.storage.mvcc import KeyRange, as_replayed
from requorum.etcd.storage.requests import Auth, Delete, Operation, Put, Revoke, SetAlarm, Txn, read_request
from requorum.etcd.storage.wal.log import Entry
from requorum.etcd.storage.wal.stretch import Stretch
from requorum.etcd.versions import Capabilities
from requorum.offline.salvage.rescue.anchors import Outline, puts_of
from requorum.offline.salvage.rescue.cluster_state import Admission, ClusterState
from requorum.offline.salvage.rescue.estimate import Estimate
from requorum.offline.salvage.rescue.history import History
from requorum.offline.salvage.rescue.keys import Keys, Version, WalValue
from requorum.offline.salvage.rescue.prediction import Effect, Prediction, View
from requorum.offline.salvage.rescue.records import FIRST_REVISION, SOUND, Ranges, Record

_MAX_OUTCOMES = 64
"""How many outcomes of a branch are considered. Each nested transaction doubles their number."""


class Replay:
    """Brings `keys` and `state` up to the end of the WAL."""

    def __init__(self, history: History, state: ClusterState, etcd: Capabilities) -> None:
        self._history = history
        self._state = state
        self._etcd = etcd
        self.keys = Keys(history)
        self.estimate = Estimate()
        self.replayed: list[tuple[int, int]] = []
        """The ranges of revisions that the WAL has."""
        self.has_contradiction = False
        self._unsettled: set[bytes] = set()
        """The keys whose changes from the WAL have not been compared with the pages yet."""
        self._stretch = Stretch()
        self._view = View(history, self.keys, self.estimate)
        self._prediction = Prediction(self._view, state, is_sure=True)
        """That of the entry which is being applied."""

    def run(self, outline: Outline, anchors: dict[int, int], known: dict[int, int]) -> None:
        """Apply a stretch. `known` has the revisions before some entries that are not anchors."""
        stretch = outline.stretch
        estimate = self.estimate
        points = known | {index: revision - 1 for index, revision in anchors.items()}
        first_point = min(points, default=0)
        complete_after = self._begin(outline, points)
        with progress.task("Apply the WAL", total=len(stretch), unit="entries") as task:
            for entry in stretch:
                task.advance(1)
                if entry.index in points:
                    self._synchronize(points[entry.index], is_anchor=entry.index in anchors)
                if entry.type:
                    continue  # A membership change touches no key.
                before = estimate.revision
                self._apply(entry, is_anchor=entry.index in anchors)
                if entry.index < first_point and estimate.revision > before and self._prediction.is_sure:
                    complete_after -= 1  # The stretch has one more of the revisions before its first known one.
        if stretch.last + 1 in points:
            self._synchronize(points[stretch.last + 1], is_anchor=False)
        self.keys.load(estimate.revision)
        self._settle()
        self.replayed.append((complete_after + 1, estimate.revision))

    def _begin(self, outline: Outline, points: dict[int, int]) -> int:
        """Estimate where a stretch begins, and return the revision after which it is taken to have every change.

        `points` has the revision before some of its entries, by index.
        """
        history = self._history
        if points:
            # Count back from the first known revision. Each write before it may or may not have made one.
            start = points[min(points)]
            writes = outline.count_writes(0, min(points))
            self.estimate.start(max(1, start - writes), writes)
        else:
            # It begins somewhere after the last record. One revision is left out, so that the gap is reported.
            start = max(self.estimate.revision, history.newest) + 1
            self.estimate.start(start, outline.stretch.first)
        self.keys.load(start)
        complete_after = start if self.estimate.max_error else self.estimate.revision
        horizon = Ranges([*history.recorded, *self.replayed]).last_absent(complete_after)
        has_holes = Ranges([*history.covered, *self.replayed]).last_absent(complete_after) >= FIRST_REVISION
        self._stretch = outline.stretch
        self._view = View(history, self.keys, self.estimate, start, horizon, has_holes)
        return complete_after

    def _synchronize(self, revision: int, *, is_anchor: bool) -> None:
        """Replace the estimate with a revision that an anchor or the root gives."""
        estimate = self.estimate
        is_expected = estimate.lowest <= revision <= estimate.highest
        if not is_expected and not is_bumped(revision, estimate.revision):
            self.has_contradiction = True
            if not is_anchor and revision < estimate.revision:
                return  # The tree's last leaf is stale. Going back to it would use some revisions twice.
        estimate.replace_with(revision)
        self.keys.load(revision)
        # Before the last compaction, a write that has no record may still have happened.
        if revision >= self._history.compacted:
            self._settle()

    def _settle(self) -> None:
        """Drop the changes from the WAL that the pages have too, and the guesses that they disprove."""
        for key in self._unsettled & self.keys.written.keys():
            self._settle_key(key)
        self._unsettled = set()

    def _settle_key(self, key: bytes) -> None:
        history = self._history
        written = self.keys.written
        new = written[key]
        record = self.keys.record_of(key)
        latest = min(self.estimate.highest, max(new.doubted_at, new.highest))  # when the WAL may last have changed it
        # If the pages lack nothing from the time of the change, they would have its record.
        is_covered = history.covered.last_absent(latest) < max(FIRST_REVISION, new.lowest)
        if record is None or record.is_deletion or record.is_compacted:
            # The pages say that the key does not exist. A certain deletion agrees with that.
            if is_covered and (new.version or not new.is_sure):
                self._overrule(key)
            return

        # A record is current if the pages show that no later change had replaced it by then.
        is_current = history.current_at(record) >= history.recorded.last_absent(latest)
        if _is_record_of(new, record):
            is_sure = new.is_sure or is_current
            if is_sure and record.condition == SOUND:
                del written[key]
            else:
                # The record has the exact revision, but its value may be damaged or outdated.
                stored = Version.of(record)
                written[key] = replace(stored, source=new.source, crc=new.crc, lease=new.lease, is_sure=is_sure)
        elif is_current:
            self._overrule(key)
        elif not new.is_sure:
            # Neither is certain. The record wins if it is newer, or if the guessed put should have left one too.
            is_superseded = new.highest < record.revision
            if is_superseded or (new.version and is_covered):
                written[key] = Version.of(record, is_sure=False)

    def _overrule(self, key: bytes) -> None:
        """Drop a guess for which the pages have the answer. A certain change is kept, because a page can be stale."""
        new = self.keys.written[key]
        if new.is_sure:
            new.is_disputed = True
            self.has_contradiction = True
        else:
            del self.keys.written[key]

    def _apply(self, entry: Entry, *, is_anchor: bool) -> None:
        request = read_request(entry.data)
        if isinstance(request, Auth | SetAlarm):
            self._state.change_rules(entry, request)
            return
        admission = self._state.admit(entry, request, self._view.find_leased)
        if not isinstance(request, Put | Delete | Txn | Revoke):
            return
        # An anchor has a record, so etcd accepted it, whatever the rules seem to say.
        if admission is Admission.REFUSED and not is_anchor:
            return
        prediction = Prediction(self._view, self._state, is_sure=admission is Admission.ACCEPTED)
        self._prediction = prediction
        # The records of the next revision can only be found while the present one is known.
        records = [] if self.estimate.max_error else self._history.at(self.estimate.revision + 1)
        if isinstance(request, Revoke):
            chosen = self._revoke(request.lease)
            outcomes = [chosen + self._find_doubtful_deletions(records)]
        else:
            replayed = as_replayed(request, self._etcd) if isinstance(request, Txn) else request
            chosen = prediction.choose_operations(replayed, entry.index)
            outcomes = _list_outcomes(request)
        effect = prediction.find_effect(chosen, by_lease=isinstance(request, Revoke))

        may_make_revision = is_anchor or effect.makes_revision or not effect.is_revision_sure
        if records and may_make_revision:
            # The records show what happened, so nothing has to be guessed.
            fitting = next((outcome for outcome in [chosen, *outcomes] if _explains(outcome, records)), None)
            if fitting is not None:
                effect = Effect(fitting, makes_revision=True, is_revision_sure=True)
            elif effect.is_revision_sure:
                # The WAL has checksums and the pages have none, so the WAL is followed.
                self.has_contradiction = True
                records = []
            else:
                # The next revision belongs to a later entry. A deletion that certainly ran still shows its keys to be gone.
                effect = Effect(chosen if prediction.is_sure else [], makes_revision=False, is_revision_sure=True)
            prediction.confirm()

        if is_anchor:
            self._state.note_accepted(entry)
        self.estimate.advance(effect.makes_revision, is_sure=effect.is_revision_sure, is_blind=effect.is_blind)
        if not prediction.is_sure:
            for outcome in outcomes:
                self._doubt(outcome)
        self._execute(effect.operations, request, entry.index)
        if effect.makes_revision and records:
            self._adopt(records)

    def _revoke(self, lease: int) -> list[Operation]:
        """End a lease, and return the deletions of its known keys."""
        deletions: list[Operation] = [Delete(key, b"") for key in self._view.find_leased(lease)]
        self._state.revoke(lease)
        # While the loaded records may be ahead of this entry, some keys may belong to a later lease with the same ID.
        if self.estimate.lowest >= self._view.start:
            self.keys.leased.pop(lease, None)
        return deletions

    def _find_doubtful_deletions(self, records: list[Record]) -> list[Operation]:
        """Return the deletions among these records whose keys are uncertain, and so may have had any lease."""
        deleted = (record.key for record in records if record.is_deletion)
        return [Delete(key, b"") for key in deleted if not self._view.look_up(key).is_sure]

    def _adopt(self, records: list[Record]) -> None:
        """Prefer the records of this revision to the entry, because they have the exact version and creation."""
        self.keys.load(self.estimate.revision)
        for record in records:
            new = self.keys.written.pop(record.key, None)
            if not record.is_compacted:
                self._unsettled.discard(record.key)
            if record.condition == SOUND and not record.is_compacted:
                continue
            # This record may have a damaged value, or would make the key look deleted. Only its numbers are of use.
            if new and new.source and new.is_sure:
                new.created = record.created
                new.version = record.version
                new.is_counted = True
                self.keys.written[record.key] = new

    def _doubt(self, operations: list[Operation]) -> None:
        """Mark the keys that an entry may or may not have changed."""
        for operation in operations:
            if isinstance(operation, Put):
                self._doubt_key(operation.key, self._view.look_up(operation.key))
            elif isinstance(operation, Delete):
                for key in self.keys.between(operation.key, operation.end):
                    old = self._view.look_up(key)
                    if old.version:  # A key that does not exist is the same either way.
                        self._doubt_key(key, old)

    def _doubt_key(self, key: bytes, old: Version) -> None:
        self.keys.write(key, replace(old, is_sure=False, doubted_at=self.estimate.highest))
        self._unsettled.add(key)

    def _execute(self, operations: list[Operation], request: Put | Delete | Txn | Revoke, index: int) -> None:
        """Apply the chosen operations of the request in the entry with this index."""
        numbers = {id(put): number for number, put in enumerate(puts_of(request))}
        for operation in operations:
            if isinstance(operation, Put):
                self._put(operation, WalValue(self._stretch, index, numbers[id(operation)]))
            elif isinstance(operation, Delete):
                self._delete(operation, by_lease=isinstance(request, Revoke))

    def _put(self, put: Put, value: WalValue) -> None:
        old = self._view.look_up(put.key)
        new = self._begin_version(put.key, old)
        new.version = old.version + 1
        if old.version:
            new.created = old.created
            new.is_counted = old.is_sure and old.is_counted
        else:
            new.created = self.estimate.revision
            new.is_counted = old.is_sure and not self.estimate.max_error
        if put.keeps_value:
            new.crc = old.crc
            new.source = old.source
        else:
            new.crc = zlib.crc32(put.value)
            new.source = value
        new.lease = old.lease if put.keeps_lease else put.lease
        if (put.keeps_value or put.keeps_lease) and not old.is_sure:
            new.is_sure = False  # What it keeps may be outdated.
        self.keys.write(put.key, new)

    def _delete(self, delete: Delete, *, by_lease: bool) -> None:
        for key in self.keys.between(delete.key, delete.end):
            old = self._view.look_up(key)
            if old.is_sure and not old.version:
                continue
            new = self._begin_version(key, old)
            if by_lease and not old.is_sure:
                new.is_sure = False  # A lost write may have taken the key off that lease.
            self.keys.write(key, new)

    def _begin_version(self, key: bytes, old: Version) -> Version:
        """Return the next version of a key at the present revision. It is a deletion until the caller fills it in."""
        after = max(old.after, self._prediction.compared.get(key, 0))
        if self._prediction.is_sure:  # After a wrong guess, the key would still have its old revision.
            after = max(after, old.lowest)
        new = Version(is_sure=self._prediction.is_sure, after=after)
        self.estimate.stamp(new)
        self._unsettled.add(key)
        return new


def _is_record_of(new: Version, record: Record) -> bool:
    """Return whether the record of a put can be that of the write which made a version."""
    if not new.version:
        return False
    if record.revision < new.lowest:
        return False  # An earlier put may have had the same value.
    # A value that may be damaged cannot be compared.
    return record.condition != SOUND or record.crc == new.crc


def _list_outcomes(operation: Operation) -> list[list[Operation]]:
    """Return the operations that run for each way in which the comparisons can turn out."""
    if not isinstance(operation, Txn):
        return [[operation]]
    outcomes: list[list[Operation]] = []
    for branch in (operation.success, operation.failure):
        ways: list[list[Operation]] = [[]]
        for endings in map(_list_outcomes, branch):
            ways = [way + ending for way, ending in islice(product(ways, endings), _MAX_OUTCOMES)]
        outcomes += ways
    return outcomes


def _explains(operations: list[Operation], records: list[Record]) -> bool:
    """Return whether these operations can have written these records."""
    puts: dict[bytes, Put] = {}
    deleted: set[bytes] = set()
    ranges: list[KeyRange] = []
    for operation in operations:
        if isinstance(operation, Put):
            puts[operation.key] = operation
        elif isinstance(operation, Delete):
            deleted.add(operation.key)
            if operation.end:
                ranges.append(KeyRange(operation.key, operation.end))

    def is_written(record: Record) -> bool:
        if record.is_deletion:
            return record.key in deleted or any(record.key in key_range for key_range in ranges)
        put = puts.get(record.key)
        if put is None:
            return False
        if put.keeps_value:
            return True  # The entry has no value to compare.
        if record.condition != SOUND:
            return len(put.value) == record.size  # A stale overflow page must not hide the entry that can repair it.
        return zlib.crc32(put.value) == record.crc

    return all(map(is_written, records))
