"""Decide whether one database is an earlier state of another.

Invariant: a higher revision is newer only within one history. After a restore, etcd uses the later revisions again, and it
may keep its IDs. A common record shows only that two databases had one history up to that record. They are therefore of
one history only if the higher one has the lower one's last write, and no record that was read of both differs.
"""

from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass
from enum import Enum, auto
from functools import cache

from requorum.etcd.storage.ancestry import is_bumped
from requorum.etcd.storage.backend import Db, read_image, read_records, revision_of, serve_image
from requorum.etcd.storage.bolt_pages import Item
from requorum.etcd.storage.bolt_reader import Image
from requorum.etcd.storage.errors import DataError
from requorum.etcd.storage.protobuf import parse

_LOCAL_LEAVES = 16
_KEY = 1
_CREATE_REVISION = 2
_VERSION = 4


class Relation(Enum):
    SAME = auto()
    """The one with the higher revision has every write to keys of the other. At one revision, `keyless` orders them."""
    RELATED = auto()
    """They have a common past, but a compaction or possible damage hides whether they have parted since."""
    UNKNOWN = auto()
    DIFFERENT = auto()
    """Each has writes that the other never had."""


@dataclass(frozen=True)
class State:
    """A database on any machine."""

    db: Db
    read_up_to: Callable[[int], Sequence[Item]]
    """Returns the last records up to a revision, in order. It raises DataError if they cannot be read."""

    @classmethod
    def of(cls, image: Image) -> State:
        """Describe a local file. Raises DataError."""
        return cls(read_image(image), cache(lambda revision: serve_image(read_records(revision, _LOCAL_LEAVES), image)))

    def detach(self) -> State:
        """Return a state that has only the last records, and no longer needs the file. Raises DataError."""
        records = self.read_up_to(self.db.revision)

        def read_up_to(revision: int) -> list[Item]:
            if earlier := [record for record in records if revision_of(record[1])[0] <= revision]:
                return earlier
            raise DataError(f"the records up to revision {revision} were not kept")

        return State(self.db, read_up_to)

    @property
    def member_ids(self) -> set[int]:
        return {member.id for member in self.db.members}.union(self.db.removed)


def relate(state: State, other: State) -> Relation:
    """Compare two databases by a few of their records. Their order does not matter."""
    lower, higher = sorted((state, other), key=lambda state: state.db.revision)
    if _have_other_users(lower.db, higher.db):
        return Relation.DIFFERENT
    relation = Relation.UNKNOWN
    with suppress(DataError):
        relation = _compare_last_record(lower, higher)
    with suppress(DataError):
        if relation in (Relation.RELATED, Relation.UNKNOWN) and _has_impossible_version(lower, higher):
            return Relation.DIFFERENT
    return relation


def has_restore_between(lower: State, higher: State) -> bool:
    """Return whether one Raft log cannot have led from one database to the other. An entry adds at most one revision."""
    if lower.member_ids and higher.member_ids and lower.member_ids.isdisjoint(higher.member_ids):
        return True
    revisions = higher.db.revision - lower.db.revision
    entries = (higher.db.consistent_index or 0) - (lower.db.consistent_index or 0)
    if revisions == 0:
        return higher.db.auth_revision > lower.db.auth_revision and entries < 0
    if revisions < 0:
        return False
    if lower.db.term and higher.db.term and higher.db.term < lower.db.term:
        return True
    if is_bumped(higher.db.revision, lower.db.revision):
        return entries < 0
    return entries < revisions


def is_altered_copy(state: State, other: State) -> bool:
    """Return whether two databases are at the same entry of a Raft log, and differ in the bytes of one recent record.

    Damage explains that, whereas two histories would have to agree in everything else by chance. Neither database is
    newer, so the caller has to compare their keys before it uses one.
    """
    if _position_of(state) != _position_of(other):
        return False
    with suppress(DataError):
        differing = _find_differing(state.read_up_to(state.db.revision), other.read_up_to(other.db.revision))
        if len(differing) == 1:
            [(ours, theirs)] = differing
            return len(ours) == len(theirs)
    return False


