"""Plan the work for a cluster without quorum, and for a restore.

Invariant: pods are only started if a majority of the voters has intact data of one history. Raft then has every
acknowledged write. The other pods are stopped first, because an emptied voter could elect a member that is behind.
"""

from __future__ import annotations

import json
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from itertools import combinations

from requorum.audit.text import plural
from requorum.decisions import UNDECIDED, Decisions
from requorum.diagnosis.preflight.capacity import CORRUPT, NOSPACE
from requorum.diagnosis.preflight.space import SEGMENT, Place, check_room
from requorum.diagnosis.wording import lines, rerun_with
from requorum.etcd.storage.usage import Usage
from requorum.facts.state.api import Member, MemberList
from requorum.problems import Evidence, Problem
from requorum.statefulset.facts.lineage import list_old_ids
from requorum.statefulset.facts.marker import PLAIN_RESTORE, Rebuild, Replacement
from requorum.statefulset.facts.patroni import pack_clusters
from requorum.statefulset.facts.survey import Replica, Survey, names_of
from requorum.statefulset.facts.volume import Volume
from requorum.statefulset.rules.causes import explain_failure, find_data_fault, needs_new_pod
from requorum.statefulset.rules.fence import choose_new_members, fence_after_rebuild, find_given_up
from requorum.statefulset.rules.members import (
    Examined,
    ask_among_volumes,
    check_strangers,
    compare_choices,
    examine_members,
)
from requorum.statefulset.rules.pod_files import check_no_open_data
from requorum.statefulset.rules.probes import are_out_of_step, find_fatal_alarm, may_be_killed_for
from requorum.statefulset.rules.quota import is_full
from requorum.statefulset.rules.repair import check_live_size, check_quota, complete_repair
from requorum.statefulset.rules.traps import (
    check_scaling,
    check_start_without_quorum,
    check_storage,
    check_volume_room,
    has_pod_that_restores,
)
from requorum.statefulset.rules.work import Forecast, Inspector, RefusalError, Work, refuse_if


def plan_outage(survey: Survey, decisions: Decisions, inspector: Inspector, request: str, name: str) -> Work:
    """Return the mildest work that gives a quorum. Raises RefusalError.

    Args:
        request: See `Rebuild.request`.
        name: The name for a new rebuild.
    """
    refuse_if(check_storage(survey, survey.replicas.values()))  # The next remedy would replace the pods.
    refuse_if(check_start_without_quorum(survey))
    examined = examine_members(survey, list(survey.replicas.values()), decisions, inspector)
    volumes = examined.volumes
    refuse_if(check_no_open_data(survey, volumes, decisions))
    discarded = _find_discarded(survey, volumes, decisions, inspector, is_restore=request.startswith(PLAIN_RESTORE))
    sources = {pod: volume for pod, volume in volumes.items() if volume.has_writes and pod not in discarded}

    has_chosen = not set(discarded) <= set(survey.fenced)
    begun = survey.rebuild if survey.rebuild and survey.rebuild.stage == "stopping" else None
    fatal_alarm = find_fatal_alarm(survey, _newest_alarms(sources))
    if not (request or begun or fatal_alarm or has_chosen or survey.serving or has_pod_that_restores(survey)):
        work = _plan_start(survey, examined, decisions, inspector)
        if work is not None:
            return work

    refuse_if(check_scaling(survey.workload))
    if sources:
        refuse_if(check_strangers(survey, _newest_membership(sources).members, decisions))
    mounted = [pod for pod, volume in volumes.items() if volume.listing]
    if not mounted:
        patch = json.dumps({"spec": {"replicas": len(survey.replicas) - len(survey.fenced)}})
        scale = survey.target.command("patch", f"statefulset/{survey.workload.name}", "-p", patch)
        remedy = lines("Let the StatefulSet create its claims, and then restore a snapshot:", scale)
        raise RefusalError([Problem("claim-pending", "", "No member has a volume.", remedy)])
    forecast = inspector.forecast(tuple(sources), decisions)
    fence = survey.workload.fence
    if fence and sources and set(sources) <= set(fence.pods):
        later_writes = "This data is from before the fence. Every write since then is lost."
        needs = forecast.needs | Decisions(accept_loss=True)
        forecast = replace(forecast, losses=(*forecast.losses, later_writes), needs=needs)
    first = survey.replicas[mounted[0]]
    needs_space = is_full(forecast.size, first.settings, had_alarm=NOSPACE in _newest_alarms(sources))
    if fatal_alarm == NOSPACE and not request:  # A large write raises the alarm well below the quota.
        needs_space = True
    compacts_snapshot = needs_space and may_be_killed_for(NOSPACE, survey.workload.container)
    restored_size = forecast.size
    if compacts_snapshot and sources and not request:
        newest = _newest_volume(sources)
        if fatal_alarm:
            refuse_if(check_live_size(first, newest, can_delete_keys=False))
        if not newest.damage:
            restored_size = newest.live_size
    refuse_if([*check_accepted(forecast, decisions), *_check_restorable(survey, volumes, forecast, restored_size)])

    intact = [pod for pod, volume in sources.items() if not volume.damage]
    old_voters = len(_newest_membership(sources).voters) if sources else 0
    members = choose_new_members(survey, examined.lost, mounted, intact, old_voters or len(survey.replicas))
    pods = tuple(pod for pod in members if pod in mounted)

    losses = list(forecast.losses)
    if discarded:
        losses.append(f"Writes that only {', '.join(discarded)} had are discarded.")
    loss = lines(*losses) or "None. The volumes have no write that the new cluster will lack."
    rebuild = Rebuild(name, pods, tuple(sources), discarded, request, loss)
    rebuild = replace(rebuild, old_ids=list_old_ids(survey, volumes))
    if losses and forecast.patroni:
        prospect = inspector.ask_patroni(forecast.patroni, pods[0], decisions)
        refuse_if(prospect.problems)
        rebuild = replace(rebuild, patroni=pack_clusters(prospect.clusters))
    if begun:
        rebuild = replace(rebuild, name=begun.name, restored=begun.restored)
    work = Work(
        rebuild=rebuild,
        forecast=forecast,
        start=pods,
        frees_space=needs_space and not compacts_snapshot,
        compacts_snapshot=compacts_snapshot,
        fatal_alarm=fatal_alarm,
        usage=_find_full_usage(sources),
        replacements=tuple(Replacement(pod, "It has no volume yet.") for pod in members if pod not in pods),
        kept=pods,
        lost=tuple(pod for pod in survey.replicas if pod not in members),
    )
    return fence_after_rebuild(survey, work)


