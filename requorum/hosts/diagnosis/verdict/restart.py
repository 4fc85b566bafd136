"""Decide which stopped members a run starts with the data that they have, and what follows if that cannot help.

Invariant: without quorum, members are started only if those that keep their data are a majority. One of them then has
every committed write. The reached voters without data are fenced first, and the member with the newest WAL starts first.
A reverted disk breaks that guarantee, so data that shows later commits is replaced only if the loss is accepted.
"""

from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass, replace

from requorum.common.consent import LossKind, flags_for
from requorum.common.decisions import Decisions
from requorum.common.problems import REBUILD, Evidence, Problem
from requorum.common.wording import lines, rerun_with
from requorum.etcd.api.responses import Member, MemberList
from requorum.etcd.storage.membership import quorum_of, voters_of
from requorum.hosts.diagnosis.assessment.hosts import DataStatus
from requorum.hosts.diagnosis.hazards.old_copies import may_have_old_copy
from requorum.hosts.diagnosis.keep_stopped import emptied_voter_problems
from requorum.hosts.diagnosis.lineage import can_follow, removed_by
from requorum.hosts.diagnosis.preflight.running import check_process, is_in_quorum, unknown_cause_problem
from requorum.hosts.diagnosis.preflight.space import check_not_full
from requorum.hosts.diagnosis.preflight.start_failures import (
    check_certificates,
    down_reasons,
    in_start_order,
    lacks_usable_data,
)
from requorum.hosts.diagnosis.preflight.stopped import (
    LOCKED,
    check_running,
    check_startable,
    describe_failure,
    exit_problem,
    has_crashed_again,
    has_failed,
    has_start_failed,
    is_exiting,
    is_start_futile,
    is_stopped,
    is_to_start,
    recorded_start,
)
from requorum.hosts.diagnosis.unreachable import Survey, expected_host, shows_signs_of_life, unreachable_member_problem
from requorum.hosts.diagnosis.verdict.members import ClassifiedMember, Hosts, MemberState, Outage, Quorum, may_join
from requorum.hosts.diagnosis.verdict.moves import cannot_listen, without_moved
from requorum.hosts.diagnosis.verdict.result import HostDiagnosis, in_order
from requorum.hosts.diagnosis.wording import names_of, salvage_command, selection
from requorum.hosts.facts.host import HostFacts
from requorum.run.diagnosis import ChosenForce
from requorum.run.loss import Loss
from requorum.run.old_copies import describe_old_copies
from requorum.run.verdict import Verdict

_NOT_IN_THIS_RUN = "The next recovery starts stopped members."
NO_LOSS = Loss(why_none="The members that keep their data are a majority, so they have every committed write.")


@dataclass(frozen=True)
class RestartPlan:
    ahead: tuple[str, ...] = ()
    """The hosts that are replaced although they have committed more than any member of the restarted cluster has."""


def plan_restart(outage: Outage, proof: tuple[str, ...]) -> HostDiagnosis | None:
    """Return how to restart the cluster; None if this run has no start left that could help. See `check_forceable`."""
    hosts = outage.hosts
    if hosts.rejoined:
        return None  # An emptied voter that has rejoined was not fenced first, as the invariant requires.
    if _is_force_confirmed(outage):
        return None  # That recovery has stopped these members itself, and is resumed.

    # These voters keep their data. One that has moved counts for the quorum only if its peers can still find it.
    kept = _find_startable(outage)
    keeping = {facts.name for facts in kept.values()}
    members = keeping & without_moved(outage).intact
    ordered = in_start_order(facts for facts in hosts.current if facts.name in members)
    stopped = list(filter(is_to_start, ordered))
    if not stopped:
        return None  # They are running already, or this run may not start them.
    if len(members) < outage.quorum:
        return None  # They could not elect a leader.
    if _is_overruled_by_survivor(outage, ordered):
        return None

    ahead = _find_later_commits(hosts, keeping)
    diagnosis = replace(
        _assign_roles(outage, kept, ordered, ahead),
        proof=(*proof, f"{_describe_majority(members)} Do not force a new cluster."),
        survivor=_choose_survivor(hosts, ordered),
        to_start=tuple(facts.name for facts in stopped),
        possible_loss=_describe_loss(ahead, ordered, outage.quorum),
        plans=(RestartPlan(tuple(ahead)),),
    )
    problems = cannot_listen(without_moved(outage))
    problems += _check_members(outage, ordered, stopped)
    problems += _check_unreachable_voters(outage, diagnosis)
    problems += [_ahead_problem(name, gap) for name, gap in ahead.items() if not _is_loss_accepted(hosts, name)]
    if not problems:
        return diagnosis
    # Once the operator has removed an obstacle, etcd may start by itself.
    return diagnosis.refused([*emptied_voter_not_stopped(outage), *problems])


