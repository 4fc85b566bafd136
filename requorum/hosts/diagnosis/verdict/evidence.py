"""Describe the classified hosts and members. These lines become `HostDiagnosis.proof`; no decision depends on them."""

from requorum.common.wording import Routine, as_sentence
from requorum.etcd.api.member_names import member_name, member_names
from requorum.hosts.diagnosis.ending import describe_state
from requorum.hosts.diagnosis.hazards.deleted_data import check_data_directory
from requorum.hosts.diagnosis.hazards.left_behind import describe_data_left_behind
from requorum.hosts.diagnosis.lineage import is_freshly_bootstrapped
from requorum.hosts.diagnosis.preflight.running import describe_quorum_of, is_in_quorum
from requorum.hosts.diagnosis.preflight.start_failures import describe_unusable_data
from requorum.hosts.diagnosis.restores import find_superseded
from requorum.hosts.diagnosis.unreachable import addresses_of_member, describe_listeners
from requorum.hosts.diagnosis.verdict.members import ClassifiedMember, Hosts, MemberState, Outage, Quorum
from requorum.hosts.diagnosis.verdict.unstarted import describe_unstarted
from requorum.hosts.diagnosis.wording import names_of
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.facts.without_member import NO_MEMBER, HostWithoutMember, describe_lost
from requorum.run.unknown import UnreachableHost

NO_QUORUM = Routine("No member responds to a linearizable read.")


def describe_quorum(quorum: Quorum) -> tuple[str, ...]:
    healthy = quorum.hosts.healthy
    count = f"{len(healthy)} of {len(quorum.listed.voters)} voting members"
    proof: list[str] = [Routine(f"{count} respond to a linearizable read: {names_of(healthy)}.")]
    for facts in healthy:
        for difference in facts.v2.differences(facts.api.members):
            proof.append(f"{facts.name}: {as_sentence(difference)}")
    # A member that serves without its data directory gets only a warning here, because the cluster still works.
    for facts in healthy:
        proof += map(str, check_data_directory(facts))
    for unstarted in quorum.having(MemberState.NEVER_STARTED):
        proof.append(describe_unstarted(unstarted.member))
    if quorum.hosts.disagreement:
        proof += quorum.hosts.disagreement.evidence
    proof += describe_data_left_behind(healthy)
    if not quorum.is_written:
        proof.append("Nothing was ever written to this cluster through the v3 API. Its members may have been emptied.")
    return tuple(proof)


def describe_failed_voter(voter: ClassifiedMember, *, is_unseen: bool) -> str:
    """Describe a voter that is not known to be healthy. `is_unseen`: its host is up, but could not be surveyed."""
    state = "could not be queried, and may be healthy" if is_unseen else "does not respond"
    line = f"Member {voter.member.name} on {voter.host or 'an unknown host'} {state}."
    return Routine(line) if voter.host and not is_unseen else line


def describe_unserved_quorum(hosts: Hosts) -> tuple[str, ...]:
    """Describe the members that are in a quorum, although they do not serve at their advertised URLs."""
    return tuple(f"{facts.name}: {describe_quorum_of(facts)}" for facts in hosts.not_stale if is_in_quorum(facts))


def describe_outage(outage: Outage) -> tuple[str, ...]:
    proof: list[str] = list(describe_unserved_quorum(outage.hosts)) or [NO_QUORUM]
    names = member_names(voter.member for voter in outage.voters)
    proof.append(
        Routine(
            f"The newest WAL, on {outage.newest.name}, lists {len(outage.voters)} voting members: {names}. "
            f"A quorum needs {outage.quorum}."
        )
    )
    for voter in outage.voters:
        if voter.state is not MemberState.NEVER_STARTED:
            proof.append(_describe_voter(voter, outage))
    for member in outage.hostless:
        if member not in outage.unverified:  # Otherwise it is not established that it has never started.
            proof.append(describe_unstarted(member))
    return (*proof, *outage.stale_copies)


def _describe_voter(voter: ClassifiedMember, outage: Outage) -> str:
    name = member_name(voter.member)
    subject = name if voter.host in ("", name) else f"{name} on {voter.host}"
    if voter.member in outage.unstarted:
        subject += " (added, no start recorded)"
    facts = voter.facts
    if facts is None:
        line = f"{subject}: {_describe_unreached(voter, outage)}"
        return Routine(line) if voter.host else line
    if facts.name in outage.hosts.discarded:  # Its data belongs to another history, and says nothing about this voter.
        return f"{subject}: {outage.hosts.assessments[facts.name].reason} {describe_state(facts)}"
    if voter.state is MemberState.REPLACED:
        return Routine(f"{subject}: It cannot return with its data. {describe_state(facts)}")
    if voter.state is MemberState.HALF_FORCED:
        return f"{subject}: A forced start began but elected no leader. It can only be forced again."
    if voter.state is MemberState.INTACT:
        return Routine(f"{subject}: Its data is intact. {describe_state(facts)}")
    # Data that may still be usable is reported as a problem or as a loss.
    return Routine(f"{subject}: {as_sentence(describe_unusable_data(facts))} {describe_state(facts)}")


def _describe_unreached(voter: ClassifiedMember, outage: Outage) -> str:
    surveyed = outage.survey.get(voter.host)
    if voter.state is MemberState.LOST:
        if isinstance(surveyed, UnreachableHost):
            return describe_lost(surveyed)
        return "The host is not in the inventory and declared lost."
    if isinstance(surveyed, HostWithoutMember):
        where = f"The host {NO_MEMBER}."
    elif voter.host:
        where = "The host is unreachable."
    else:
        where = "Its host is not in the inventory."
    listeners = describe_listeners(addresses_of_member(voter.member), outage.survey)
    if listeners:
        return f"{where} The member is running, so it cannot count as lost: {listeners}"
    return f"{where} The member may be running."


def describe_stale_members(hosts: Hosts) -> tuple[str, ...]:
    superseded = set(find_superseded(hosts.kept))
    proof = []
    for facts in hosts.stale:
        cause = "The cluster was restored without it" if facts.name in superseded else "Its member was removed"
        line = f"{facts.name}: {cause}, according to {hosts.removed_by[facts.name]}. {_describe_stale_data(facts)}"
        proof.append(line if facts.fenced else f"{line} It must be fenced before anything else.")
    return tuple(proof)


def _describe_stale_data(facts: HostFacts) -> str:
    if is_freshly_bootstrapped(facts):
        return "It was emptied, and etcd has started there without data."
    if facts.api.is_healthy and facts.api.status is not None:
        return (
            f"It is serving in the old cluster, which has a quorum of its own (revision {facts.api.status.revision})."
        )
    if facts.data is not None and not facts.data.error:
        return f"It has stale data (revision {facts.data.revision})."
    return "It has stale data."
