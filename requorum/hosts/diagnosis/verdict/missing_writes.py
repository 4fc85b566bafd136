"""Give the hosts' service logs to the rule that finds the period in which writes can be missing."""

import math
from dataclasses import replace

from requorum.audit.journal.records import ForcedLog
from requorum.etcd.api.member_names import member_name
from requorum.hosts.diagnosis.assessment.origins import find_blank_voters
from requorum.hosts.diagnosis.assessment.survivor import Candidate
from requorum.hosts.diagnosis.hazards.misplaced_data import has_unverified_copy
from requorum.hosts.diagnosis.hazards.old_copies import as_voter
from requorum.hosts.diagnosis.preflight.running import is_in_quorum
from requorum.hosts.diagnosis.verdict.members import Outage
from requorum.hosts.facts.host import HostFacts
from requorum.run.loss import MissingWrites
from requorum.run.loss_period import BLANK_VOTER, describe_old_survivor, find_missing_writes
from requorum.run.old_copies import Voter


def find_missing(outage: Outage, survivor: Candidate, forced: ForcedLog | None) -> MissingWrites:
    """Return which writes the survivor can lack. Without `forced`, the voters may not be all that could form a quorum."""
    hosts = outage.hosts
    facts = next(facts for facts in hosts.current if facts.name == survivor.name)
    if hosts.rejoined or find_blank_voters(hosts.current):
        return BLANK_VOTER
    if any(map(is_in_quorum, hosts.not_stale)):
        return MissingWrites("The members still have a quorum, so writes may continue.")
    if has_unverified_copy(facts):
        return describe_old_survivor(survivor.name)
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
            is_read = forced is not None and member_id in forced.read
            others.append(replace(as_voter(host), member_id=member_id, is_read=is_read))
        else:
            others.append(Voter(voter.host or member_name(voter.member), member_id))
    renewed_at = facts.data.renewed_at if facts.data else None
    if renewed_at is not None:
        renewed_at -= math.ceil(
            max(0, *(host.machine.clock_offset for host in hosts.reached))
        )  # Any may have written it.
    own = replace(as_voter(facts), member_id=survivor.node_id, last=survivor.last)
    own = replace(own, cluster_id=survivor.cluster_id, revision=survivor.revision)
    now = max(host.machine.clock - host.machine.clock_offset for host in hosts.reached)
    # Members that an earlier recovery has removed may have continued on their own.
    has_all_voters = forced is not None and not hosts.removed_by
    checkpoints = hosts.capabilities.read_checkpoints()
    return find_missing_writes(
        own, others, now, renewed_at=renewed_at, has_all_voters=has_all_voters, checkpoints=checkpoints
    )