def _describe_majority(members: Collection[object]) -> str:
    have = "1 member has its data" if len(members) == 1 else f"{len(members)} members have their data"
    return f"{have}, which is enough for a quorum."


def _is_overruled_by_survivor(outage: Outage, members: list[HostFacts]) -> bool:
    """Return whether the operator's choice of a survivor rules out a restart of this majority."""
    # The restarted cluster would lack the data that the operator wants to keep.
    if not _has_named_data(outage.hosts, {facts.name for facts in members}):
        return True
    if not outage.hosts.inventory.consent.allows(LossKind.INTACT_MAJORITY):
        return False
    # With `--survivor`, the quorum must not depend on a start that has already failed.
    not_failed = [facts for facts in members if not has_start_failed(facts)]
    return len(not_failed) < outage.quorum


def _assign_roles(
    outage: Outage, kept: Mapping[int, HostFacts], members: list[HostFacts], ahead: Collection[str]
) -> HostDiagnosis:
    """Remove the members that do not keep their data, and let the reached hosts outside the quorum join."""
    hosts = outage.hosts
    listed = MemberList(0, tuple(outage.newest.members))
    keeping = {facts.name for facts in kept.values()}
    staying_ids = set(kept)
    # An intact learner keeps its data too, unless it has commits that the restarted cluster lacks.
    for member_id, name in _find_learners(hosts, listed).items():
        if name not in ahead:
            keeping.add(name)
            staying_ids.add(member_id)
    # An unreachable voter may be running, so it stays until it is declared lost.
    for voter in outage.having(MemberState.UNKNOWN):
        staying_ids.add(voter.member.id)

    inventory = hosts.inventory
    names = {facts.name for facts in members}
    others = {facts.name for facts in hosts.reached} - keeping
    # Learners and moved members keep their data, but can return only once the others have a quorum.
    joiners = {name for name in others if may_join(inventory, name)} | (keeping - names)
    return HostDiagnosis(
        Verdict.RESTARTABLE,
        proof=(),
        members=in_order(inventory, names),
        others=in_order(inventory, others),
        joiners=in_order(inventory, joiners),
        missing=in_order(inventory, set(inventory.host_names) - names - joiners),
        removals=tuple(member for member in listed.members if member.id not in staying_ids),
        stale_members=tuple(facts.name for facts in hosts.kept if facts.name in others and removed_by(facts, members)),
        unstarted=outage.hostless,
        down=True,
    )


def _check_members(outage: Outage, members: list[HostFacts], stopped: list[HostFacts]) -> list[Problem]:
    """Return what would keep these members from forming a quorum once the stopped ones are started."""
    running = [facts for facts in members if facts not in stopped]
    problems: list[Problem] = []
    for facts in stopped:
        problems += check_startable(facts)
    if problems:  # The members' disks fill up together, and the operator should learn of all at once.
        for facts in running:
            problems += check_not_full(facts)
    problems += _check_starts_help(outage, members)
    # A started member cannot form a quorum with a running one whose certificates are invalid.
    for facts in running:
        problems += check_certificates(facts)
    return problems


def _check_unreachable_voters(outage: Outage, roles: HostDiagnosis) -> list[Problem]:
    """Ask for a decision about the unreachable voters, unless their hosts are down and the run only starts members."""
    unknown = outage.having(MemberState.UNKNOWN)
    if not roles.removals and not roles.joiners and _are_down(unknown, outage.survey):
        return []
    return [unreachable_member_problem(voter.member, voter.host, outage.survey) for voter in unknown]


