"""Decide what the operator has consented to lose. Every deployment and the salvage ask here.

Invariant: a key in the inventory allows only the losses whose row says so, because it may be left from another outage.

A flag that a resumed run remembers counts as given. `hosts.diagnosis.remembered` recalls it only while the loss is the same.
"""

from collections.abc import Collection
from dataclasses import dataclass
from enum import Enum
from functools import cached_property
from typing import Any

from requorum.common.decisions import UNDECIDED, Decisions

_SURVIVOR = ("survivor",)
_ACCEPT_LOSS = ("accept_loss",)
_BOTH = (*_SURVIVOR, *_ACCEPT_LOSS)


@dataclass(frozen=True)
class Needs:
    """What allows one kind of loss: all of these decisions, by their names in `Decisions`."""

    what: str
    flags: tuple[str, ...] = ()
    flags_or_keys: tuple[str, ...] = ()
    or_remembered: bool = False
    """It is also enough that an earlier run has recorded the decision to discard this very data."""


class LossKind(Enum):
    """The table of consent. docs/reference/commands.md says for which rows the inventory's keys are enough."""

    OTHER_HISTORY = Needs("Writes that only another history has", flags_or_keys=_BOTH)
    # A salvage only reads its inputs, and its output lists those that it has left out.
    HISTORY_BY_NAME = Needs("Writes that only other inputs of a salvage have", flags=_SURVIVOR, or_remembered=True)
    UNRELATED_CLUSTER = Needs("A stopped, unrelated cluster that `--replace` does not name", flags=_ACCEPT_LOSS)
    NEWER_WAL = Needs("Writes of a member that has more data than the survivor", flags_or_keys=_BOTH)
    NEWER_BACKUP = Needs("Writes that only the newest backup has", flags=_ACCEPT_LOSS)
    UNVERIFIED_VOTER = Needs("Writes of an added member that may have started after all", flags_or_keys=_BOTH)
    DIVERGED_MEMBER = Needs("Writes of a member that differs from those that stay", flags_or_keys=_ACCEPT_LOSS)
    DAMAGED_MEMBER = Needs(
        "Readable writes that only a damaged or lost member has", flags=_ACCEPT_LOSS, or_remembered=True
    )
    UNREADABLE_DATA = Needs("Unreadable data that may have the only copy of a write", flags=_BOTH)
    MISPLACED_DATA = Needs("Data outside the data directory", flags=_BOTH)
    OPEN_FILES = Needs("Data that only a running etcd has, because its files were deleted", flags=_ACCEPT_LOSS)
    EARLIER_SURVIVOR = Needs("Another history, if an earlier recovery has forced it", flags=_ACCEPT_LOSS)
    OTHER_RECOVERY = Needs("One of two unfinished recoveries, if neither has forced a member", flags=_SURVIVOR)
    OTHER_FORCED_RECOVERY = Needs("One of two unfinished recoveries, after a forced start", flags=_BOTH)
    ORIGINAL_DATA = Needs(
        "The members' data, in favour of copied, misplaced, damaged, bootstrapped or discarded data", flags=_SURVIVOR
    )
    INTACT_MAJORITY = Needs("A majority that has its data, in favour of a forced start", flags=_SURVIVOR)
    SERVING_CLUSTER = Needs("A cluster that takes writes, in favour of a new one", flags=_SURVIVOR)
    SERVING_MAJORITY = Needs("A serving majority, while it is replaced beside the survivor", flags_or_keys=_SURVIVOR)
    CORRUPT_ALARM = Needs("The CORRUPT alarm, if no other member can be compared", flags_or_keys=_SURVIVOR)
    INELIGIBLE_SURVIVOR = Needs(
        "A named survivor that cannot be forced, in favour of a member with all its data",
        flags=_ACCEPT_LOSS,
        flags_or_keys=_SURVIVOR,
    )
    SALVAGE_INSTEAD_OF_FORCE = Needs("The cluster, in favour of a salvage of data that cannot be forced", flags=_BOTH)
    REBUILD = Needs("Writes that a snapshot or a salvage lacks", flags_or_keys=_ACCEPT_LOSS)
    LOST_HOST = Needs("Whatever only a lost host has", flags_or_keys=("lost",))
    AUTHENTICATION = Needs("Authentication, if the restored data lacks it", flags=("accept_no_auth",))
    FAILOVER = Needs("Transactions that the node which Patroni promotes may lack", flags=("accept_failover",))
    LEASES = Needs("Leases that expire while a member is defragmented", flags=("accept_pause",))
    CA_KEY = Needs("The key of a CA that only retired hosts have", flags=("accept_ca_loss",))
    DIFFERENCE = Needs("Keys in which the survivor differs from its backup", flags=("differences",))


