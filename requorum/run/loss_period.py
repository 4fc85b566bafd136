"""Find out in which period writes can be missing when a survivor is forced. No I/O.

Invariant: every acknowledged write that the survivor's WAL lacks was acknowledged within the period. Where the
evidence allows several times, the period is the longer one. A log shows nothing by being silent, unless it is known
to be complete. Any member may have been paused or lagging without a sign in its log, so the time at which it noticed
the break never begins the period.

A missing write was acknowledged by a leader that worked without the survivor. That was either the leader of a later
term, or the leader of the survivor's last term while the survivor lagged as a follower. So:

1. If the survivor led its last term, only a later leader matters. Each of its quorums includes a member that has logged
   its election, provided that too few voters for a quorum lack a complete log. Without such a leader nothing is missing.
2. Otherwise the period begins at the time in the last committed entry. Only Kubernetes's leases have one.
3. Without that, it begins when the survivor was last up to date for certain: at its own election, or at its start.
4. A checkpoint that the survivor's data has reached moves the start up to its time. It never shows that nothing is missing.

Rules 1 and 3 rest on the survivor's log, so they hold only as far as its WAL is the one which that log describes.
The period ends when the last of the other members had stopped, if all of their logs show that.
"""

import math
from collections.abc import Sequence
from dataclasses import dataclass
from itertools import dropwhile, pairwise

from requorum.audit.journal.records import Checkpoint, LossPeriod
from requorum.common.times import age, clock, date_and_clock, journal_time
from requorum.etcd.bump import MARGIN
from requorum.etcd.storage.membership import quorum_of
from requorum.offline.logs.contact import STARTS, Event, Kind
from requorum.run.loss import MissingWrites
from requorum.run.old_copies import Voter, find_kept_until, may_be_old_copy

LONG_SECONDS = 600
"""A period of this length is stated with its length and its date."""
_SLACK_SECONDS = 2
"""Covers the rounding of a log's times, and what etcd does after its last line."""
_SURVEY_SECONDS = 60
"""How much later than a host's clock its log may have been read."""

BLANK_VOTER = MissingWrites("A member without its data has helped to elect a leader, which may have lagged.")

_BREAKS = (Kind.LOST_LEADER, Kind.ELECTED, Kind.STOPPING, Kind.ENDED, *STARTS)


@dataclass(frozen=True)
class _Start:
    at: float
    """By the control node's clock."""
    evidence: str


def describe_old_survivor(name: str) -> MissingWrites:
    return MissingWrites(f"The data of {name} may be an old copy that was put back.")


def find_missing_writes(
    survivor: Voter,
    others: Sequence[Voter],
    now: float,
    *,
    renewed_at: float | None = None,
    has_all_voters: bool = True,
    checkpoints: Sequence[Checkpoint] = (),
) -> MissingWrites:
    """Return which writes the survivor's WAL can lack.

    Args:
        others: The other voters.
        now: The Unix time of the survey.
        renewed_at: The time in the last of Kubernetes's leases that the WAL has committed.
        has_all_voters: False if other members may have formed a quorum, so that the logs of `others` exclude nothing.
        checkpoints: What earlier checks and backups have recorded, in any order. They may be of other clusters.
    """
    name = survivor.name
    if may_be_old_copy(survivor):
        return describe_old_survivor(name)
    contact = _LastContact.find(survivor)
    if contact and (emptied := _find_blank_voter(contact, others)):
        return MissingWrites(f"{emptied} had lost its data when it helped to elect the last leader of {name}.")

    start = _find_later_leader(contact, others) if contact and has_all_voters else None
    if start is not None and start.at == math.inf:
        return MissingWrites(start.evidence, is_none=True)
    start = start or _find_renewal(survivor, renewed_at, contact, now)
    if start is None and contact is not None:
        start = _find_up_to_date(contact)
    # A checkpoint knows nothing of the writes of members that have continued on their own.
    checked = _find_checkpoint(survivor, checkpoints, contact, now) if has_all_voters else None
    if checked and (start is None or checked.at > start.at):
        start = checked
    if start is None and contact is None:
        return MissingWrites(f"The service log of {name} does not show when it last had a leader.")
    if start is None:
        return MissingWrites(f"The service log of {name} does not show until when its WAL has every write.")
    for voter in (survivor, *others):
        if _was_clock_set_back(voter, start.at, now):
            return MissingWrites(f"The clock of {voter.name} has been set back, so the logs cannot date the loss.")
    period = _make_period(start, _find_end(contact, others) if contact and has_all_voters else None, now)
    return MissingWrites(period.evidence, period)


