"""What is known about one copy of the data, and about a group of copies that belong together."""

from collections.abc import Hashable
from dataclasses import KW_ONLY, dataclass
from typing import Generic, TypeVar

from requorum.etcd.storage.keyless import Keyless, find_lacking

Source = TypeVar("Source")


def may_be(fact: bool | None) -> bool:
    """Return whether a fact is true or unknown."""
    return fact is not False


@dataclass(frozen=True)
class Contents:
    """How far the data of a copy has got."""

    revision: int = 0
    """0 if it is unknown."""
    keyless: Keyless | None = None

    def lacks(self, other: Contents) -> bool:
        """Return whether other contents of the same history have a write that these lack."""
        if other.revision > self.revision:
            return True
        # A change of users, roles or leases does not raise the revision.
        return bool(find_lacking(self.keyless, other.keyless))

    def is_ahead_of(self, other: Contents) -> bool:
        """Return whether these contents are the later ones. Users, roles and leases count at the same revision."""
        return self.revision >= other.revision and other.lacks(self)


@dataclass(frozen=True, eq=False)
class Record(Generic[Source]):
    """One copy.

    No default vouches for a copy. A fact that can forbid something is either required, or None while it is unknown, and
    its guard then applies. The other flags only permit something or order the copies, so False means "not known to be".
    """

    name: str
    source: Source
    """The caller's own facts, which only its comparison and its wording read."""
    aliases: tuple[str, ...] = ()
    """The other names by which the operator can choose it."""
    _: KW_ONLY

    # How far it has got.
    stored: Contents = Contents()
    """What its database has."""
    reach: Contents = Contents()
    """What it has if every later write in its WAL succeeds."""
    cluster_id: int = 0
    last: tuple[int, int] = (0, 0)
    """The term and index of its newest entry. An unknown number is 0."""
    committed: int = 0
    keepable: tuple[int, ...] = ()
    """How much of its log a forced start would keep. A greater value includes everything in a lesser one."""

    # Its condition.
    has_writes: bool = True
    is_serving: bool
    quorum: Hashable = None
    """The same for all members that were seen to serve the same data; None if they were not compared."""
    is_running: bool | None = None
    is_eligible: bool
    """A cluster can continue from it as it is, without a salvage."""
    is_damaged: bool
    is_unreadable: bool = False
    """The damage hides how far it has got."""
    is_half_forced: bool = False
    is_disputed: bool | None = None
    """etcd, or a comparison of hashes, has found that the members of its cluster differ."""
    has_new_wal: bool = False
    """Its member has started without its WAL, so the database and the WAL may be of different clusters."""

    # Where it comes from.
    is_spare: bool = False
    """It is a snapshot or a database that no member runs with."""
    is_misplaced: bool = False
    """It is a spare that a search has found. The operator has not asked for it."""
    is_backup: bool = False
    """It is a spare that `requorum backup` has saved. Only a restore keeps its writes."""
    is_loose: bool = False
    """It is a member's database without any WAL, which cannot be placed in a history."""
    owner: str | None = None
    """Whose member has written it, if it was copied from there; empty if it is its machine's own."""
    is_blank: bool = False
    """Its cluster was bootstrapped, and no user has written to it."""
    is_restored: bool | None = None

    # What has been said about it.
    is_unwanted: bool | None = None
    """The operator means to do without its machine."""
    is_replaced: bool = False
    was_chosen: bool | None = None
    """An earlier recovery has chosen it."""
    is_given_up: bool = False
    """An earlier recovery has chosen another history over it."""
    may_have_changed: bool = False
    """Clients may have written to it since that recovery discarded it."""
    is_loss_accepted: bool = False
    """An earlier run has recorded the consent to lose its writes."""

    @property
    def names(self) -> tuple[str, ...]:
        return self.name, *self.aliases

    @property
    def standing(self) -> tuple[int, ...]:
        """A sort key that is greater for data that can be trusted more, and then for more data."""
        if self.is_serving:
            return 3, self.stored.revision, self.last[1]
        if self.is_unreadable:
            return 0, *self.last
        if self.is_half_forced:  # Its last entries are its own removals, which must not outrank a client's write.
            return 1, *self.last
        return 2, *self.last

    @property
    def rank(self) -> tuple[int, ...]:
        """A sort key that is greater for a better survivor. As in a Raft election, the term counts before the index."""
        has_database = bool(self.stored.revision)  # Without one, nothing can be compared with it.
        tie_breakers = self.reach.revision, bool(self.was_chosen), self.committed, self.stored.revision
        return has_database, *self.keepable, *self.last, *tie_breakers

    def lacks(self, other: Record[Source]) -> bool:
        """Return whether another copy of the same history is known to have a write that this one cannot reach."""
        if self.reach.lacks(other.stored):
            return True
        if self.cluster_id and other.cluster_id and self.cluster_id != other.cluster_id:
            return False  # The indexes of two clusters say nothing about each other.
        # Without a readable database, only the WAL shows committed writes.
        return other.committed > self.last[1]


@dataclass(frozen=True)
class History(Generic[Source]):
    """Copies that can be used together, the newest first. One from before two histories parted may be in both."""

    records: tuple[Record[Source], ...]
    evidence: str = ""
    """What sets it apart from the first history, in the words of the comparison."""
    assumed: tuple[Record[Source], ...] = ()
    """The copies that are not shown to be older states of the newest."""

    @property
    def newest(self) -> Record[Source]:
        return self.records[0]

    @property
    def best(self) -> Record[Source]:
        """The copy that stands for the history. If all are damaged, it is the one with the newest database."""
        for record in self.records:
            if not record.is_damaged:
                return record
        return max(self.records, key=lambda record: record.stored.revision)

    @property
    def voter(self) -> Record[Source] | None:
        """The first copy that can be the survivor; None if there are only learners, removed members and damage."""
        return next((record for record in self.records if record.is_eligible), None)

    @property
    def sources(self) -> tuple[Source, ...]:
        return tuple(record.source for record in self.records)

    @property
    def names(self) -> tuple[str, ...]:
        return tuple(sorted(record.name for record in self.records))

    @property
    def is_serving(self) -> bool:
        return self.best.is_serving

    @property
    def is_blank(self) -> bool:
        return all(record.is_blank for record in self.records)

    @property
    def is_copy(self) -> bool:
        return bool(self.newest.owner)

    @property
    def is_unwanted(self) -> bool:
        return all(record.is_unwanted for record in self.records)
