"""What a caller can find out about two copies beyond their records, usually by reading their files."""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field
from enum import Enum, auto
from typing import Generic

from requorum.etcd.storage.key_loss import KeyLoss
from requorum.etcd.survival.records import History, Record, Source


@dataclass(frozen=True)
class Shortfall:
    """What the kept data lacks of another history."""

    count: int = 0
    """The number of keys that are in a state there which the kept data is not known to have had."""
    keys: KeyLoss = field(default_factory=KeyLoss)
    """Those keys by kind, for display."""
    doubt: str = ""
    """Why the comparison is incomplete, in a full sentence."""
    has_common_key: bool = False

    @property
    def is_loss(self) -> bool:
        return bool(self.count or self.doubt)


NOT_COMPARED = Shortfall(doubt="Its keys were not compared.")


class Link(Enum):
    """Whether one copy may be used instead of another without the operator's choice."""

    NONE = auto()
    ASSUMED = auto()
    """A compaction hides how they are related, and nothing contradicts it."""
    SHOWN = auto()


class Comparison(Generic[Source]):
    """Supplies evidence, and decides nothing.

    The defaults are those of a caller that knows nothing, so none of them lets a copy be merged or discarded. None
    means that the answer is unknown, and the guard that asks then applies.
    """

    def find_conflict(self, history: Sequence[Record[Source]], record: Record[Source]) -> str:
        """Return why a copy cannot be used with these, of which the first is the newest; empty if it can."""
        return f"{history[0].name} and {record.name} were not compared."

    def is_newer(self, record: Record[Source], other: Record[Source]) -> bool:
        return record.standing > other.standing

    def link(self, newer: Record[Source], older: Record[Source]) -> Link:
        return Link.NONE

    def is_base(self, record: Record[Source]) -> bool:
        """Return whether a copy is known to have keys without another copy or a rescue."""
        return False

    def has_later_writes(self, record: Record[Source], survivor: Record[Source]) -> bool:
        """Return whether a copy of the survivor's history may have acknowledged writes that the survivor lacks."""
        return True

    def find_shortfall(self, kept: Record[Source], other: Record[Source]) -> Shortfall:
        """Return what one copy lacks of a copy from another history."""
        return NOT_COMPARED

    def has_bootstrapped_since(self, record: Record[Source], original: Record[Source]) -> bool | None:
        """Return whether a machine of the original's cluster has started without data, and has made this copy."""
        return None

    def may_continue(self, history: History[Source], loose: Record[Source]) -> bool:
        """Return whether something shows that the WALs of a history may continue a database that has none."""
        return False

    def may_serve_elsewhere(self, record: Record[Source], kept: Record[Source]) -> bool:
        """Return whether a copy may list a member that was not read, runs, and is unknown to the kept copy."""
        return True

    def is_quorum_borrowed(self, kept: History[Source], others: Sequence[History[Source]]) -> bool | None:
        """Return whether kept members serve only with the votes of other histories, because Raft cannot tell."""
        return None

    def is_unrelated(
        self, other: History[Source], kept: History[Source], others: Sequence[History[Source]]
    ) -> bool | None:
        """Return whether one of the other histories has no ID or address in common with the kept one."""
        return None


class OneHistory(Comparison[Source]):
    """For a caller that has already established that its copies belong together."""

    def find_conflict(self, history: Sequence[Record[Source]], record: Record[Source]) -> str:
        return ""

    def link(self, newer: Record[Source], older: Record[Source]) -> Link:
        return Link.SHOWN

    def has_later_writes(self, record: Record[Source], survivor: Record[Source]) -> bool:
        return survivor.lacks(record)


def has_common_address(addresses: set[str], kept: set[str], others: Iterable[set[str]]) -> bool:
    """Return whether the addresses of a history lead to the kept one, directly or through one of the others."""
    # A forced member lists only itself, so it may be linked to the kept history only through a third one.
    related = set(kept)
    for other in others:
        if other & kept:
            related |= other
    return bool(related & addresses)