@dataclass(frozen=True)
class _LastContact:
    """The survivor's log, divided where it last learnt of the leader of its WAL's last term."""

    survivor: Voter
    election: Event
    before: Sequence[Event]
    """The lines up to the end of that contact."""
    end: Event | None
    """The line with which that contact ends; None if there is none."""

    @classmethod
    def find(cls, survivor: Voter) -> _LastContact | None:
        """Return None if the log does not reach back to that election."""
        events = survivor.events
        last_term, _ = survivor.last or (0, 0)
        for position in reversed(range(len(events))):
            election = events[position]
            if election.kind is not Kind.ELECTED or election.term != last_term:
                continue
            for index in range(position + 1, len(events)):
                if events[index].kind in _BREAKS:
                    return cls(survivor, election, events[:index], events[index])
            return cls(survivor, election, events, None)
        return None

    def is_last_election(self, event: Event) -> bool:
        return (event.kind, event.member, event.term) == (Kind.ELECTED, self.election.member, self.election.term)

    def election_time(self, voter: Voter) -> float:
        """Return the time of the election by another voter's clock."""
        return self.election.at - self.survivor.clock_offset + voter.clock_offset


def _begin_at(at: float, voter: Voter, evidence: str) -> _Start:
    """Return the earliest that a voter's time can mean. Its clock may have been right then, or as wrong as it is now."""
    return _Start(at - 1 - max(0, voter.clock_offset), evidence)


def _was_clock_set_back(voter: Voter, since: float, now: float) -> bool:
    """Return whether a log's times, followed by the present, run backwards from a time that is not before `since`."""
    times = [*(event.at for event in voter.events), now + max(0, voter.clock_offset) + _SURVEY_SECONDS]
    return any(earlier >= since and earlier > later + _SLACK_SECONDS for earlier, later in pairwise(times))


def _find_renewal(survivor: Voter, renewed_at: float | None, contact: _LastContact | None, now: float) -> _Start | None:
    """Return when the last lease was renewed; None if there is none, or if its writer's clock is evidently ahead."""
    latest = contact.end.at - survivor.clock_offset + 1 if contact and contact.end else now
    if renewed_at is None or not 0 < renewed_at <= latest:
        return None
    return _Start(renewed_at - 1, f"The newest Kubernetes lease on {survivor.name} was renewed then.")


def _find_checkpoint(
    survivor: Voter, checkpoints: Sequence[Checkpoint], contact: _LastContact | None, now: float
) -> _Start | None:
    """Return the time of the last checkpoint whose writes the survivor has; None if there is none."""
    for checkpoint in sorted(checkpoints, key=lambda checkpoint: checkpoint.at, reverse=True):
        if not 0 < checkpoint.at < now or not _has_reached(survivor, checkpoint):
            continue
        if not _is_same_history(survivor, checkpoint, contact):
            continue
        evidence = f"A {checkpoint.source} shows that {survivor.name} has every earlier write."
        return _Start(checkpoint.at - 1, evidence)
    return None


def _has_reached(survivor: Voter, checkpoint: Checkpoint) -> bool:
    """Return whether the survivor has the checkpoint's writes, provided that both are of one history."""
    term, index = survivor.last or (0, 0)
    return term >= checkpoint.term and index >= checkpoint.index and survivor.revision >= checkpoint.revision


def _is_same_history(survivor: Voter, checkpoint: Checkpoint, contact: _LastContact | None) -> bool:
    """Return whether data that has reached a checkpoint is the data that served then.

    A restore or a new bootstrap can keep all IDs, and counts terms and indexes again. Data from before it then seems
    to be ahead.
    """
    seen = {(member.place, member.member_id): member for member in checkpoint.members}
    member = seen.get((survivor.place, survivor.member_id))
    if member is None or survivor.cluster_id != checkpoint.cluster_id:
        return False
    if survivor.revision >= checkpoint.revision + MARGIN:
        return False  # The revision has been bumped since.
    began = checkpoint.at + survivor.clock_offset - _SLACK_SECONDS
    if any(event.kind is Kind.BOOTSTRAPPED and event.at >= began for event in survivor.events):
        return False  # It has started without data since.
    if member.started_at is not None and _lacks_process(survivor.events, member.started_at, began + _SURVEY_SECONDS):
        return False  # The machine was rolled back with its log, or is a clone.

    # Whatever the WAL has beyond the checkpoint must have arrived after it.
    if survivor.last == (checkpoint.term, checkpoint.index):
        return True
    if survivor.wal_times is None or survivor.wal_times.modified < began:
        return False
    last_term, _ = survivor.last or (0, 0)
    return last_term == checkpoint.term or (contact is not None and contact.election.at >= began)