def _choose_survivor(hosts: Hosts, ordered: list[HostFacts]) -> str:
    """Return the survivor of an unfinished recovery, or else the named one, or else the first in the start order.

    This chooses no data. All of these members keep theirs, and Raft elects the leader.
    """
    named = hosts.inventory.etcd.survivor
    survivor = max(ordered, key=lambda facts: (bool(facts.own_marker), facts.name == named))
    return survivor.name


def _describe_loss(ahead: Mapping[str, str], members: list[HostFacts], quorum: int) -> Loss:
    gaps = [f"{name}: {gap} The writes in between are lost." for name, gap in ahead.items()]
    copies = _describe_copies(members, quorum)
    if gaps:
        return Loss(lines(*gaps, copies and f"Unknown. {copies}"))
    return Loss(copies, is_past_unknown=True) if copies else NO_LOSS


def emptied_voter_not_stopped(outage: Outage) -> list[Problem]:
    """Ask that voters without data be kept stopped. This accompanies other refusals, and never refuses by itself."""
    discarded = outage.hosts.discarded
    return emptied_voter_problems(
        facts for facts in outage.emptied if facts.name in discarded or lacks_usable_data(facts)
    )


def check_forceable(outage: Outage) -> list[Problem]:
    """Return why no new cluster is forced from a majority that has its data, and that `plan_restart` does not start.

    That takes `--survivor`, and is never a way around a faulty network, disk, setting or certificate.
    """
    hosts = outage.hosts
    startable = list(_find_startable(outage).values())
    intact = [facts for facts in hosts.current if facts.name in outage.intact]
    # A blocked network, a hanging disk or a member that is still loading stops even a force that was confirmed.
    causes = check_running(intact, hosts.not_stale)
    if hosts.inventory.consent.allows(LossKind.INTACT_MAJORITY) or _is_force_confirmed(outage):
        # Only the survivor keeps its database, so a lock on another one is no obstacle.
        survivor = hosts.inventory.etcd.survivor
        causes = [cause for cause in causes if cause.code != LOCKED or cause.host == survivor]
    if _is_force_confirmed(outage):
        return causes

    summary = lines(_describe_majority(intact), *(f"{facts.name}: {describe_failure(facts)}" for facts in intact))
    can_form_quorum = _can_form_quorum(outage)
    # In these two cases a start may well be enough. That this run cannot make it is no reason for a force.
    may_not_start = any(is_stopped(facts) and not facts.may_start for facts in startable)
    if hosts.rejoined or (can_form_quorum and may_not_start):
        for facts in startable:
            causes += check_startable(facts)
        return [*causes, Problem("members-stopped", "", summary, f"Do not force a new cluster. {_NOT_IN_THIS_RUN}")]

    # A wrong setting or certificate would break the new cluster too, so `--survivor` does not overrule it.
    for facts in startable:
        if not is_stopped(facts):
            causes += down_reasons(facts)
    if hosts.inventory.consent.allows(LossKind.INTACT_MAJORITY):
        return causes

    # Without `--survivor` the force is always refused. What follows only chooses the most useful explanation.
    causes = _add_own_causes(causes, intact, hosts)
    if causes:
        return causes
    if not can_form_quorum:
        return [_cannot_continue_problem(outage, [facts for facts in intact if facts not in startable])]
    if any(map(is_to_start, startable)):  # Only the survivor in the inventory has kept `plan_restart` from starting it.
        summary = lines(summary, f"{selection(hosts.inventory)} as the survivor, but it is not one of them.")
        return [Problem("members-stopped", "", summary, "Remove `survivor` from the inventory to have them started.")]
    return _describe_unknown_cause(startable, hosts)


