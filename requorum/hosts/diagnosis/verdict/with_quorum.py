"""Plan for a cluster that has quorum. It keeps serving: members are started, removed or added, and never forced."""

from collections.abc import Collection, Sequence
from dataclasses import replace

from requorum.common.parsing.urls import THIS_MACHINE
from requorum.common.problems import Problem
from requorum.common.wording import Routine
from requorum.etcd.api.member_names import member_name
from requorum.etcd.api.responses import MemberList
from requorum.hosts.diagnosis.endpoints import pending_client_work
from requorum.hosts.diagnosis.preflight.hosts import manual_force_flags
from requorum.hosts.diagnosis.preflight.runtime import pending_probes
from requorum.hosts.diagnosis.preflight.stopped import is_stopped
from requorum.hosts.diagnosis.unreachable import shows_signs_of_life
from requorum.hosts.diagnosis.verdict import evidence, moves, restart, rules
from requorum.hosts.diagnosis.verdict.data_loss import loss_with_quorum
from requorum.hosts.diagnosis.verdict.members import (
    ClassifiedMember,
    Hosts,
    MemberState,
    Quorum,
    classify_quorum,
    find_emptied_joiners,
)
from requorum.hosts.diagnosis.verdict.result import HostDiagnosis, in_order, unproven
from requorum.hosts.diagnosis.verdict.rules import all_objections, first_objection
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.facts.without_member import HostWithoutMember
from requorum.run.loss import Loss
from requorum.run.unknown import UnreachableHost
from requorum.run.verdict import Verdict

_PASSING_SYMPTOMS = ("member-stopped", "client-url-not-serving")
"""The problems of a running member that an election, a start or a moment of load is enough to cause."""


def judge(hosts: Hosts) -> HostDiagnosis:
    """Return the diagnosis when at least one member of the kept history is healthy."""
    problems = first_objection(rules.ONE_QUORUM, hosts)
    if problems:
        # The member lists differ for a moment during every change, so another survey may find that they agree.
        return replace(unproven((), problems), settling=True)
    quorum = classify_quorum(hosts)
    proof = evidence.describe_quorum(quorum)
    problems = first_objection(rules.WITH_QUORUM, quorum)
    if problems:
        return unproven(proof, problems)
    roles = _roles_with_quorum(quorum, proof)
    problems = rules.nospace_alarm(quorum)
    if problems:
        return replace(roles, verdict=Verdict.RESTARTABLE).refused(problems)

    problems = all_objections(rules.BEFORE_MEMBERSHIP_CHANGE, quorum)
    # A learner is still joining, and so is a member that has not published its client URLs. Neither has failed.
    failed_voters = [failed for failed in quorum.failed if not failed.member.is_learner and failed.member.client_urls]
    # A recovery stops members itself. If it only has to start them again, it is unfinished and nothing has failed.
    is_resuming = quorum.has_marker and not roles.removals and not problems
    if failed_voters and not is_resuming:
        degraded = _as_degraded(roles, failed_voters, hosts)
        return replace(degraded, settling=_may_serve_soon(hosts, problems)).refused(problems)
    # A voter that no host can start still counts for the quorum, just as a failed one does.
    if any(not member.is_learner for member in roles.unstarted):
        return replace(roles, verdict=Verdict.DEGRADED).refused(problems)
    pending = _pending_work(quorum, is_complete=not roles.missing)
    if pending:
        return replace(roles, verdict=Verdict.UNFINISHED, proof=(*proof, *pending)).refused(problems)
    return roles.refused(problems)


def _may_serve_soon(hosts: Hosts, problems: Sequence[Problem]) -> bool:
    """Return whether a running member is refused only for not serving, which a later survey may no longer find."""
    running = {facts.name for facts in hosts.reached if not is_stopped(facts)}
    return any(problem.code in _PASSING_SYMPTOMS and problem.host in running for problem in problems)


def _as_degraded(roles: HostDiagnosis, failed_voters: list[ClassifiedMember], hosts: Hosts) -> HostDiagnosis:
    """Return the verdict DEGRADED, with what is known about each failed voter."""
    serving = [facts for facts in hosts.kept if facts.api.is_healthy]
    proof = list(roles.proof)
    unseen = []
    for voter in failed_voters:
        if voter.facts in serving:
            continue  # It is going to be replaced, but it does respond.
        # A failed login is no evidence that the member has failed.
        is_unseen = shows_signs_of_life(voter.host, voter.member, hosts.survey)
        if is_unseen:
            unseen.append(voter)
        proof.append(evidence.describe_failed_voter(voter, is_unseen=is_unseen))
    proof += evidence.describe_unserved_quorum(hosts)
    meaning = "The cluster has quorum, but a member could not be inspected." if unseen == failed_voters else ""
    return replace(roles, verdict=Verdict.DEGRADED, proof=tuple(proof), meaning=meaning)


