"""What a run can do besides the steps of a recovery. The diagnosis plans only with these capabilities."""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping
from dataclasses import dataclass, field

from requorum.etcd.storage.key_loss import KeyLoss
from requorum.hosts.facts.host import HostFacts

# The names of repairs, as markers store them.
HISTORIES = "histories"
REPLACE = "replace"
FREE_SPACE = "nospace"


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


Compare = Callable[[HostFacts, HostFacts], Shortfall]
"""Returns what the first host lacks of the second's keys."""


@dataclass(frozen=True)
class Capabilities:
    """The capabilities of a run. A site's copy of an earlier runbook lacks some repairs, and an abort begins none."""

    repairs: Collection[str] = ()
    """The names of the repairs that it may begin."""
    renewed: Mapping[str, tuple[str, ...]] = field(default_factory=dict)
    """The kinds of certificates that it replaces, by host."""
    compare: Compare | None = None
    discarded: Mapping[str, str] = field(default_factory=dict)
    """The identity of the data that it has already compared and may discard, by host."""


NO_CAPABILITIES = Capabilities()


def recorded_details(reached: Collection[HostFacts], repair: str) -> dict[str, str]:
    """Return what the markers of the newest unfinished recovery record about a repair."""
    markers = [facts.marker for facts in reached if facts.marker]
    newest = max((marker.recovery for marker in markers), default="")
    details: dict[str, str] = {}
    for marker in markers:
        if marker.recovery != newest:
            continue  # A host that was away can still have the decisions of an earlier recovery.
        for work in marker.repairs:
            if work.name == repair:
                details.update(work.details)
    return details