@dataclass(frozen=True)
class Consent:
    """The decisions of the operator. StatefulSets and `requorum salvage` have no keys.

    Example:
        Consent(Decisions(accept_loss=True)).allows(LossKind.REBUILD)  # True
    """

    flags: Decisions
    keys: Decisions = UNDECIDED
    """The keys of the inventory. A flag overrides a key."""

    def allows(self, kind: LossKind, *, naming: Collection[str] | None = None, is_remembered: bool = False) -> bool:
        """Return whether the operator has consented to a loss.

        Args:
            naming: A decision that takes a name, such as that of the survivor, counts only if it has one of these.
            is_remembered: An earlier run has recorded the decision to discard this very data.
        """
        needs = kind.value
        if is_remembered and needs.or_remembered:
            return True
        given = [getattr(self.flags, name) for name in needs.flags]
        given += [getattr(self._flags_and_keys, name) for name in needs.flags_or_keys]
        return all(_is_given(decision, naming) for decision in given)

    @property
    def accepts_some_loss(self) -> bool:
        """Whether the flag or the key accepts a loss at all. This allows nothing: it is for listing what was discarded."""
        return self._flags_and_keys.accept_loss

    @property
    def survivor(self) -> str:
        """The name that the flag or the key gives; empty if there is none. This allows no loss by itself."""
        return self._flags_and_keys.survivor

    def survivor_for(self, kind: LossKind) -> str:
        """Return the survivor that the operator has named, provided that they consent to this loss; otherwise ""."""
        if not self.allows(kind):
            return ""
        return self.survivor

    def is_lost(self, name: str) -> bool:
        """Return whether the operator has declared this host, pod or member lost."""
        return self.allows(LossKind.LOST_HOST, naming=[name])

    def keeps_stopped(self, name: str) -> bool:
        """Return whether `--lost` names this host or pod, so that the run must not start it or let it join.

        The key `lost` does not go that far. It may be left from another outage, and a host that is back rejoins.
        """
        return name in self.flags.lost

    def gives_up_unreadable(self, name: str) -> bool:
        """Return whether the operator does without whatever cannot be read on a host. What can be read still counts."""
        return self.is_lost(name) or name in self.flags.replace

    def ask_for(self, kinds: Collection[LossKind]) -> Decisions:
        """Return the flags that these losses need; none if the operator has consented to all of them."""
        flags = UNDECIDED
        if not all(map(self.allows, kinds)):
            for kind in kinds:
                flags |= flags_for(kind)
        return flags

    @cached_property
    def _flags_and_keys(self) -> Decisions:
        return self.keys | self.flags


def _is_given(decision: bool | str | tuple[str, ...], naming: Collection[str] | None) -> bool:
    if isinstance(decision, bool) or naming is None:
        return bool(decision)
    names = (decision,) if isinstance(decision, str) else decision
    return any(name in naming for name in names)


def flags_for(kind: LossKind, name: str = "") -> Decisions:
    """Return the flags that allow a loss, for advice. `name` is the value of the flag that takes one."""
    values: dict[str, Any] = {"survivor": name, "lost": (name,), "differences": (name,)}
    needed = (*kind.value.flags, *kind.value.flags_or_keys)
    return Decisions(**{decision: values.get(decision, True) for decision in needed})