def _find_full_usage(volumes: Mapping[str, Volume]) -> Usage | None:
    """Return what fills the newest readable volume that has reached its quota."""
    full = [volume for volume in volumes.values() if volume.usage and NOSPACE in volume.alarms]
    if not full:
        return None
    return max(full, key=lambda volume: volume.revision).usage


def _find_discarded(
    survey: Survey, volumes: Mapping[str, Volume], decisions: Decisions, inspector: Inspector, *, is_restore: bool
) -> tuple[str, ...]:
    """Return the pods whose history is not the survivor's. Raises RefusalError if none is chosen among several."""
    if is_restore:
        return ()
    written = [pod for pod, volume in volumes.items() if volume.has_writes]
    given_up = find_given_up(survey, {pod: volumes[pod] for pod in written}, decisions)
    written = [pod for pod in written if pod not in given_up]

    conflicts = [set(pair) for pair in combinations(written, 2) if _are_in_conflict(survey, *pair, inspector)]
    if (
        find_fatal_alarm(survey, _newest_alarms(volumes)) == CORRUPT
    ):  # The rebuild clears the only sign of a difference.
        readable = [pod for pod in written if not volumes[pod].damage]
        conflicts += [set(pair) for pair in combinations(readable, 2) if _have_other_keys(*pair, inspector)]
    if decisions.survivor in written:
        return (*given_up, *(pod for pod in written if {decisions.survivor, pod} in conflicts))
    if conflicts or len(survey.histories) > 1:
        candidates = {pod: volumes[pod] for pod in written}
        choices = compare_choices(_find_newest_of_each_history(candidates, conflicts), inspector)
        raise RefusalError([ask_among_volumes("The volumes have different histories.", candidates, choices)])
    return given_up


def _find_newest_of_each_history(volumes: Mapping[str, Volume], conflicts: Sequence[set[str]]) -> list[str]:
    disputed = [pod for pod in volumes if any(pod in conflict for conflict in conflicts)]
    newest: list[str] = []
    for pod in sorted(disputed, key=lambda pod: (bool(volumes[pod].damage), -volumes[pod].highest_revision)):
        if all({pod, other} in conflicts for other in newest):
            newest.append(pod)
    return newest


def _are_in_conflict(survey: Survey, name: str, other: str, inspector: Inspector) -> bool:
    fingerprints = {survey.replicas[pod].fingerprint for pod in (name, other)}
    if None not in fingerprints:
        return len(fingerprints) > 1
    if (name in survey.fenced) != (other in survey.fenced):
        return True
    earlier = survey.rebuild
    if earlier and earlier.stage == "stopping" and (name in earlier.discarded) != (other in earlier.discarded):
        return True
    return inspector.shares_history(name, other) is False


def _newest_volume(volumes: Mapping[str, Volume]) -> Volume:
    return max(volumes.values(), key=lambda volume: (not volume.damage, volume.has_writes, volume.last))


def _newest_alarms(volumes: Mapping[str, Volume]) -> frozenset[str]:
    """A member that is behind may still have an alarm that was disarmed."""
    return _newest_volume(volumes).alarms if volumes else frozenset()


def _have_other_keys(name: str, other: str, inspector: Inspector) -> bool:
    loss = inspector.compare_keys(name, other)
    return bool(loss.doubt or loss.only_kept.count or loss.changed.count or loss.only_discarded.count)


def _newest_membership(volumes: Mapping[str, Volume]) -> MemberList:
    newest = _newest_volume(volumes)
    members = (Member(one.id, one.name, one.peer_urls, one.client_urls, one.is_learner) for one in newest.members)
    return MemberList(newest.cluster_id, tuple(members))