def _roles_with_quorum(quorum: Quorum, proof: tuple[str, ...]) -> HostDiagnosis:
    """Return the roles and the loss for a cluster with quorum, under the provisional verdict HEALTHY."""
    inventory = quorum.hosts.inventory
    healthy = {facts.name for facts in quorum.hosts.staying}
    joiners = quorum.joiners
    to_start = restart.stopped_members(quorum)
    unstarted = tuple(added.member for added in quorum.having(MemberState.NEVER_STARTED))
    # A member that has never started has no data, so the operator need not look for its host.
    unknown = [failed.member for failed in quorum.failed if not failed.host and failed.member not in unstarted]
    return HostDiagnosis(
        verdict=Verdict.HEALTHY,
        proof=proof,
        survivor=quorum.anchor.name,
        possible_loss=_find_loss(quorum),
        members=in_order(inventory, healthy),
        others=in_order(inventory, quorum.non_members),
        joiners=in_order(inventory, joiners),
        missing=in_order(inventory, set(inventory.host_names) - healthy - joiners - set(to_start)),
        to_start=to_start,
        unknown_members=tuple(map(member_name, unknown)),
        removals=tuple(leaving.member for leaving in quorum.to_remove),
        never_written=not quorum.is_written,
        unstarted=unstarted,
        inaccessible=_find_inaccessible(quorum),
    )


def _find_inaccessible(quorum: Quorum) -> tuple[UnreachableHost, ...]:
    """Return the hosts without a member that give some response, but do not let Requorum in."""
    inaccessible = []
    for name, facts in quorum.hosts.survey.items():
        if name in quorum.member_hosts:
            continue
        if isinstance(facts, (HostFacts, HostWithoutMember)):
            continue  # It was inspected.
        # A forwarded port refuses connections even if the host behind it is off.
        is_forwarded = quorum.hosts.inventory.host(name).address in THIS_MACHINE
        if facts.alive or (facts.is_port_closed and not is_forwarded):
            inaccessible.append(facts)
    return tuple(inaccessible)


def _find_loss(quorum: Quorum) -> Loss:
    reached = quorum.hosts.reached
    # An empty cluster may simply be new. It suggests a loss only if a recovery has begun, or is about to remove a voter.
    has_begun = quorum.has_marker or any(facts.forced_by for facts in reached)
    removes_voter = any(not leaving.member.is_learner for leaving in quorum.to_remove)
    unwritten = not quorum.is_written and (has_begun or removes_voter)
    # An initial member gets its name from the bootstrap, but its client URLs only when it takes part.
    never_joined = [
        leaving.host for leaving in quorum.to_remove if leaving.member.name and not leaving.member.client_urls
    ]
    return loss_with_quorum(quorum.anchor, quorum.listed, reached, unwritten=unwritten, never_joined=never_joined)


def _pending_work(quorum: Quorum, *, is_complete: bool) -> list[str]:
    """Return what is left to do in a cluster with quorum. `is_complete`: every host is a member or about to join."""
    hosts = quorum.hosts
    joiners = quorum.joiners
    # A learner that no host can start is removed, so it must not be reported as waiting for its promotion.
    dropped = [added.member for added in quorum.having(MemberState.NEVER_STARTED)]
    listed = replace(quorum.listed, members=tuple(member for member in quorum.listed.members if member not in dropped))
    emptied = find_emptied_joiners(hosts.inventory, hosts.survey)
    pending = _pending_on_hosts(hosts.reached, {*joiners, *emptied}, quorum.member_hosts, listed)
    pending += [f"Learner {member.hex_id} has to be removed." for member in dropped]
    pending += moves.pending_updates(quorum)
    pending += pending_client_work(hosts.inventory, hosts.survey, listed, whole=is_complete)
    for facts in hosts.stale:
        if not facts.fenced and facts.name not in joiners:  # A joiner is fenced as part of its join.
            pending.append(f"{facts.name}: It has to be fenced.")
    # The record of a forced start is needed as long as a missing host can return with its old data.
    if is_complete:
        forced = [facts for facts in hosts.reached if facts.has_removable_force_marker]
        pending += [Routine(f"{facts.name}: The record of its forced start has to be removed.") for facts in forced]
        pending += pending_probes(hosts.reached)
    return pending


def _pending_on_hosts(
    reached: Sequence[HostFacts], joiners: Collection[str], member_hosts: Collection[str], listed: MemberList
) -> list[str]:
    """Return one line for each thing that an earlier recovery, or the outage itself, has left to do."""
    pending: list[str] = [Routine(f"{name}: It has to rejoin the cluster.") for name in sorted(joiners)]
    for member in listed.members:
        if member.is_learner:
            pending.append(f"Member {member_name(member)} is a learner and has to be promoted.")
    for facts in reached:
        name = facts.name
        marker = facts.marker
        if facts.unit.fenced and (name in joiners or name in member_hosts):  # Any other host is meant to stay fenced.
            pending.append(Routine(f"{name}: It is still fenced."))
        if facts.unit.forced:
            pending.append(f"{name}: --force-new-cluster is still enabled.")
        elif facts.forced and marker:  # Without a marker, someone else has forced it, which is reported below.
            pending.append(Routine(f"{name}: etcd was started with --force-new-cluster and has to be restarted."))
        for where in manual_force_flags(facts):
            pending.append(f"{name}: --force-new-cluster is enabled, but not by Requorum ({where}).")
        if marker:
            pending.append(Routine(f"{name}: Recovery {marker.recovery}, started by {marker.operator}, is unfinished."))
    return pending