def find_chosen_force(outage: Outage) -> ChosenForce | None:
    """Return what `--survivor` overrules, for an outage that `plan_restart` does not end; None if a force is needed anyway."""
    hosts = outage.hosts
    if not hosts.inventory.consent.allows(LossKind.INTACT_MAJORITY) or not _can_form_quorum(outage):
        return None
    startable = list(_find_startable(outage).values())
    causes = _add_own_causes([], startable, hosts)
    # A member that is simply stopped explains the outage, so the cause is not unknown then.
    if not causes and not any(map(is_to_start, startable)):
        causes = _describe_unknown_cause(startable, hosts)
    verdict = Verdict.DEGRADED if any(map(is_in_quorum, startable)) else Verdict.RESTARTABLE
    return ChosenForce(verdict, tuple(causes))


def _can_form_quorum(outage: Outage) -> bool:
    startable = {facts.name for facts in _find_startable(outage).values()}
    return len(startable & without_moved(outage).intact) >= outage.quorum


def _add_own_causes(causes: list[Problem], members: list[HostFacts], hosts: Hosts) -> list[Problem]:
    """Add what the members' processes show. For a member that exits, that replaces any other cause."""
    exits = {facts.name: exit_problem(facts) for facts in members if is_exiting(facts)}
    explained = {problem.host for problem in causes}
    shown = []
    for facts in members:
        if facts.name not in explained:
            shown += check_process(facts, may_restart=can_restart(facts, hosts))
    remaining = [problem for problem in (*shown, *causes) if problem.host not in exits]
    return [*exits.values(), *remaining]


def _describe_unknown_cause(members: list[HostFacts], hosts: Hosts) -> list[Problem]:
    # A restart is not advised for a member that has already failed with its present settings.
    may_restart = all(can_restart(facts, hosts) and not has_failed(facts) for facts in members)
    return [unknown_cause_problem(members, has_quorum=bool(hosts.healthy), may_restart=may_restart)]


def can_restart(member: HostFacts, hosts: Hosts) -> bool:
    """Return whether the other hosts allow the advice to restart a member."""
    if hosts.discarded or hosts.stale:
        return False  # Another history or the old cluster could win the election that follows.
    emptied = hosts.having(DataStatus.EMPTY)
    if any(facts.name in emptied and not facts.fenced for facts in hosts.current):
        return False  # An emptied voter could elect a member that lacks committed writes.

    voters = len(voters_of(member.data.members)) if member.data else 0
    voters = voters or len(hosts.survey)  # A database that is being written to has no readable member list.
    if voters == 1:
        return True  # No other member depends on it.
    others = [facts for facts in hosts.current if facts.name != member.name]
    working = [facts for facts in others if facts.api.is_healthy or is_in_quorum(facts)]
    if not working and not is_in_quorum(member):
        return True  # There is no quorum to lose.
    # A member that does not serve may still vote, so the quorum has to hold without it.
    return len(working) >= quorum_of(voters)


def _cannot_continue_problem(outage: Outage, unfit: list[HostFacts]) -> Problem:
    """Return the problem that a quorum would need members whose data contradicts the cluster."""
    summary = (
        f"The data on {names_of(unfit)} can be read, but it does not fit that host's member or its peers. "
        "The other members are too few for a quorum."
    )
    problem = Problem("members-stopped", "", summary, evidence=Evidence.CONFLICTING_DATA)
    forceable = forceable_hosts(outage)
    for candidate in outage.hosts.candidates:
        if candidate.name in forceable and not candidate.refusal:
            force = Decisions(survivor=candidate.name)
            return replace(problem, remedy=f"To force a new cluster, {rerun_with(force)}.", decisions=force)
    return problem.offering(REBUILD, "Salvage the data:", salvage_command())


def forceable_hosts(outage: Outage) -> frozenset[str]:
    """Return the hosts that may be the survivor."""
    inventory = outage.hosts.inventory
    is_chosen = inventory.consent.allows(LossKind.INTACT_MAJORITY)
    unfit = set()
    for facts in outage.hosts.current:
        if facts.name == inventory.etcd.survivor:
            continue  # The operator's choice stands here. `check_survivor_starts` judges it.
        if has_crashed_again(facts):  # A start has confirmed that its data is at fault.
            unfit.add(facts.name)
        if is_chosen and is_exiting(facts):  # It is no alternative to the host that `--survivor` names.
            unfit.add(facts.name)
    return (outage.intact | outage.half_forced) - unfit