def _plan_start(survey: Survey, examined: Examined, decisions: Decisions, inspector: Inspector) -> Work | None:
    """Return the work that starts an intact majority; None if there is none."""
    volumes = examined.volumes
    if not volumes or any(volume.is_changing_members for volume in volumes.values()):
        return None
    # A fenced volume belongs to the earlier cluster, whose Raft index says nothing about the present one.
    current = {name: volume for name, volume in volumes.items() if name not in survey.fenced}
    if not current:
        return None
    cluster = _newest_membership(current)
    has_writes = any(volume.has_writes for volume in volumes.values())
    intact = []
    replacements = []
    for name, volume in volumes.items():
        replica = survey.replicas[name]
        if fault := find_data_fault(replica, volume, cluster, has_writes=has_writes):
            replacements.append(
                Replacement(name, fault, f"{volume.member_id:x}", discards_writes=name in survey.fenced)
            )
        else:
            intact.append(replica)
    if len(intact) < cluster.quorum or _have_moved(intact, cluster):
        return None
    newest = max((volumes[replica.name] for replica in intact), key=lambda volume: volume.highest_revision)
    if any(volume.revision > newest.highest_revision for volume in current.values()):
        return None  # Only a salvage keeps what a damaged volume has beyond the intact ones.

    stopped = [replica for replica in intact if needs_new_pod(survey, replica) or replica.log.is_out_of_space]
    if are_out_of_step(intact, cluster.quorum):
        stopped = intact  # A running one would soon be stopped too, and then wait for minutes.
    if not stopped:
        raise RefusalError([explain_failure(survey, replica) for replica in intact], may_pass=True)
    refuse_if(check_strangers(survey, cluster.members, decisions))
    work = Work(
        start=names_of(replica for replica in intact if replica in stopped or not replica.is_running),
        frees_space=NOSPACE in newest.alarms,
        usage=_find_full_usage(volumes),
        replacements=tuple(replacements),
        kept=names_of(intact),
        lost=examined.lost,
    )
    if work.frees_space:
        refuse_if(check_quota(intact, newest, inspector))
    return complete_repair(survey, work, cluster, newest.size, inspector)


def _have_moved(replicas: Sequence[Replica], cluster: MemberList) -> bool:
    """Return whether the data has other peer URLs than the pods, as after a copy to another namespace."""
    listed = {url for member in cluster.members for url in member.peer_urls}
    return len(replicas) > 1 and all(listed.isdisjoint(replica.settings.peer_urls) for replica in replicas)


def check_accepted(forecast: Forecast, decisions: Decisions) -> Iterator[Problem]:
    if decisions | forecast.needs == decisions | UNDECIDED:
        return
    headline = f"A cluster with {plural(forecast.key_count, 'key')} at revision {forecast.revision} can be restored."
    summary = lines(headline, *forecast.losses, *forecast.notes)
    remedy = f"The old data is copied and moved aside first. To accept the loss, {rerun_with(forecast.needs)}."
    if forecast.sha256:
        yield Problem("restore-would-lose-data", "", summary, remedy, forecast.needs, Evidence.OPERATOR_REQUEST)
    else:
        yield Problem("replay-would-lose-data", "", summary, remedy, forecast.needs, Evidence.DAMAGED_DATA)


def _check_restorable(
    survey: Survey, volumes: Mapping[str, Volume], forecast: Forecast, restored_size: int
) -> Iterator[Problem]:
    for name, volume in volumes.items():
        if (listing := volume.listing) is None:
            continue
        needed = restored_size + 2 * SEGMENT
        yield from check_volume_room(survey.replicas[name], listing.room, needed - listing.staged, "the restored data")
        place = Place(name, "The ephemeral storage of its node", listing.work_room, advice="")
        yield from check_room("snapshot-no-space", place, forecast.size + 2 * SEGMENT, "the snapshot")
        if not listing.can_restore:
            summary = f"Its image has etcd {listing.version} without etcdutl, which alone can restore a snapshot."
            yield Problem("etcdutl-missing", name, summary, "Give the StatefulSet an image that has it, and rerun.")


def check_no_greater_loss(confirmed: Forecast, stopped: Forecast, *, was_serving: bool) -> list[Problem]:
    """Return a problem if the stopped volumes lose more than the operator has confirmed."""
    discards_more = stopped.highest_revision - stopped.revision > confirmed.highest_revision - confirmed.revision
    has_new_loss = len(stopped.losses) > len(confirmed.losses) or (discards_more and bool(stopped.losses))
    if was_serving and confirmed.losses:  # That confirmation has said that the later writes are lost too.
        has_new_loss = False
    has_less = (stopped.revision, stopped.key_count) < (confirmed.revision, confirmed.key_count)
    if not has_less and not has_new_loss:
        return []
    summary = lines(
        f"You confirmed revision {confirmed.revision}. The stopped volumes give {stopped.revision}, with a greater loss.",
        *stopped.losses,
    )
    remedy = (
        "No data was changed, and etcd is stopped. Rerun to confirm the new loss, or roll back with `requorum abort`."
    )
    return [Problem("verdict-changed", "", summary, remedy)]
