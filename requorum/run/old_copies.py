"""Tell a member's own WAL from an old copy that was put back. No I/O.

Invariant: Raft's rules show that nothing is lost only if a member still has what it acknowledged. So a WAL with any sign
of being a copy counts towards no majority, and a service log speaks for a WAL only as far as `find_kept_until` allows.
"""

import math
from collections.abc import Sequence
from dataclasses import dataclass, replace
from itertools import takewhile

from requorum.common.wording import lines
from requorum.etcd.storage.membership import quorum_of
from requorum.offline.logs.contact import STARTS, Event, Kind
from requorum.remote.probes.wal_times import WalTimes
from requorum.run.loss import Loss

_ENDS_OF_CONTACT = (Kind.LOST_LEADER, Kind.STOPPING, Kind.ENDED, *STARTS)


@dataclass(frozen=True)
class Voter:
    """A voting member, with what its service log and its WAL show. All times are by its own clock."""

    name: str
    member_id: int
    events: Sequence[Event] = ()
    """Empty if its log was not read."""
    started_at: float | None = None
    """When its process began. It is None if none is running, and infinite if the time is unknown."""
    last: tuple[int, int] | None = None
    """The term and index of the last entry in its WAL; None if it has no readable WAL."""
    wal_times: WalTimes | None = None
    clock_offset: float = 0.0
    """How many seconds its clock is now ahead of the control node's."""
    is_read: bool = False
    """Its WAL is its own, and has nothing that the survivor's lacks."""
    place: str = ""
    """See `SeenMember.place`."""
    cluster_id: int = 0
    revision: int = 0
    """That of its database. This and the cluster ID are needed only of a survivor."""

    @property
    def is_start_known(self) -> bool:
        return self.started_at not in (None, math.inf)


def may_be_old_copy(voter: Voter) -> bool:
    """Return whether there is a sign that the WAL has been replaced since the member last had a leader."""
    if voter.last is None:
        return False
    events = _since_last_election(voter)
    for event in events:
        if event.kind is Kind.CAMPAIGNED and (event.term, event.index) > voter.last:
            return True  # The member had more entries than it has now.
    times = voter.wal_times
    if times is None or _has_named_last_entry(voter):
        return False
    if times.changed > times.modified:
        return True  # The file has changed since its content did, as after tar, rsync or `cp -a`.
    if not events:
        return False
    if voter.started_at is None and events[-1].kind is Kind.ENDED and math.floor(times.changed) > events[-1].at:
        return True  # It has been written since etcd last ran.
    # Each start changes the file, so only the time of its creation shows a copy on which etcd has run.
    if times.created is None or events[0].kind is not Kind.ELECTED:
        return False
    return any(event.kind in _ENDS_OF_CONTACT and event.at < times.created for event in events)


def find_kept_until(voter: Voter) -> float:
    """Return until when the WAL has all that the member received: infinity if for good, and 0 if nothing shows that."""
    process = _list_last_contact(voter)
    if not process or may_be_old_copy(voter):
        return 0
    if _has_named_last_entry(voter):
        return math.inf
    if voter.started_at is not None and voter.started_at <= process[0].at + 1:
        return math.inf  # The process that had a leader is still running.
    # A disk that was rolled back has old times too, so an untouched file vouches only for the time of its last write.
    times = voter.wal_times
    if times and process[-1].kind is Kind.ENDED and math.floor(times.changed) <= process[-1].at:
        return times.modified
    return 0


def describe_old_copies(names: Sequence[str]) -> str:
    return lines(
        f"The data of {', '.join(names)} may be an old copy that was put back.",
        "Later writes that no other member has are lost.",
    )


def find_doubt(kept: Sequence[Voter], voter_count: int) -> str:
    """Return what can be lost if these members are a majority only with old copies; else an empty string."""
    readable = [voter for voter in kept if voter.last is not None]
    copies = [voter.name for voter in readable if may_be_old_copy(voter)]
    if not copies or len(readable) - len(copies) >= quorum_of(voter_count):
        return ""
    return describe_old_copies(copies)


def with_doubt(loss: Loss, doubt: str) -> Loss:
    """Return the loss as "Unknown" if it is "None", and `find_doubt` has given a reason."""
    if not doubt or not (loss.why_none or loss.why_complete):
        return loss
    known = lines(loss.known, doubt)
    return replace(loss, known=known, why_none="", why_complete="", extent="unknown", is_past_unknown=True)


def _since_last_election(voter: Voter) -> Sequence[Event]:
    """Return the log from its last election on, or all of it if it has none."""
    elections = [index for index, event in enumerate(voter.events) if event.kind is Kind.ELECTED]
    return voter.events[max(elections, default=0) :]


def _list_last_contact(voter: Voter) -> Sequence[Event]:
    """Return the last election and the later lines of its process, if that process knew the leader of the WAL's last term."""
    events = _since_last_election(voter)
    if voter.last is None or not events or events[0].kind is not Kind.ELECTED:
        return ()
    last_term, _ = voter.last
    up_to_election = voter.events[: len(voter.events) - len(events) + 1]
    for event in takewhile(_is_same_process, reversed(up_to_election)):
        if event.kind is Kind.ELECTED and event.term == last_term:
            return list(takewhile(_is_same_process, events))
    return ()


def _is_same_process(event: Event) -> bool:
    return event.kind not in (*STARTS, Kind.SUPPRESSED)


def _has_named_last_entry(voter: Voter) -> bool:
    """Return whether the process that last had a leader has then asked for votes with the WAL's present end."""
    campaigns = [event for event in _list_last_contact(voter) if event.kind is Kind.CAMPAIGNED]
    return bool(campaigns) and (campaigns[-1].term, campaigns[-1].index) == voter.last
