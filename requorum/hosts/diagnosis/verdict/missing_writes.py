"""Give the hosts' service logs to the rule that finds the period in which writes can be missing."""

from __future__ import annotations

from requorum.audit.journal.records import ForcedLog
from requorum.etcd.api.member_names import member_name
from requorum.etcd.config.values import parse_integer
from requorum.hosts.diagnosis.assessment.origins import find_blank_voters
from requorum.hosts.diagnosis.assessment.survivor import Candidate
from requorum.hosts.diagnosis.hazards.misplaced_data import has_unverified_copy
from requorum.hosts.diagnosis.preflight.running import is_in_quorum
from requorum.hosts.diagnosis.verdict.members import Outage
from requorum.hosts.facts.host import HostFacts
from requorum.offline.logs.contact import correct_clock
from requorum.run.loss import MissingWrites
from requorum.run.loss_period import Survivor, Voter, find_missing_writes


def find_missing(outage: Outage, survivor: Candidate, forced: ForcedLog | None) -> MissingWrites:
    """Return which writes the survivor can lack. Without `forced`, the voters may not be all that could form a quorum."""
    hosts = outage.hosts
    facts = next(facts for facts in hosts.current if facts.name == survivor.name)
    if hosts.rejoined or find_blank_voters(hosts.current):
        return MissingWrites("A member without its data has helped to elect a leader, which may have lagged.")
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
    milliseconds = parse_integer(facts.conf.get("election-timeout") or "") or 1000
    own = Survivor(
        _as_voter(facts, survivor.node_id), survivor.last[0], facts.machine.etcd_version, milliseconds / 1000
    )
    now = facts.machine.clock - facts.machine.clock_offset
    # Members that an earlier recovery has removed may have continued on their own.
    return find_missing_writes(own, others, now, has_all_voters=forced is not None and not hosts.removed_by)


def _as_voter(facts: HostFacts, member_id: int, *, is_read: bool = False) -> Voter:
    events = correct_clock(facts.contact, facts.machine.clock_offset)
    return Voter(facts.name, member_id, events, is_running=bool(facts.processes), is_read=is_read)
