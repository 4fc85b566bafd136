"""What a run can do besides the steps of a recovery. The diagnosis plans only with these capabilities."""

from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import dataclass, field

from requorum.audit.journal.records import Checkpoint
from requorum.etcd.survival.comparison import Shortfall
from requorum.hosts.facts.host import HostFacts

# The names of repairs, as markers store them.
HISTORIES = "histories"
REPLACE = "replace"
FREE_SPACE = "nospace"


Compare = Callable[[HostFacts, HostFacts], Shortfall]
"""Returns what the first host lacks of the second's keys."""


@dataclass(frozen=True)
class Capabilities:
    """The capabilities of a run. An abort or a restore begins no repair."""

    repairs: Collection[str] = ()
    """The names of the repairs that it may begin."""
    renewed: Mapping[str, tuple[str, ...]] = field(default_factory=dict)
    """The kinds of certificates that it replaces, by host."""
    compare: Compare | None = None
    discarded: Mapping[str, str] = field(default_factory=dict)
    """The identity of the data that it has already compared and may discard, by host."""
    read_checkpoints: Callable[[], Sequence[Checkpoint]] = tuple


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
