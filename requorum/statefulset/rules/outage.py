"""Plan the work for a cluster without quorum, and for a restore.

Invariant: pods are only started if a majority of the voters has intact data of one history. Raft then has every
acknowledged write. The other pods are stopped first, because an emptied voter could elect a member that is behind.

A pod without data that cannot be a member does not hold up a rebuild. It is left out, and joins in a later run.
"""

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, replace

from requorum.common.decisions import Decisions
from requorum.common.problems import Problem, RefusalError, refuse_if
from requorum.etcd.alarms import NOSPACE
from requorum.etcd.api.responses import MemberList
from requorum.etcd.storage.membership import quorum_of
from requorum.etcd.survival.comparison import OneHistory
from requorum.etcd.survival.decision import Terms, decide
from requorum.statefulset.facts.marker import Replacement
from requorum.statefulset.facts.survey import Replica, Survey, names_of
from requorum.statefulset.facts.volume import Volume
from requorum.statefulset.rules.causes import explain_failure, find_data_fault, needs_new_pod
from requorum.statefulset.rules.histories import (
    find_discarded,
    find_full_usage,
    find_newest_alarms,
    find_newest_membership,
    record_volume,
)
from requorum.statefulset.rules.members import Examined, check_members_without_pod, examine_members
from requorum.statefulset.rules.pod_files import check_no_open_data
from requorum.statefulset.rules.probes import are_out_of_step, find_fatal_alarm
from requorum.statefulset.rules.rebuild import RebuildInput, plan_rebuild
from requorum.statefulset.rules.repair import check_quota, complete_repair
from requorum.statefulset.rules.traps import check_start_without_quorum, check_storage, has_pod_that_restores
from requorum.statefulset.rules.work import Inspector, Work


def plan_outage(survey: Survey, decisions: Decisions, inspector: Inspector, request: str, name: str) -> Work:
    """Return the mildest work that gives a quorum. Raises RefusalError.

    Args:
        request: See `Rebuild.request`.
        name: The name for a new rebuild.
    """
    left_out: tuple[Problem, ...] = ()
    while True:
        unfit = tuple(dict.fromkeys(problem.host for problem in left_out))
        try:
            work = _plan_without(unfit, survey, decisions, inspector, request, name)
            break
        except RefusalError as refusal:
            faults = [problem for problem in refusal.problems if _is_fault_of_empty_pod(survey, problem, inspector)]
            if request or survey.serving:
                raise  # A restore is for all pods, and a cluster that serves can wait.
            more = {problem.host for problem in faults} - set(unfit)
            if not more or len(more) + len(unfit) == len(survey.replicas):
                raise
            left_out += tuple(faults)
    # Only a rebuild keeps an emptied pod from voting, and only a fence keeps several from bootstrapping a cluster.
    if left_out and (not work.rebuild or len(work.unfenced) >= quorum_of(len(survey.replicas))):
        raise RefusalError(left_out)
    return replace(work, left_out=left_out)


def _is_fault_of_empty_pod(survey: Survey, problem: Problem, inspector: Inspector) -> bool:
    """Return whether a problem only keeps one pod from being a member, while its volume is known to have no writes."""
    replica = survey.replicas.get(problem.host)
    if replica is None:
        return False
    is_stuck = problem.code == "pod-not-started" and replica.pod is not None and replica.pod.is_stuck
    if not is_stuck and problem.code not in ("volume-full", "data-no-space", "snapshot-no-space"):
        return False
    volume = inspector.volumes([replica])[replica.name]  # It has been read already.
    return volume.listing is not None and not volume.has_writes and not volume.nearby


def _plan_without(
    unfit: Collection[str], survey: Survey, decisions: Decisions, inspector: Inspector, request: str, name: str
) -> Work:
    # This comes first, because the remedy of the next check replaces the pods, and any emptyDir with them.
    refuse_if(check_storage(survey, survey.replicas.values()))
    refuse_if(check_start_without_quorum(survey))
    examined = examine_members(survey, list(survey.replicas.values()), decisions, inspector, unfit)
    volumes = examined.volumes
    refuse_if(check_no_open_data(survey, volumes, decisions))
    discarded = find_discarded(survey, volumes, decisions, inspector, request)
    sources = {pod: volume for pod, volume in volumes.items() if volume.has_writes and pod not in discarded}
    fatal_alarm = find_fatal_alarm(survey, find_newest_alarms(sources))
    inputs = RebuildInput(examined, sources, discarded, fatal_alarm, request)

    if not _is_start_ruled_out(survey, inputs):
        work = _plan_start(survey, examined, decisions, inspector)
        if work is not None:
            return examined.add_to(work)
    return examined.add_to(plan_rebuild(survey, inputs, decisions, inspector, name))


def _is_start_ruled_out(survey: Survey, inputs: RebuildInput) -> bool:
    """Return whether it takes a rebuild, even if a majority has intact data."""
    # The operator has asked for a restore, or an earlier run has left a rebuild to finish.
    if inputs.request or survey.uninstalled_rebuild:
        return True
    # A probe would stop the members again.
    if inputs.fatal_alarm:
        return True
    # A start would leave the choice of the history to an election, unless the discarded pods are fenced.
    if not set(inputs.discarded) <= set(survey.fenced):
        return True
    # A cluster that serves gets here only if a repair is not enough.
    if survey.serving:
        return True
    # Without quorum, such a pod replaces its data with an old snapshot when it starts.
    return has_pod_that_restores(survey)


