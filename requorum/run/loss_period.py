"""Find out in which period writes can be missing when a survivor is forced. No I/O.

Invariant: every acknowledged write that the survivor's WAL lacks was acknowledged within the period. Where the
evidence allows several times, the period is the longer one. A log shows nothing by being silent, unless it is known
to be complete.

A missing write was acknowledged by a leader that worked without the survivor. That was either the leader of a later
term, or the leader of the survivor's last term while the survivor lagged as a follower. So:

1. If the survivor led its last term, only a later leader matters. Each of its quorums includes a member that has logged
   its election, provided that too few voters for a quorum lack a complete log. Without such a leader nothing is missing.
2. Otherwise the period begins at the time in the last committed entry. Only Kubernetes's leases have one.
3. Without that, it begins when the survivor lost contact, if it was the leader and has stepped down by itself.
4. Any other member may have been frozen or lagging without a sign in its log, and then notices the break too late.
   The period begins at the last line that shows it up to date. A follower's housekeeping does not show that.

The period ends when the last of the other members had stopped, if all of their logs show that.
docs/design/data-loss.md has the limits of this evidence.
"""

from __future__ import annotations

import math
from collections.abc import Sequence
from dataclasses import dataclass
from datetime import datetime, timezone

from requorum.audit.journal.records import LossPeriod
from requorum.common.times import age, clock, date_and_clock, journal_time
from requorum.etcd.storage.membership import quorum_of
from requorum.offline.logs.contact import Event, Kind
from requorum.run.loss import MissingWrites
from requorum.run.performance.facts import DEFAULT_ELECTION_SECONDS

CALM_SECONDS = 30
"""How long a member needs after an irregular line before it is taken to be up to date again."""
LONG_SECONDS = 600
"""A period of this length is stated with its length and its date."""
_STOP_SECONDS = 2
"""Covers the rounding of a log's times, and what etcd does after its last line."""

BLANK_VOTER = MissingWrites("A member without its data has helped to elect a leader, which may have lagged.")

_STARTS = (Kind.BOOTSTRAPPED, Kind.RESTARTED)
_BREAKS = (Kind.LOST_LEADER, Kind.ELECTED, Kind.STOPPING, Kind.ENDED, *_STARTS)
_IRREGULAR = (Kind.DELAYED, Kind.SUPPRESSED, Kind.ELECTED, *_STARTS)


@dataclass(frozen=True)
class Voter:
    """A voting member, and what its service log shows."""

    name: str
    member_id: int
    events: Sequence[Event] = ()
    """With times on the control node's clock; empty if its log was not read."""
    is_running: bool = False
    is_read: bool = False
    """Its WAL was read, and has nothing that the survivor's lacks."""


@dataclass(frozen=True)
class Survivor:
    voter: Voter
    last_term: int
    """The term of the last entry in its WAL."""
    election_seconds: float | None = None
    """Its election timeout; None for the default."""
    renewed_at: float | None = None
    """The time in the last of Kubernetes's leases that its WAL has committed."""
    last_index: int | None = None
    """The index of the last entry in its WAL."""


@dataclass(frozen=True)
class _Start:
    at: float
    evidence: str


def find_missing_writes(
    survivor: Survivor, others: Sequence[Voter], now: float, *, has_all_voters: bool = True
) -> MissingWrites:
    """Return which writes the survivor's WAL can lack.

    Args:
        others: The other voters.
        now: The Unix time of the survey.
        has_all_voters: False if other members may have formed a quorum, so that the logs of `others` exclude nothing.
    """
    name = survivor.voter.name
    contact = _LastContact.find(survivor)
    renewal = _find_renewal(survivor, contact, now)
    if contact is None and renewal is not None:
        return MissingWrites(renewal.evidence, _make_period(renewal, None, now))
    if contact is None:
        return MissingWrites(f"The service log of {name} does not show when it last had a leader.")
    if contact.has_had_more_entries:
        return MissingWrites(f"The service log of {name} names entries that its WAL lacks, as if it were an old copy.")
    if emptied := _find_blank_voter(contact, others):
        return MissingWrites(f"{emptied} had lost its data when it helped to elect the last leader of {name}.")

    start = _find_later_leader(contact, others) if contact.has_led and has_all_voters else None
    if start is not None and start.at == math.inf:
        return MissingWrites(start.evidence, is_none=True)
    start = start or renewal or _find_break(contact, others)
    if start is None:
        return MissingWrites(f"The service log of {name} does not show until when it kept up with its leader.")
    period = _make_period(start, _find_end(contact, others) if has_all_voters else None, now)
    return MissingWrites(period.evidence, period)