def _have_other_users(lower: Db, higher: Db) -> bool:
    """Return whether the users and roles show that neither database is an earlier state of the other."""
    if lower.auth_revision != higher.auth_revision:
        return lower.auth_revision > higher.auth_revision and lower.revision < higher.revision
    return lower.auth is not None and higher.auth is not None and lower.auth.grants != higher.auth.grants


def _position_of(state: State) -> tuple[object, ...]:
    return state.member_ids, state.db.term, state.db.consistent_index, state.db.revision


def _compare_last_record(lower: State, higher: State) -> Relation:
    """Look in the lower database for the last record that the higher one has from the revisions of both."""
    theirs = higher.read_up_to(lower.db.revision)
    if not theirs:
        return Relation.UNKNOWN
    name = theirs[-1][1]
    revision, is_deletion = revision_of(name)
    ours = [record for record in lower.read_up_to(revision) if record[1] <= name]
    if not ours or ours[-1][1] != name:
        # Whatever the lower one's compaction has removed, a later compaction of the higher one has removed too.
        may_outlast = is_deletion or higher.db.compact_revision <= lower.db.compact_revision
        return Relation.UNKNOWN if revision <= lower.db.compact_revision and may_outlast else Relation.DIFFERENT
    if ours[-1] != theirs[-1] and not _may_be_damage(ours, theirs):
        return Relation.DIFFERENT
    if differing := _find_differing(ours, theirs):
        # Two histories can end with the same write. A single differing record may also be a damaged one.
        return Relation.DIFFERENT if sum(_are_other_keys(*pair) for pair in differing) > 1 else Relation.RELATED
    if revision == lower.db.revision:
        return Relation.SAME
    if lower.db.revision == higher.db.revision and lower.read_up_to(lower.db.revision)[-1] == theirs[-1]:
        return Relation.SAME  # Both have compacted their last deletions.
    return Relation.RELATED


def _find_differing(ours: Sequence[Item], theirs: Sequence[Item]) -> list[tuple[bytes, bytes]]:
    """Return the pairs of records that have the same revision, but not the same content."""
    our_records = {name: record for _, name, record in ours}
    return [(our_records[name], record) for _, name, record in theirs if our_records.get(name, record) != record]


def _are_other_keys(record: bytes, other: bytes) -> bool:
    with suppress(DataError):
        keys = {parse(record).bytes(_KEY), parse(other).bytes(_KEY)}
        return len(keys) == 2 and all(keys)
    return False


def _may_be_damage(ours: Sequence[Item], theirs: Sequence[Item]) -> bool:
    """Return whether the last records differ only in the bytes of a value, and the ones before them are equal."""
    if min(len(ours), len(theirs)) < 2 or ours[-2] != theirs[-2]:
        return False
    our_record = ours[-1][2]
    their_record = theirs[-1][2]
    return len(our_record) == len(their_record) and parse(our_record).bytes(_KEY) == parse(their_record).bytes(_KEY)


def _has_impossible_version(lower: State, higher: State) -> bool:
    """Return whether a recently written key cannot have got from its state in one database to that in the other.

    A key's version counts its writes, including those that a compaction has removed.
    """
    last = lower.db.revision
    records = [parse(record) for _, _, record in lower.read_up_to(last)]
    record_of_key = {record.bytes(_KEY): record for record in records}
    for _, name, content in higher.read_up_to(higher.db.revision):
        revision, _ = revision_of(name)
        later = parse(content)
        earlier = record_of_key.get(later.bytes(_KEY))
        if earlier is None or not 0 < later.number(_CREATE_REVISION) <= last < revision:
            continue
        if later.number(_CREATE_REVISION) != earlier.number(_CREATE_REVISION):
            return True
        if not 0 < later.number(_VERSION) - earlier.number(_VERSION) <= revision - last:
            return True
    return False