def _lacks_process(events: Sequence[Event], started_at: float, served_by: float) -> bool:
    """Return whether a log reaches back to before a process, and yet has no line of it."""
    since = started_at - _SLACK_SECONDS
    if not events or events[0].at >= since:
        return False
    return not any(since <= event.at <= served_by for event in events)


def _find_blank_voter(contact: _LastContact, others: Sequence[Voter]) -> str:
    """Return a voter that may have voted for the last leader without its data. That leader can lack older writes."""
    first_contact = -math.inf  # The log may have lost the earlier elections.
    for event in contact.before:
        if event.kind is Kind.BOOTSTRAPPED:
            first_contact = math.inf
        elif event.kind is Kind.ELECTED and event.term < contact.election.term:
            first_contact = min(first_contact, event.at)
    for voter in others:
        for index, event in enumerate(voter.events):
            at = event.at - voter.clock_offset + contact.survivor.clock_offset
            if event.kind is not Kind.BOOTSTRAPPED or not first_contact < at <= contact.election.at:
                continue
            # A new member starts without data too, but then follows the leader that has added it.
            elections = [later for later in voter.events[index:] if later.kind is Kind.ELECTED]
            if elections and elections[0].term >= contact.election.term:
                return voter.name
    return ""


def _find_later_leader(contact: _LastContact, others: Sequence[Voter]) -> _Start | None:
    """Return when the survivor was succeeded as the leader, or infinity if never; None if the logs cannot tell."""
    survivor = contact.survivor
    name, term = survivor.name, contact.election.term
    if contact.election.member != survivor.member_id:
        return None
    if contact.end is None or contact.end.kind in STARTS:
        return None  # Its disk may have been put back to an earlier state, with its log.
    kept_until = find_kept_until(survivor)
    if not kept_until:
        return None

    starts = []
    witnesses = []
    unknown = 0
    for voter in others:
        if _has_had_more_entries(voter, contact):
            return None
        later = [event for event in _list_elections(voter, contact, others) if event.term > term]
        for event in later:
            starts.append(_begin_at(event.at, voter, f"The others replaced {name} as their leader then."))
        if _is_complete(voter, contact, until=later[0] if later else None):
            witnesses.append(voter.name)
        elif not voter.is_read:
            unknown += 1
    if not witnesses or unknown >= quorum_of(len(others) + 1):
        return None
    if not starts and any(event.term > term for event in _list_elections(survivor, contact, ())):
        return None
    if kept_until < math.inf:
        starts.append(_begin_at(kept_until, survivor, f"{name} was the leader, and last wrote to this WAL then."))
    logs = f"log of {witnesses[0]} shows" if len(witnesses) == 1 else f"logs of {', '.join(witnesses)} show"
    never = _Start(math.inf, f"{name} was the last leader, as the service {logs}.")
    return min(starts, key=lambda start: start.at, default=never)


def _has_had_more_entries(voter: Voter, contact: _LastContact) -> bool:
    """Return whether a voter had entries of the survivor's last term that it lacks, as after the rollback of a machine."""
    term, last_index = contact.survivor.last or (0, 0)
    events = _since_election(voter, contact)
    return any(event.kind is Kind.CAMPAIGNED and event.term == term and event.index > last_index for event in events)


def _since_election(voter: Voter, contact: _LastContact) -> Sequence[Event]:
    """Return a log from the survivor's last election on. Earlier lines may be of another cluster, with higher terms."""
    for index in reversed(range(len(voter.events))):
        if contact.is_last_election(voter.events[index]):
            return voter.events[index:]
    return list(dropwhile(lambda event: event.at < contact.election_time(voter), voter.events))


def _list_elections(voter: Voter, contact: _LastContact, others: Sequence[Voter]) -> list[Event]:
    """Return the elections in a voter's log, without those of an earlier cluster or of one that emptied members formed."""
    elections = []
    for event in _since_election(voter, contact):
        if event.kind is not Kind.ELECTED:
            continue
        leader = next((other for other in others if other.member_id == event.member), None)
        at = event.at - voter.clock_offset
        if leader is None or not all(_was_emptied(member, contact, at) for member in (leader, voter)):
            elections.append(event)
    return elections


def _was_emptied(voter: Voter, contact: _LastContact, at: float) -> bool:
    """Return whether a voter had started without data by this time, after it last followed the survivor's leader."""
    events = _since_election(voter, contact)
    if not events or not contact.is_last_election(events[0]):
        return False
    return any(event.kind is Kind.BOOTSTRAPPED and event.at - voter.clock_offset <= at for event in events)