@dataclass(frozen=True)
class _LastContact:
    """The survivor's log, divided where it last had a leader of a term that its WAL contains."""

    survivor: Survivor
    before: Sequence[Event]
    end: Event | None
    """The line with which that contact ends; None if there is none."""
    leader: int
    election: Event | None
    """None if the log does not reach back that far."""

    @classmethod
    def find(cls, survivor: Survivor) -> _LastContact | None:
        events, term = survivor.voter.events, survivor.last_term
        election = None
        first = 0
        for index, event in enumerate(events):
            if event.kind is Kind.ELECTED and event.term <= term:
                election = event
                first = index + 1
        last = next((index for index in range(first, len(events)) if events[index].kind in _BREAKS), len(events))
        end = events[last] if last < len(events) else None
        if election is not None:
            return cls(survivor, events[:last], end, election.member, election)
        # Without pre-vote, a follower has already raised its term when it logs the loss.
        if end is not None and end.kind is Kind.LOST_LEADER and end.term in (term, term + 1):
            return cls(survivor, events[:last], end, end.member, None)
        return None

    @property
    def has_led(self) -> bool:
        return self.leader == self.survivor.voter.member_id

    @property
    def has_had_more_entries(self) -> bool:
        """Whether the survivor has since asked for votes with a longer WAL than it has now."""
        last_index = self.survivor.last_index
        later = self.survivor.voter.events[len(self.before) :]
        return last_index is not None and any(event.index > last_index for event in later)

    def is_last_election(self, event: Event) -> bool:
        return (event.kind, event.member, event.term) == (Kind.ELECTED, self.leader, self.survivor.last_term)

    def is_irregular(self, event: Event) -> bool:
        """Return whether a line shows that the survivor may have been behind. A leader does not depend on one peer."""
        if event.kind in (Kind.TIMED_OUT, Kind.CONNECTED):
            return not self.has_led and event.member == self.leader
        return event.kind in _IRREGULAR

    def since(self, at: float) -> list[Event]:
        """Return the events from a time on, but none from before the survivor was last known to be up to date."""
        events: list[Event] = []
        for event in self.before:
            if self._is_up_to_date(event):
                events.clear()
            elif event.at >= at:
                events.append(event)
        return events

    def find_last_working(self) -> float | None:
        """Return the time of the last line that shows the survivor keeping up."""
        troubles = [event.at for event in self.before if self.is_irregular(event)]
        if self.end is not None:
            troubles.append(self.end.at)  # A member that thaws works through its backlog just before the break.
        for event in reversed(self.before):
            if self._is_up_to_date(event):
                return event.at
            # A follower that lags does its housekeeping late, by as much as it lags.
            if (
                self.has_led
                and event.kind is Kind.ROUTINE
                and all(abs(event.at - at) > CALM_SECONDS for at in troubles)
            ):
                return event.at
        return None

    def _is_up_to_date(self, event: Event) -> bool:
        is_own_election = event.kind is Kind.ELECTED and event.member == self.survivor.voter.member_id
        return is_own_election or event.kind is Kind.PUBLISHED


def _find_renewal(survivor: Survivor, contact: _LastContact | None, now: float) -> _Start | None:
    """Return when the last lease was renewed; None if there is none, or if its writer's clock is evidently ahead."""
    latest = contact.end.at + 1 if contact and contact.end else now
    if survivor.renewed_at is None or not 0 < survivor.renewed_at <= latest:
        return None
    return _Start(survivor.renewed_at - 1, f"The newest Kubernetes lease on {survivor.voter.name} was renewed then.")


