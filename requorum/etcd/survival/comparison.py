"""What a caller can find out about two copies beyond their records, usually by reading their files."""

from collections.abc import Sequence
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
    """Supplies evidence, and decides nothing. The defaults are those of a caller that has only the records."""

    def find_conflict(self, history: Sequence[Record[Source]], record: Record[Source]) -> str:
        """Return why a copy cannot be used with these, of which the first is the newest; empty if it can."""
        return ""

    def is_newer(self, record: Record[Source], other: Record[Source]) -> bool:
        return record.standing > other.standing

    def link(self, newer: Record[Source], older: Record[Source]) -> Link:
        return Link.SHOWN

    def is_base(self, record: Record[Source]) -> bool:
        """Return whether a copy has keys without another copy or a rescue."""
        return True

    def has_later_writes(self, record: Record[Source], survivor: Record[Source]) -> bool:
        """Return whether a copy of the survivor's history may have acknowledged writes that the survivor lacks."""
        return survivor.lacks(record)

    def find_shortfall(self, kept: Record[Source], other: Record[Source]) -> Shortfall:
        """Return what one copy lacks of a copy from another history."""
        return NOT_COMPARED

    def has_bootstrapped_since(self, record: Record[Source], original: Record[Source]) -> bool:
        """Return whether a machine of the original's cluster has started without data, and has made this copy."""
        return False

    def may_continue(self, history: History[Source], loose: Record[Source]) -> bool:
        """Return whether the WALs of a history may continue a database that has none."""
        return False

    def may_serve_elsewhere(self, record: Record[Source], kept: Record[Source]) -> bool:
        """Return whether a copy lists a member that was not read, seems to run, and is unknown to the kept copy."""
        return False

    def is_quorum_borrowed(self, kept: History[Source], others: Sequence[History[Source]]) -> bool:
        """Return whether kept members serve only with the votes of other histories, because Raft cannot tell."""
        return False

    def is_unrelated(self, other: History[Source], kept: History[Source], others: Sequence[History[Source]]) -> bool:
        """Return whether one of the other histories has no ID or address in common with the kept one."""
        return False
