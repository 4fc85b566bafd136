"""Plan for a cluster that has quorum. It keeps serving: members are started, removed or added, and never forced."""

from __future__ import annotations

from collections.abc import Collection, Sequence
from dataclasses import replace

from requorum.etcd.api.member_names import member_name
from requorum.etcd.api.responses import MemberList
from requorum.hosts.diagnosis.endpoints import pending_client_work
from requorum.hosts.diagnosis.preflight.hosts import manual_force_flags
from requorum.hosts.diagnosis.preflight.runtime import pending_probes
from requorum.hosts.diagnosis.unreachable import shows_signs_of_life
from requorum.hosts.diagnosis.verdict import evidence, moves, restart, rules
from requorum.hosts.diagnosis.verdict.data_loss import loss_with_quorum
from requorum.hosts.diagnosis.verdict.members import Hosts, MemberState, Quorum, classify_quorum, find_emptied_joiners
from requorum.hosts.diagnosis.verdict.result import HostDiagnosis, in_order, unproven
from requorum.hosts.diagnosis.verdict.rules import all_objections, first_objection
from requorum.hosts.facts.host import HostFacts
from requorum.run.verdict import Verdict


def judge(hosts: Hosts) -> HostDiagnosis:
    """Return the diagnosis when at least one member of the kept history is healthy."""
    if problems := first_objection(rules.ONE_QUORUM, hosts):
        return replace(unproven((), problems), settling=True)
    quorum = classify_quorum(hosts)
    proof = evidence.describe_quorum(quorum)
    if problems := first_objection(rules.WITH_QUORUM, quorum):
        return unproven(proof, problems)
    roles = _roles_with_quorum(quorum, proof)
    if problems := rules.nospace_alarm(quorum):
        return replace(roles, verdict=Verdict.RESTARTABLE).refused(problems)
    problems = all_objections(rules.BEFORE_MEMBERSHIP_CHANGE, quorum)
    failed_voters = [one for one in quorum.failed if not one.member.is_learner and one.member.client_urls]
    is_resuming = quorum.has_marker and not roles.removals and not problems
    if failed_voters and not is_resuming:
        serving = [facts for facts in hosts.kept if facts.api.is_healthy]
        down = [one for one in failed_voters if one.facts not in serving]
        unseen = [one for one in down if shows_signs_of_life(one.host, one.member, hosts.survey)]
        proof += tuple(evidence.describe_failed_voter(one, is_unseen=one in unseen) for one in down)
        proof += evidence.describe_unserved_quorum(hosts)
        meaning = "The cluster has quorum, but a member could not be inspected." if unseen == failed_voters else ""
        return replace(roles, verdict=Verdict.DEGRADED, proof=proof, meaning=meaning).refused(problems)
    if any(not member.is_learner for member in roles.unstarted):
        return replace(roles, verdict=Verdict.DEGRADED).refused(problems)
    if pending := _pending_work(quorum, is_complete=not roles.missing):
        return replace(roles, verdict=Verdict.UNFINISHED, proof=(*proof, *pending)).refused(problems)
    return roles.refused(problems)


def _roles_with_quorum(quorum: Quorum, proof: tuple[str, ...]) -> HostDiagnosis:
    """Return the roles and the loss for a cluster with quorum, under the provisional verdict HEALTHY."""
    inventory, reached = quorum.hosts.inventory, quorum.hosts.reached
    healthy, joiners = {facts.name for facts in quorum.hosts.staying}, quorum.joiners
    removals = tuple(one.member for one in quorum.to_remove)
    to_start = restart.stopped_members(quorum)
    unstarted = tuple(one.member for one in quorum.having(MemberState.NEVER_STARTED))
    is_recovery = quorum.has_marker or any(f.forced_by for f in reached) or not all(m.is_learner for m in removals)
    loss = loss_with_quorum(
        quorum.anchor,
        quorum.listed,
        reached,
        unwritten=not quorum.is_written and is_recovery,
        never_joined=[one.host for one in quorum.to_remove if one.member.name and not one.member.client_urls],
    )
    return HostDiagnosis(
        verdict=Verdict.HEALTHY,
        proof=proof,
        survivor=quorum.anchor.name,
        possible_loss=loss,
        members=in_order(inventory, healthy),
        others=in_order(inventory, quorum.outsiders),
        joiners=in_order(inventory, joiners),
        missing=in_order(inventory, set(inventory.host_names) - healthy - joiners - set(to_start)),
        to_start=to_start,
        unknown_members=tuple(
            member_name(one.member) for one in quorum.failed if not one.host and one.member not in unstarted
        ),
        removals=removals,
        never_written=not quorum.is_written,
        unstarted=unstarted,
    )


def _pending_work(quorum: Quorum, *, is_complete: bool) -> list[str]:
    """Return what is left to do in a cluster with quorum. `is_complete`: every host is a member or about to join."""
    hosts, joiners = quorum.hosts, quorum.joiners
    dropped = [one.member for one in quorum.having(MemberState.NEVER_STARTED)]
    listed = replace(quorum.listed, members=tuple(m for m in quorum.listed.members if m not in dropped))
    emptied = find_emptied_joiners(hosts.inventory, hosts.survey)
    pending = _pending_on_hosts(hosts.reached, {*joiners, *emptied}, quorum.member_hosts, listed)
    pending += [f"Learner {member.hex_id} has to be removed." for member in dropped]
    pending += moves.pending_updates(quorum)
    pending += pending_client_work(hosts.inventory, hosts.survey, listed, whole=is_complete)
    stale = hosts.stale
    pending += [f"{f.name}: It has to be fenced." for f in stale if not f.fenced and f.name not in joiners]
    if is_complete:
        forced = [facts for facts in hosts.reached if facts.has_removable_force_marker]
        pending += [f"{facts.name}: The record of its forced start has to be removed." for facts in forced]
        pending += pending_probes(hosts.reached)
    return pending


def _pending_on_hosts(
    reached: Sequence[HostFacts], joiners: Collection[str], member_hosts: Collection[str], listed: MemberList
) -> list[str]:
    """Return one line for each thing that an earlier recovery, or the outage itself, has left to do."""
    pending = [f"{name}: It has to rejoin the cluster." for name in sorted(joiners)]
    pending += [f"Member {member_name(m)} is a learner and has to be promoted." for m in listed.members if m.is_learner]
    for facts in reached:
        name, marker = facts.name, facts.marker
        if facts.unit.fenced and (name in joiners or name in member_hosts):  # any other host is meant to stay fenced
            pending.append(f"{name}: It is still fenced.")
        if facts.unit.forced:
            pending.append(f"{name}: --force-new-cluster is still enabled.")
        elif facts.forced and marker:
            pending.append(f"{name}: etcd was started with --force-new-cluster and has to be restarted.")
        pending += [
            f"{name}: --force-new-cluster is enabled, but not by Requorum ({where})."
            for where in manual_force_flags(facts)
        ]
        if marker:
            pending.append(f"{name}: Recovery {marker.recovery}, started by {marker.operator}, is unfinished.")
    return pending