def _find_blank_voter(contact: _LastContact, others: Sequence[Voter]) -> str:
    """Return a voter that may have voted for the last leader without its data. That leader can lack older writes."""
    if contact.election is None:
        return ""
    first_contact = math.inf
    for event in contact.before:
        if event.kind is Kind.BOOTSTRAPPED:
            first_contact = math.inf
        elif event.kind is Kind.ELECTED and event.term < contact.election.term:
            first_contact = min(first_contact, event.at)
    for voter in others:
        for index, event in enumerate(voter.events):
            if event.kind is not Kind.BOOTSTRAPPED or not first_contact < event.at <= contact.election.at:
                continue
            # A new member starts without data too, but then follows the leader that has added it.
            terms = [later.term for later in voter.events[index:] if later.kind is Kind.ELECTED]
            if terms and terms[0] >= contact.election.term:
                return voter.name
    return ""


def _find_later_leader(contact: _LastContact, others: Sequence[Voter]) -> _Start | None:
    """Return when the survivor was succeeded as the leader, or infinity if never; None if the logs cannot tell."""
    survivor = contact.survivor
    if contact.end is None or contact.end.kind in _STARTS:
        return None  # Its disk may have been put back to an earlier state, with its log.
    successions = []
    witnesses = []
    unknown = 0
    for voter in others:
        later = [event for event in _list_elections(voter, contact, others) if event.term > survivor.last_term]
        successions += [event.at for event in later]
        if _is_complete(voter, contact, until=later[0] if later else None):
            witnesses.append(voter.name)
        elif not voter.is_read:
            unknown += 1
    if not witnesses or unknown >= quorum_of(len(others) + 1):
        return None
    if successions:
        return _Start(min(successions) - 1, f"The others replaced {survivor.voter.name} as their leader then.")
    if any(event.kind is Kind.ELECTED and event.term > survivor.last_term for event in survivor.voter.events):
        return None
    logs = f"log of {witnesses[0]} shows" if len(witnesses) == 1 else f"logs of {', '.join(witnesses)} show"
    return _Start(math.inf, f"{survivor.voter.name} was the last leader, as the service {logs}.")


def _list_elections(voter: Voter, contact: _LastContact, others: Sequence[Voter]) -> list[Event]:
    """Return the elections in a voter's log, without those of an earlier cluster or of one that emptied members formed."""
    elections: list[Event] = []
    for event in voter.events:
        if event.kind is not Kind.ELECTED:
            continue
        if contact.has_led and contact.is_last_election(event):
            elections.clear()  # A restore may have reset the terms since those.
        leader = next((other for other in others if other.member_id == event.member), None)
        if leader is None or not all(_was_emptied(member, contact, event.at) for member in (leader, voter)):
            elections.append(event)
    return elections


def _was_emptied(voter: Voter, contact: _LastContact, at: float) -> bool:
    """Return whether a voter had started without data by this time, after it last followed the survivor's leader."""
    has_followed = False
    is_emptied = False
    for event in voter.events:
        if event.at > at:
            break
        if contact.is_last_election(event):
            has_followed = True
            is_emptied = False
        elif event.kind is Kind.BOOTSTRAPPED:
            is_emptied = has_followed
    return is_emptied


def _is_complete(voter: Voter, contact: _LastContact, until: Event | None) -> bool:
    """Return whether a log has every line from the survivor's election until an event, or else until now.

    A power loss takes the end of a log with it. So each process must have a logged end, or must still be running.
    """
    is_complete = False
    is_open = False
    for event in voter.events:
        if event is until:
            return is_complete
        if contact.is_last_election(event):
            is_complete = True
            is_open = True
        elif event.kind is Kind.SUPPRESSED or (event.kind in (*_STARTS, Kind.LAUNCHED) and is_open):
            is_complete = False
        elif event.kind in (*_STARTS, Kind.ELECTED):
            is_open = True
        elif event.kind is Kind.ENDED:
            is_open = False
    return is_complete and (voter.is_running or not is_open)


