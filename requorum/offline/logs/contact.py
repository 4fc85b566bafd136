"""Read from a member's service log when it was in contact with its cluster. No I/O.

The patterns are also given to `grep -E` and `awk`, so they use only what those share with Python. None of them matches
a line that contains a key.
"""

import re
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from enum import Enum, auto

from requorum.common.parsing.etcd_messages import K3S_TEMPORARY
from requorum.offline.logs.errors import timed_lines


class Kind(Enum):
    LAUNCHED = auto()
    """A new process began, which may fail before it reads its data."""
    BOOTSTRAPPED = auto()
    """etcd started without data."""
    RESTARTED = auto()
    ELECTED = auto()
    """It learnt of a leader, which may be itself."""
    PUBLISHED = auto()
    """It has applied its own start, and so every entry that was committed before that."""
    LOST_LEADER = auto()
    CAMPAIGNED = auto()
    """It asked for votes, and named the last entry of its WAL."""
    STOPPING = auto()
    ENDED = auto()
    SUPPRESSED = auto()
    """The journal has left out lines."""


STARTS = (Kind.LAUNCHED, Kind.BOOTSTRAPPED, Kind.RESTARTED)

_ID = "[0-9a-f]+"
_CAMPAIGNED = "logterm: [0-9]+, index: [0-9]+. sent Msg"
_CUT_SHORT = "Error grabbing logs|the log is cut short"
"""Docker prints the first at the NUL bytes that a power loss leaves. etcd_log.sh prints the second after any failure."""
_PATTERNS = {
    Kind.ELECTED: f"raft.node: {_ID} (elected|changed) leader",
    Kind.LOST_LEADER: f"raft.node: {_ID} lost leader",
    Kind.RESTARTED: f"restarting (local member|member {_ID} in cluster)",
    Kind.BOOTSTRAPPED: f"starting (local member|member {_ID} in cluster)",
    Kind.PUBLISHED: "published ([{]Name:|local member to cluster)",
    Kind.CAMPAIGNED: _CAMPAIGNED,
    Kind.LAUNCHED: r'systemd\[1\]: Starting |etcd Version: |Running: .[{,]"args"|' + K3S_TEMPORARY,
    Kind.STOPPING: "received ([a-z]+ )?signal[,;] shutting down",
    Kind.ENDED: (
        r"[Mm]ain process exited|systemd\[1\]: (Stopped |[^ ]+: (Succeeded|Deactivated successfully))"
        "|closed etcd server|skipped leadership transfer"
    ),
    Kind.SUPPRESSED: "Suppressed [0-9]+ messages",
}
"""The first pattern that matches a line gives its kind."""

LINES = "|".join([*_PATTERNS.values(), _CUT_SHORT])
"""Matches every line that `parse_contact` uses."""
FREQUENT_LINES = _CAMPAIGNED
"""Matches the lines of which the newest in each series is enough."""

_ANY = re.compile("|".join(_PATTERNS.values()))
_LEADER = re.compile(f"leader (?:from {_ID} to )?({_ID}) at term ([0-9]{{1,20}})")
_LAST_ENTRY = re.compile("logterm: ([0-9]{1,20}), index: ([0-9]{1,20})")


@dataclass(frozen=True, slots=True)
class Event:
    at: float
    """The Unix time, rounded down to the second."""
    kind: Kind
    member: int = 0
    """The ID of the leader that the line is about; 0 if there is none."""
    term: int = 0
    """The leader's term, or that of the entry which a campaign names."""
    index: int = 0


def parse_contact(log: str) -> tuple[Event, ...]:
    """Return the events in a service log whose lines begin with their time, oldest first.

    A log whose end could not be read has none, because the missing lines could contradict them.
    """
    if re.search(_CUT_SHORT, log):
        return ()
    events = []
    is_temporary = False
    for line in log.splitlines():
        if not _ANY.search(line):
            continue
        kind = next(kind for kind, pattern in _PATTERNS.items() if re.search(pattern, line))
        if is_temporary and kind is Kind.ELECTED:
            is_temporary = False
            continue  # Its term never reaches the member's WAL or its peers.
        # The temporary etcd has no peers, so it never asks for votes.
        if kind in (Kind.LAUNCHED, Kind.CAMPAIGNED, Kind.ENDED):
            is_temporary = K3S_TEMPORARY in line
        for at, text in timed_lines(line):
            if kind is Kind.CAMPAIGNED and (entry := _LAST_ENTRY.search(text)):
                events.append(Event(at, kind, term=int(entry[1]), index=int(entry[2])))
            elif leader := _LEADER.search(text):
                events.append(Event(at, kind, int(leader[1], 16), int(leader[2])))
            else:
                events.append(Event(at, kind))
    return tuple(events)


def join_logs(containers: Iterable[Sequence[Event]]) -> tuple[Event, ...]:
    """Return the events of successive containers. If a log lacks its start, the earlier ones do not lead up to it."""
    joined: list[Event] = []
    for events in containers:
        if not events or events[0].kind not in STARTS:
            joined.clear()
        joined += events
    return tuple(joined)


def merge_readings(earlier: Sequence[Event], later: Sequence[Event]) -> tuple[Event, ...]:
    """Return the events of two readings of one log. That of a pod's next container no longer shows the earlier ones."""
    if not later:
        return tuple(earlier)
    return (*(event for event in earlier if event.at < later[0].at), *later)


def find_leader_loss(events: Sequence[Event]) -> float | None:
    """Return when the member noticed that it had no leader; None if the log does not show it or ends with a leader."""
    for event in reversed(events):
        if event.kind is Kind.ELECTED:
            return None
        if event.kind is Kind.LOST_LEADER:
            return event.at
    return None