def check_survivor_starts(name: str, hosts: Hosts) -> list[Problem]:
    """Return a problem if the forced start would fail as the last start has. `--survivor` overrules that."""
    if hosts.inventory.consent.allows(LossKind.INTACT_MAJORITY, naming=[name]):
        return []
    survivors = (facts for facts in hosts.current if facts.name == name)
    return [exit_problem(facts) for facts in survivors if is_start_futile(facts, may_lack_quorum=True)]


def _check_starts_help(outage: Outage, members: list[HostFacts]) -> list[Problem]:
    """Return the members that would fail again, unless the others can end the outage without them."""
    # A member that has exited while it waited for a quorum gets another chance if this run starts one of its peers.
    starts_others = any(is_to_start(facts) and not is_start_futile(facts) for facts in members)
    futile = [facts for facts in members if is_start_futile(facts, may_lack_quorum=starts_others)]
    if len(members) - len(futile) >= outage.quorum:
        return []
    return [exit_problem(facts) for facts in futile]


def check_failed_member(facts: HostFacts, hosts: Hosts) -> list[Problem]:
    """Return why a member that has its data is not started next to a quorum."""
    if is_to_start(facts):
        if is_start_futile(facts):
            return [exit_problem(facts)]
        return check_startable(facts)
    if is_stopped(facts):  # This run may not start it.
        summary = f"etcd does not respond, but it still has its data. {describe_failure(facts)}"
        return [*check_startable(facts), Problem("member-stopped", facts.name, summary, _NOT_IN_THIS_RUN)]
    if is_exiting(facts):  # In a crash loop, whatever else the probes have found is only a symptom.
        return [exit_problem(facts)]
    causes = [*down_reasons(facts), *check_running([facts], hosts.not_stale)]
    return _add_own_causes(causes, [facts], hosts) or _describe_unknown_cause([facts], hosts)


def stopped_members(quorum: Quorum) -> tuple[str, ...]:
    intact = (member.facts for member in quorum.having(MemberState.INTACT) if member.facts)
    return tuple(facts.name for facts in in_start_order(filter(is_to_start, intact)))


def can_leave_unreachable(quorum: Quorum) -> bool:
    """Return whether the run only starts members, so that it needs no decision about those whose hosts are down."""
    # A resumed run may have started them already, and must reach the same decision as the first run.
    starts_members = stopped_members(quorum) or any(map(recorded_start, quorum.hosts.reached))
    if not starts_members:
        return False
    if quorum.to_remove or quorum.joiners:
        return False  # The member list must not change while a member is in doubt.
    return _are_down(quorum.having(MemberState.UNKNOWN), quorum.hosts.survey)


def _describe_copies(members: list[HostFacts], quorum: int) -> str:
    """Return the possible loss if these members are a majority only with copies that were put back."""
    copies = [facts.name for facts in members if may_have_old_copy(facts)]
    if len(members) - len(copies) >= quorum:
        return ""
    return describe_old_copies(copies)


def _find_later_commits(hosts: Hosts, keeping: set[str]) -> dict[str, str]:
    """Return the hosts that have committed entries which the hosts in `keeping` lack, each with a description."""
    # The entries of an etcd that has started on an emptied host contain no write.
    written = {facts.name: facts.data for facts in hosts.current if facts.data and not facts.data.unwritten}
    # Uncommitted entries count for the members that stay, because the new leader commits them.
    kept_indexes = []
    for name, data in written.items():
        if name in keeping:
            _, last_index = data.last or (0, 0)
            kept_indexes += [last_index, data.last_committed]
    end = max(kept_indexes)
    return {
        name: f"It has committed Raft index {data.last_committed}, but the members that stay end at index {end}."
        for name, data in written.items()
        if data.last_committed > end
    }