def _find_break(contact: _LastContact, others: Sequence[Voter]) -> _Start | None:
    """Return until when the survivor kept up with its leader; None if no log shows that."""
    survivor = contact.survivor
    name = survivor.voter.name
    if contact.end is not None and _has_stepped_down(contact, contact.end):
        # A leader notices within two election timeouts.
        delay = 2 * (survivor.election_seconds or DEFAULT_ELECTION_SECONDS)
        starts = [_Start(contact.end.at - delay, f"{name} lost contact with the others then.")]
    elif (working := contact.find_last_working()) is not None:
        starts = [_Start(working - 1, _describe_doubt(contact))]
    else:
        return None
    # A voter that has moved on to another leader has lost the survivor's leader even earlier.
    for voter in others:
        for event in _list_elections(voter, contact, others):
            if event.term > survivor.last_term:
                starts.append(_Start(event.at - 1, f"The others elected a leader without {name} then."))
    return min(starts, key=lambda start: start.at)


def _has_stepped_down(contact: _LastContact, end: Event) -> bool:
    """Return whether the survivor was a working leader that missed its quorum. No other break shows its own time.

    A follower that lags still receives heartbeats, and one that was frozen may read old ones. Neither logs that.
    A member that is stopped or killed may have been frozen until then.
    """
    if not contact.has_led or end.kind is not Kind.LOST_LEADER:
        return False
    recent = contact.since(end.at - CALM_SECONDS)
    if any(contact.is_irregular(event) or event.kind is Kind.DROPPED for event in recent):
        return False
    return any(event.kind is Kind.STEPPED_DOWN for event in recent)


def _describe_doubt(contact: _LastContact) -> str:
    name, end = contact.survivor.voter.name, contact.end
    if end is None or end.kind in _STARTS:
        return f"The service log of {name} last shows it working then."
    happened = "lost its leader" if end.kind in (Kind.LOST_LEADER, Kind.ELECTED) else "stopped"
    return f"{name} {happened} at {clock(_to_journal_time(end.at))}, but may have lagged until then."


def _find_end(contact: _LastContact, others: Sequence[Voter]) -> float | None:
    """Return by when all other voters had stopped or had no leader; None unless each of their logs shows that."""
    ends = []
    for voter in others:
        elections = _list_elections(voter, contact, others)
        if not elections or elections[-1].term < contact.survivor.last_term:
            return None
        position = max(index for index, event in enumerate(voter.events) if event is elections[-1])
        # After a power loss, the lines of a new election may be missing behind a lost leader. The next start is certain.
        kinds = (Kind.ENDED, *_STARTS, *([Kind.LOST_LEADER] if voter.is_running else []))
        later = [event for event in voter.events[position:] if event.kind in kinds]
        final = [event for event in later if event.kind is not Kind.LOST_LEADER] or later
        if not final:
            return None
        ends.append(final[0].at + _STOP_SECONDS)
    return max(ends, default=None)


def _make_period(start: _Start, end: float | None, now: float) -> LossPeriod:
    if end is not None and end <= start.at:
        end = None  # The clocks or the logs contradict each other.
    since = _to_journal_time(math.floor(start.at))
    until = "" if end is None else _to_journal_time(math.ceil(end))
    length = (now if end is None else end) - start.at
    show = date_and_clock if now - start.at >= LONG_SECONDS else lambda at: f"{clock(at)} UTC"
    times = (
        f"between about {show(since).removesuffix(' UTC')} and {show(until)}" if until else f"after about {show(since)}"
    )
    writes = f"Up to {age(length)} of writes: those" if length >= LONG_SECONDS else "Writes"
    return LossPeriod(since, until, start.evidence, f"{writes} {times}, if there were any")


def _to_journal_time(at: float) -> str:
    return journal_time(datetime.fromtimestamp(at, timezone.utc))