def _is_complete(voter: Voter, contact: _LastContact, until: Event | None) -> bool:
    """Return whether a log has every line from the survivor's election until an event, or else until now.

    A power loss takes the end of a log with it. So each process must have a logged end, or must still be running.
    """
    events = _since_election(voter, contact)
    if not events or not contact.is_last_election(events[0]):
        return False
    if len(events) == len(voter.events):
        return False  # It begins at that election, so it does not show whether the voter had its data.
    is_open = True
    for event in events:
        if event is until:
            return True
        if event.kind is Kind.SUPPRESSED or (event.kind in STARTS and is_open):
            return False
        if event.kind in (Kind.BOOTSTRAPPED, Kind.RESTARTED, Kind.ELECTED):
            is_open = True
        elif event.kind is Kind.ENDED:
            is_open = False
    return _shows_running_process(voter) if voter.started_at is not None else not is_open


def _shows_running_process(voter: Voter) -> bool:
    """Return whether a log reaches the process that is running: it has its start, or an election that it has seen."""
    if voter.started_at is None:
        return False
    times = [event.at for event in voter.events if event.kind in (*STARTS, Kind.ELECTED)]
    return bool(times) and voter.started_at <= times[-1] + _SLACK_SECONDS


def _find_up_to_date(contact: _LastContact) -> _Start | None:
    """Return when the survivor last had every acknowledged write for certain; None if its log does not show that."""
    survivor = contact.survivor
    kept_until = find_kept_until(survivor)
    first_election = None
    up_to_date = None
    for event in contact.before:
        if event.kind in STARTS:
            first_election = None
            up_to_date = None
        elif event.kind is Kind.ELECTED:
            first_election = first_election or event
        if event.at > kept_until + 1:
            continue
        if event.kind is Kind.ELECTED and event.member == survivor.member_id:
            up_to_date = event
        elif event.kind is Kind.PUBLISHED:
            # It has applied an entry that it proposed after it had first learnt of a leader. The line itself may be late.
            up_to_date = up_to_date or first_election
    if up_to_date is None or not kept_until:
        return None
    return _begin_at(up_to_date.at, survivor, _describe_doubt(contact))


def _describe_doubt(contact: _LastContact) -> str:
    survivor, end = contact.survivor, contact.end
    if end is None or end.kind in STARTS:
        return f"The service log of {survivor.name} last shows it up to date then."
    happened = "lost its leader" if end.kind in (Kind.LOST_LEADER, Kind.ELECTED) else "stopped"
    at = journal_time(end.at - survivor.clock_offset)
    return f"{survivor.name} {happened} at {clock(at)}, but may have lagged until then."


def _find_end(contact: _LastContact, others: Sequence[Voter]) -> float | None:
    """Return by when all other voters had stopped or had no leader; None unless each of their logs shows that."""
    ends = []
    for voter in others:
        elections = _list_elections(voter, contact, others)
        if not elections or elections[-1].term < contact.election.term:
            return None
        is_running = _shows_running_process(voter)
        if voter.started_at is not None and not is_running:
            return None  # The end of its log is missing.
        position = max(index for index, event in enumerate(voter.events) if event is elections[-1])
        # After a power loss, the lines of a new election may be missing behind a lost leader. The next start is certain.
        kinds = (Kind.ENDED, *STARTS, *([Kind.LOST_LEADER] if is_running else []))
        later = [event for event in voter.events[position:] if event.kind in kinds]
        final = [event for event in later if event.kind is not Kind.LOST_LEADER] or later
        if not final:
            return None
        ends.append(final[0].at + _SLACK_SECONDS - min(0, voter.clock_offset))
    return max(ends, default=None)


def _make_period(start: _Start, end: float | None, now: float) -> LossPeriod:
    if end is not None and end <= start.at:
        end = None  # The clocks or the logs contradict each other.
    since = journal_time(math.floor(start.at))
    until = "" if end is None else journal_time(math.ceil(end))
    length = (now if end is None else end) - start.at
    show = date_and_clock if now - start.at >= LONG_SECONDS else lambda at: f"{clock(at)} UTC"
    times = (
        f"between about {show(since).removesuffix(' UTC')} and {show(until)}" if until else f"after about {show(since)}"
    )
    writes = f"Up to {age(length)} of writes: those" if length >= LONG_SECONDS else "Writes"
    return LossPeriod(since, until, start.evidence, f"{writes} {times} may be missing")