def _plan_start(survey: Survey, examined: Examined, decisions: Decisions, inspector: Inspector) -> Work | None:
    """Return the work that starts an intact majority; None if there is none."""
    majority = _find_intact_majority(survey, examined)
    if majority is None:
        return None
    start = _choose_pods_to_start(survey, majority)
    refuse_if(check_members_without_pod(survey, majority.cluster.members, decisions))
    work = Work(
        start=start,
        frees_space=NOSPACE in majority.newest.alarms,
        usage=find_full_usage(examined.volumes),
        replacements=majority.replacements,
        kept=names_of(majority.intact),
        lost=examined.lost,
    )
    if work.frees_space:
        refuse_if(check_quota(majority.intact, majority.newest, inspector))
    return complete_repair(survey, work, majority.cluster, majority.newest.size, inspector)


@dataclass(frozen=True)
class _Majority:
    """The members that keep their data and form a quorum, with the replacements of the others."""

    cluster: MemberList
    intact: list[Replica]
    newest: Volume
    """The intact volume with the most data."""
    replacements: tuple[Replacement, ...]


def _find_intact_majority(survey: Survey, examined: Examined) -> _Majority | None:
    """Return the members that can form a quorum as they are; None if they cannot, or if that would lose writes."""
    volumes = examined.volumes
    # A fenced volume belongs to the earlier cluster, whose Raft index says nothing about the present one.
    current = {name: volume for name, volume in volumes.items() if name not in survey.fenced}
    if not current or _is_membership_uncertain(volumes):
        return None
    cluster = find_newest_membership(current)
    # A lost pod cannot vote, even if its volume was read. Its writes still count below.
    usable = {name: volume for name, volume in volumes.items() if name not in examined.lost}
    replacements = _replace_faulty(survey, usable, cluster)
    intact = [survey.replicas[name] for name in usable if name not in replacements]
    if not _can_elect_leader(intact, cluster):
        return None
    records = []
    for name, volume in current.items():
        # A cluster without any write can start too.
        is_eligible = survey.replicas[name] in intact
        records.append(replace(record_volume(name, volume), has_writes=True, is_eligible=is_eligible))
    # The histories have been compared. What remains is whether a start would lose the writes of a damaged volume.
    decision = decide(records, OneHistory(), Terms())
    if decision.survivor is None or decision.later:
        return None
    return _Majority(cluster, intact, decision.survivor.source, tuple(replacements.values()))


def _is_membership_uncertain(volumes: Mapping[str, Volume]) -> bool:
    """Return whether a change of the member list may not be committed, so that no majority can be counted."""
    return any(volume.is_changing_members for volume in volumes.values())


def _replace_faulty(survey: Survey, volumes: Mapping[str, Volume], cluster: MemberList) -> dict[str, Replacement]:
    """Return a replacement for each pod that cannot be a member of this cluster with the data that it has."""
    has_writes = any(volume.has_writes for volume in volumes.values())
    replacements = {}
    for name, volume in volumes.items():
        fault = find_data_fault(survey.replicas[name], volume, cluster, has_writes=has_writes)
        if fault:
            old_id = f"{volume.member_id:x}"
            replacements[name] = Replacement(name, fault, old_id, discards_writes=name in survey.fenced)
    return replacements


def _can_elect_leader(intact: Sequence[Replica], cluster: MemberList) -> bool:
    """Return whether these members are a majority, and would find each other at their listed URLs."""
    return len(intact) >= cluster.quorum and not _have_moved(intact, cluster)


def _have_moved(replicas: Sequence[Replica], cluster: MemberList) -> bool:
    """Return whether the data has other peer URLs than the pods, as after a copy to another namespace."""
    listed = {url for member in cluster.members for url in member.peer_urls}
    # A single member connects to no peer, so its URL does not matter.
    return len(replicas) > 1 and all(listed.isdisjoint(replica.settings.peer_urls) for replica in replicas)


def _choose_pods_to_start(survey: Survey, majority: _Majority) -> tuple[str, ...]:
    """Return the intact members that get a new pod. Raises RefusalError if that would help none of them."""
    intact = majority.intact
    # A volume that is still full has been refused before, so one whose log says so has been enlarged since.
    stopped = [replica for replica in intact if needs_new_pod(survey, replica) or replica.log.is_out_of_space]
    if are_out_of_step(intact, majority.cluster.quorum):
        stopped = intact  # A running one would soon be stopped too, and then wait for minutes.
    # The kubelet already runs or restarts these very pods. Their data is intact, so a rebuild would not help either.
    if not stopped:
        raise RefusalError([explain_failure(survey, replica) for replica in intact], may_pass=True)
    # A crashed container gets a new pod too, because the kubelet may wait for minutes before its next attempt.
    return names_of(replica for replica in intact if replica in stopped or not replica.is_running)