def _is_loss_accepted(hosts: Hosts, name: str) -> bool:
    """Return whether a host's writes may be dropped. For unreadable data, `--lost` and `--replace` say so too."""
    is_unreadable = any(facts.name == name and facts.data and facts.data.error for facts in hosts.current)
    consent = hosts.inventory.consent
    return consent.allows(LossKind.DIVERGED_MEMBER) or (is_unreadable and consent.gives_up_unreadable(name))


def _ahead_problem(name: str, gap: str) -> Problem:
    accept = flags_for(LossKind.DIVERGED_MEMBER)
    remedy = lines(
        "The other members' disks may have been reverted. If their newer data exists, put it back and rerun.",
        f"To continue without those writes, {rerun_with(accept)}. This member's data is backed up.",
    )
    summary = f"{gap} Replacing it would lose the writes in between."
    return Problem("diverged-member-ahead", name, summary, remedy, accept, Evidence.CONFLICTING_DATA)


def _are_down(unknown: Iterable[ClassifiedMember], survey: Survey) -> bool:
    for voter in unknown:
        if not voter.host:
            return False  # Nothing is known about a host that the inventory does not list.
        if shows_signs_of_life(voter.host, voter.member, survey):
            return False  # It may take part in an election, with data that was not read.
    return True


def _has_named_data(hosts: Hosts, members: set[str]) -> bool:
    """Return whether these members include the named survivor, or have all the data of one that `--survivor` names."""
    named = hosts.inventory.etcd.survivor
    if not named or named in members:
        return True
    extents = {candidate.name: candidate.extent for candidate in hosts.candidates}
    chosen = hosts.inventory.consent.survivor_for(LossKind.ORIGINAL_DATA)
    if chosen not in extents:
        return False  # Only the inventory names it, or it has no data to compare.
    return any(extents[name] >= extents[chosen] for name in members)


def _find_startable(outage: Outage) -> dict[int, HostFacts]:
    """Return the hosts of the voters that can continue with their data, by member ID."""
    listed = MemberList(0, tuple(outage.newest.members))
    return {
        voter.member.id: voter.facts
        for voter in outage.having(MemberState.INTACT)
        if voter.facts and _can_continue(voter.facts, voter.member, listed, outage.hosts)
    }


def _find_learners(hosts: Hosts, listed: MemberList) -> dict[int, str]:
    """Return the hosts of the learners that keep their data. They count for no quorum, and are promoted as joiners."""
    sound = {candidate.name for candidate in hosts.candidates if not candidate.fault}
    joinable = [facts for facts in hosts.current if facts.name in sound and may_join(hosts.inventory, facts.name)]
    learners = {}
    for member in listed.members:
        for facts in joinable:
            if member.is_learner and _can_continue(facts, member, listed, hosts):
                learners[member.id] = facts.name
    return learners


def _can_continue(facts: HostFacts, member: Member, listed: MemberList, hosts: Hosts) -> bool:
    if expected_host(member, hosts.inventory) not in ("", facts.name):
        return False  # Its peers would look for this member on another host.
    if has_crashed_again(facts):
        return False  # The data looks intact, but a start has shown that its peers contradict it.
    return can_follow(facts, member, listed, written=True)


def _is_force_confirmed(outage: Outage) -> bool:
    """Return whether a recovery has begun to force the named survivor, in the knowledge that these voters have data."""
    named = outage.hosts.inventory.etcd.survivor
    if not named:
        return False  # A majority is forced only as long as the operator asks for it.
    for voter in outage.having(MemberState.INTACT):
        if voter.facts is None:
            continue
        marker = voter.facts.marker
        if marker is None:
            return False  # No recovery has begun, or this host was unreachable when the operator confirmed it.
        if not marker.forces:
            return False  # The operator has confirmed only a repair.
        # The operator now names another intact member, and has not confirmed that. A named host that is not intact
        # may differ from the marker, because a member with all its data can be forced in its place.
        if named in outage.intact and marker.survivor != named:
            return False
        if voter.member.id not in marker.member_ids:
            return False  # That recovery did not know this voter.
        if marker.found is None or not marker.found.written:
            return False  # Its data may have been put back since, and make the force unnecessary.
    return True
