"""Give the hosts' service logs to the rule that finds the period in which writes can be missing."""

from __future__ import annotations

import math

from requorum.audit.journal.records import ForcedLog
from requorum.etcd.api.member_names import member_name
from requorum.hosts.diagnosis.assessment.origins import find_blank_voters
from requorum.hosts.diagnosis.assessment.survivor import Candidate
from requorum.hosts.diagnosis.hazards.misplaced_data import has_unverified_copy
from requorum.hosts.diagnosis.preflight.running import is_in_quorum
from requorum.hosts.diagnosis.verdict.members import Outage
from requorum.hosts.facts.host import HostFacts
from requorum.offline.logs.contact import correct_clock
from requorum.run.loss import MissingWrites
from requorum.run.loss_period import BLANK_VOTER, Survivor, Voter, find_missing_writes
from requorum.run.performance.facts import parse_election_timeout


def find_missing(outage: Outage, survivor: Candidate, forced: ForcedLog | None) -> MissingWrites:
    """Return which writes the survivor can lack. Without `forced`, the voters may not be all that could form a quorum."""
    hosts = outage.hosts
    facts = next(facts for facts in hosts.current if facts.name == survivor.name)
    if hosts.rejoined or find_blank_voters(hosts.current):
        return BLANK_VOTER
    if any(map(is_in_quorum, hosts.not_stale)):
        return MissingWrites("The members still have a quorum, so writes may continue.")
    if has_unverified_copy(facts):
        return MissingWrites(f"The data of {survivor.name} is a copy that was put back, and may be an old one.")
    if survivor.last_kept != survivor.last[1]:
        return MissingWrites("The discarded WAL entries do not record when they were written.")

    others = []
    for voter in outage.voters:
        member_id = voter.member.id
        if member_id == survivor.node_id:
            continue
        # The survey also has the hosts whose data belongs to another history.
        host = outage.survey.get(voter.host)
        if isinstance(host, HostFacts):
            others.append(_as_voter(host, member_id, is_read=forced is not None and member_id in forced.read))
        else:
            others.append(Voter(voter.host or member_name(voter.member), member_id))
    renewed_at = facts.data.renewed_at if facts.data else None
    if renewed_at is not None:
        renewed_at -= math.ceil(
            max(0, *(host.machine.clock_offset for host in hosts.reached))
        )  # Any may have written it.
    own = Survivor(
        _as_voter(facts, survivor.node_id),
        last_term=survivor.last[0],
        last_index=survivor.last[1],
        election_seconds=parse_election_timeout(facts.conf.get("election-timeout") or ""),
        renewed_at=renewed_at,
    )
    now = facts.machine.clock - facts.machine.clock_offset
    # Members that an earlier recovery has removed may have continued on their own.
    return find_missing_writes(own, others, now, has_all_voters=forced is not None and not hosts.removed_by)


def _as_voter(facts: HostFacts, member_id: int, *, is_read: bool = False) -> Voter:
    events = correct_clock(facts.contact, facts.machine.clock_offset)
    return Voter(facts.name, member_id, events, is_running=bool(facts.processes), is_read=is_read)
