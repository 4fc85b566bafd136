"""Read from a member's service log when it was in contact with its cluster. No I/O.

The patterns are also given to `grep -E` and `awk`, so they use only what those share with Python. None of them matches
a line that contains a key.
"""

from __future__ import annotations

import re
from collections.abc import Sequence
from dataclasses import dataclass, replace
from enum import Enum, auto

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
    ROUTINE = auto()
    """It did the housekeeping that follows from applying entries."""
    DELAYED = auto()
    """It was late by a second or more, or so far behind that it needed a snapshot."""
    CONNECTED = auto()
    TIMED_OUT = auto()
    """A peer's stream had been silent for five seconds, or this member had not read it."""
    DROPPED = auto()
    """It dropped messages that a peer did not take."""
    STEPPED_DOWN = auto()
    """As the leader, it no longer heard from a quorum."""
    LOST_LEADER = auto()
    CAMPAIGNED = auto()
    """It asked for votes, and named the last entry of its WAL."""
    STOPPING = auto()
    ENDED = auto()
    SUPPRESSED = auto()
    """The journal has left out lines."""


_ID = "[0-9a-f]+"
_SECONDS = r"[1-9][0-9hm.]*[0-9]s|[1-9]s"
_ROUTINE = "finished scheduled compaction|compacted [Rr]aft log|saved snapshot"
_DROPPED = "dropped (internal Raft message|Msg[A-Za-z]+ to)"
_CAMPAIGNED = "logterm: [0-9]+, index: [0-9]+. sent Msg"
_PATTERNS = {
    Kind.ELECTED: f"raft.node: {_ID} (elected|changed) leader",
    Kind.LOST_LEADER: f"raft.node: {_ID} lost leader",
    Kind.STEPPED_DOWN: "stepped down to follower since quorum is not active",
    Kind.RESTARTED: f"restarting (local member|member {_ID} in cluster)",
    Kind.BOOTSTRAPPED: f"starting (local member|member {_ID} in cluster)",
    Kind.PUBLISHED: "published ([{]Name:|local member to cluster)",
    Kind.ROUTINE: _ROUTINE,
    Kind.DELAYED: (
        f'heartbeat on time.*(timeout for |"exceeded-duration":")({_SECONDS})'
        f'|(sync duration of |slow fdatasync","took":")({_SECONDS})'
        "|applying snapshot"
    ),
    Kind.TIMED_OUT: f"(failed to read {_ID} on stream|lost TCP streaming connection).*i/o timeout",
    Kind.CONNECTED: f"peer ({_ID} )?became active",
    Kind.DROPPED: _DROPPED,
    Kind.CAMPAIGNED: _CAMPAIGNED,
    Kind.LAUNCHED: r'systemd\[1\]: Starting |etcd Version: |"msg":"Running: "',
    Kind.STOPPING: "received ([a-z]+ )?signal[,;] shutting down",
    Kind.ENDED: (
        r"[Mm]ain process exited|systemd\[1\]: (Stopped |[^ ]+: (Succeeded|Deactivated successfully))"
        "|closed etcd server|skipped leadership transfer"
    ),
    Kind.SUPPRESSED: "Suppressed [0-9]+ messages",
}
"""The first pattern that matches a line gives its kind."""

LINES = "|".join(_PATTERNS.values())
"""Matches every line that `parse_contact` uses."""
FREQUENT_LINES = f"{_ROUTINE}|{_DROPPED}|{_CAMPAIGNED}"
"""Matches the lines of which the newest few are enough."""

_ANY = re.compile(LINES)
_LEADER = re.compile(f"leader (?:from {_ID} to )?({_ID}) at term ([0-9]{{1,20}})")
_LAST_INDEX = re.compile("index: ([0-9]{1,20})")
_PEER = re.compile(f'(?:peer-id":"|peer |failed to read |Msg[A-Za-z]+ to )({_ID})\\b')


@dataclass(frozen=True, slots=True)
class Event:
    at: float
    """The Unix time, rounded down to the second."""
    kind: Kind
    member: int = 0
    """The ID of the leader or peer that the line is about; 0 if there is none."""
    term: int = 0
    index: int = 0


def parse_contact(log: str) -> tuple[Event, ...]:
    """Return the events in a service log whose lines begin with their time, oldest first."""
    events = []
    for line in log.splitlines():
        if not _ANY.search(line):
            continue
        kind = next(kind for kind, pattern in _PATTERNS.items() if re.search(pattern, line))
        for at, text in timed_lines(line):
            if kind is Kind.CAMPAIGNED and (index := _LAST_INDEX.search(text)):
                events.append(Event(at, kind, index=int(index[1])))
            elif leader := _LEADER.search(text):
                events.append(Event(at, kind, int(leader[1], 16), int(leader[2])))
            elif peer := _PEER.search(text):
                events.append(Event(at, kind, int(peer[1], 16)))
            else:
                events.append(Event(at, kind))
    return tuple(events)


def merge_readings(earlier: Sequence[Event], later: Sequence[Event]) -> tuple[Event, ...]:
    """Return the events of two readings of one log. That of a pod's next container no longer shows the earlier ones."""
    if not later:
        return tuple(earlier)
    return (*(event for event in earlier if event.at < later[0].at), *later)


def correct_clock(events: Sequence[Event], seconds_ahead: float) -> tuple[Event, ...]:
    """Return the events with their times on the control node's clock."""
    return tuple(replace(event, at=event.at - seconds_ahead) for event in events)


def find_leader_loss(events: Sequence[Event]) -> float | None:
    """Return when the member noticed that it had no leader; None if the log does not show it or ends with a leader."""
    for event in reversed(events):
        if event.kind is Kind.ELECTED:
            return None
        if event.kind is Kind.LOST_LEADER:
            return event.at
    return None
