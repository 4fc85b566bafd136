"""Plan a new cluster from the volumes of the chosen history, or from a snapshot.

Invariant: a rebuild is planned only if the operator has given the flags that its loss needs.
"""

import json
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, replace

from requorum.common import invocation
from requorum.common.consent import Consent
from requorum.common.decisions import Decisions
from requorum.common.no_auth import check_auth_kept
from requorum.common.problems import Evidence, Problem, RefusalError, refuse_if
from requorum.common.text import plural
from requorum.common.wording import command, lines, rerun_with
from requorum.etcd.alarms import NOSPACE
from requorum.remote.probes.space import SEGMENT, Place, check_room
from requorum.run.performance.turns import check_versions
from requorum.statefulset.facts.lineage import list_old_ids
from requorum.statefulset.facts.marker import Rebuild, Replacement, pack_clusters
from requorum.statefulset.facts.survey import Replica, Survey
from requorum.statefulset.facts.volume import Volume
from requorum.statefulset.rules.fence import choose_new_members, fence_after_rebuild
from requorum.statefulset.rules.histories import (
    find_full_usage,
    find_newest_alarms,
    find_newest_membership,
    find_newest_volume,
)
from requorum.statefulset.rules.losses import describe_rebuild_loss
from requorum.statefulset.rules.members import Examined, check_members_without_pod
from requorum.statefulset.rules.probes import may_be_killed_for
from requorum.statefulset.rules.quota import is_full, is_well_below_quota
from requorum.statefulset.rules.repair import check_live_size
from requorum.statefulset.rules.traps import check_scaling, check_volume_room
from requorum.statefulset.rules.work import Forecast, Inspector, Work


@dataclass(frozen=True)
class RebuildInput:
    """What the volumes contain, and which of that is to survive."""

    examined: Examined
    sources: Mapping[str, Volume]
    """The volumes that have writes and are not discarded."""
    discarded: tuple[str, ...]
    """The pods that have another history than the chosen one."""
    fatal_alarm: str
    """See `Work.fatal_alarm`."""
    request: str
    """See `Rebuild.request`."""


@dataclass(frozen=True)
class _SpacePlan:
    """How the new cluster gets below its quota. The flags are those of `Work`."""

    restored_size: int
    frees_space: bool = False
    compacts_snapshot: bool = False


def plan_rebuild(survey: Survey, inputs: RebuildInput, decisions: Decisions, inspector: Inspector, name: str) -> Work:
    """Return the work that restores a new cluster into the volumes. Raises RefusalError."""
    volumes = inputs.examined.volumes
    refuse_if(check_scaling(survey.workload))
    if inputs.sources:
        # A voter without a pod may run elsewhere, and may have writes that no volume has.
        refuse_if(check_members_without_pod(survey, find_newest_membership(inputs.sources).members, decisions))
    usable = {pod: volume for pod, volume in volumes.items() if pod not in inputs.examined.lost}
    mounted = _require_mounted_pods(survey, usable)

    # No pod survives as a member. As in a salvage (`offline.salvage.sources`), the best database among the sources is the base,
    # and their WALs add the later writes.
    forecast = inspector.forecast(tuple(inputs.sources), decisions)
    forecast = _add_loss_since_fence(survey, inputs.sources, forecast)
    space = _plan_space(survey, inputs, survey.replicas[mounted[0]], forecast.size, inspector.version)
    problems = list(check_accepted(forecast, decisions))
    problems += _check_restorable(survey, usable, forecast, space.restored_size)
    refuse_if(problems)

    members = _choose_members(survey, inputs, mounted)
    pods = tuple(pod for pod in members if pod in mounted)
    loss = describe_rebuild_loss(forecast, inputs.request, inputs.discarded, inputs.examined.unread)
    rebuild = Rebuild(
        name=name,
        pods=pods,
        sources=tuple(inputs.sources),
        discarded=inputs.discarded,
        request=inputs.request,
        loss=str(loss),
        assessed_loss=loss.assess(tuple(volumes)),
        old_ids=list_old_ids(survey, volumes),
    )
    rebuild = _protect_patroni(rebuild, forecast, decisions, inspector)
    work = Work(
        rebuild=_continue_begun_rebuild(survey, rebuild),
        forecast=forecast,
        start=pods,
        frees_space=space.frees_space,
        compacts_snapshot=space.compacts_snapshot,
        fatal_alarm=inputs.fatal_alarm,
        usage=find_full_usage(inputs.sources),
        replacements=tuple(Replacement(pod, "It has no volume yet.") for pod in members if pod not in pods),
        kept=pods,
        lost=tuple(pod for pod in survey.replicas if pod not in members),
        newest_source=max(inputs.sources, key=lambda pod: inputs.sources[pod].extent, default=""),
    )
    return fence_after_rebuild(survey, work)


def _require_mounted_pods(survey: Survey, volumes: Mapping[str, Volume]) -> list[str]:
    """Return the pods that have a volume to restore into. Raises RefusalError if there is none."""
    mounted = [pod for pod, volume in volumes.items() if volume.listing]
    if not mounted:
        patch = json.dumps({"spec": {"replicas": len(survey.replicas) - len(survey.fenced)}})
        scale = survey.target.command("patch", f"statefulset/{survey.workload.name}", "-p", patch)
        remedy = lines("Let the StatefulSet create its claims, and then restore a snapshot:", scale)
        raise RefusalError([Problem("claim-pending", "", "No member has a volume.", remedy)])
    return mounted


def _add_loss_since_fence(survey: Survey, sources: Mapping[str, Volume], forecast: Forecast) -> Forecast:
    """Require `--accept-loss` if every source is fenced. Such volumes cannot show what the later cluster wrote."""
    fence = survey.workload.fence
    if fence and sources and set(sources) <= set(fence.pods):
        return forecast.with_loss("This data is from before the fence. Every write since then is lost.")
    return forecast


def _plan_space(survey: Survey, inputs: RebuildInput, first: Replica, snapshot_size: int, version: str) -> _SpacePlan:
    """Decide whether old revisions are dropped, and when. Raises RefusalError if that cannot end a fatal alarm."""
    if not _is_quota_reached(inputs, first, snapshot_size):
        return _SpacePlan(snapshot_size)
    # The members outlive the alarm, so the space can be freed once they run. Clients may be writing by then.
    if not may_be_killed_for(NOSPACE, survey.workload.container) and not check_versions([version]):
        return _SpacePlan(snapshot_size, frees_space=True)

    # A defragmentation is unsafe, or a probe may stop etcd before it ends. So the members have to start below their quota.
    restored_size = snapshot_size
    # The volumes predict the compacted size only if their own newest data is restored.
    if inputs.sources and not inputs.request:
        newest = find_newest_volume(inputs.sources)
        if inputs.fatal_alarm:
            # If the current keys alone fill the quota, the alarm and the crash loop would come back.
            refuse_if(check_live_size(first, newest, can_delete_keys=False))
        if not newest.damage:  # The estimate leaves out whatever cannot be read.
            restored_size = newest.live_size
    return _SpacePlan(restored_size, compacts_snapshot=True)


def _is_quota_reached(inputs: RebuildInput, first: Replica, snapshot_size: int) -> bool:
    if is_full(snapshot_size, first.settings, had_alarm=NOSPACE in find_newest_alarms(inputs.sources)):
        return True
    if inputs.fatal_alarm != NOSPACE:
        return False
    if inputs.request:  # The alarm is about the volumes' data, and the operator has asked for other data.
        return False
    # A member's file has filled the quota, unless that has been raised since. The snapshot can be smaller.
    return not all(is_well_below_quota(volume.size, first.settings) for volume in inputs.sources.values())


def _choose_members(survey: Survey, inputs: RebuildInput, mounted: list[str]) -> Sequence[str]:
    """Return the pods of the new cluster. If no data lists the old voters, every pod counts as one."""
    intact = [pod for pod, volume in inputs.sources.items() if not volume.damage]
    old_voters = 0
    if inputs.sources:
        old_voters = len(find_newest_membership(inputs.sources).voters)
    return choose_new_members(survey, inputs.examined.lost, mounted, intact, old_voters or len(survey.replicas))


def _protect_patroni(rebuild: Rebuild, forecast: Forecast, decisions: Decisions, inspector: Inspector) -> Rebuild:
    """Add Patroni's clusters to a rebuild that loses writes. Raises RefusalError if their elections are unsafe.

    Outdated keys could make Patroni promote a former primary.
    """
    loses_writes = bool(forecast.losses or rebuild.discarded)
    if not loses_writes or not forecast.patroni:
        return rebuild
    prospect = inspector.ask_patroni(forecast.patroni, rebuild.pods[0], decisions)
    refuse_if(prospect.problems)
    return replace(rebuild, patroni=pack_clusters(prospect.clusters))


def _continue_begun_rebuild(survey: Survey, rebuild: Rebuild) -> Rebuild:
    """Keep the identity of an interrupted rebuild, after which the directory on each volume is named."""
    begun = survey.uninstalled_rebuild
    if begun is None:
        return rebuild
    return replace(rebuild, name=begun.name, restored=begun.restored)


def check_accepted(forecast: Forecast, decisions: Decisions) -> Iterator[Problem]:
    """Yield a problem for each loss of the forecast to which the operator has not consented."""
    consent = Consent(decisions)
    yield from _check_writes_accepted(forecast, consent)
    yield from check_auth_kept(
        consent,
        is_enabled=forecast.users is not None,
        was_enabled=forecast.had_auth,
        has_credentials=forecast.has_credentials,
    )


def _check_writes_accepted(forecast: Forecast, consent: Consent) -> Iterator[Problem]:
    needed = consent.ask_for(forecast.needs)
    if not needed:
        return
    headline = f"A cluster with {plural(forecast.key_count, 'key')} at revision {forecast.revision} can be restored."
    summary = lines(headline, *forecast.losses, *forecast.notes)
    remedy = f"The old data is copied and moved aside first. To accept the loss, {rerun_with(needed)}."
    if forecast.sha256:
        remedy = lines(
            "To see whether that data can be kept, plan without a snapshot:",
            command(invocation.command("plan", restore="")),
            remedy,
        )
        yield Problem("restore-would-lose-data", "", summary, remedy, needed, Evidence.OPERATOR_REQUEST)
    else:
        yield Problem("replay-would-lose-data", "", summary, remedy, needed, Evidence.DAMAGED_DATA)


def _check_restorable(
    survey: Survey, volumes: Mapping[str, Volume], forecast: Forecast, restored_size: int
) -> Iterator[Problem]:
    """Yield what would make the restore fail after the members have been stopped."""
    for name, volume in volumes.items():
        listing = volume.listing
        if listing is None:  # This pod has no volume yet, and joins after the rebuild.
            continue
        # etcd allocates the current file of its WAL and the next one. The files of an interrupted restore are freed.
        needed = restored_size + 2 * SEGMENT
        yield from check_volume_room(survey.replicas[name], listing.room, needed - listing.staged, "the restored data")
        place = Place(name, "The ephemeral storage of its node", listing.work_room, advice="")
        yield from check_room("snapshot-no-space", place, forecast.size + 2 * SEGMENT, "the snapshot")
        if not listing.can_restore:
            summary = f"Its image has etcd {listing.version} without etcdutl, which alone can restore a snapshot."
            yield Problem("etcdutl-missing", name, summary, "Give the StatefulSet an image that has it, and rerun.")


def _is_loss_greater(confirmed: Forecast, stopped: Forecast, *, was_serving: bool) -> bool:
    if stopped.revision < confirmed.revision:
        return True
    # At a later revision, clients may have deleted keys. At the same revision, fewer keys are a loss.
    if stopped.revision == confirmed.revision and stopped.key_count < confirmed.key_count:
        return True
    # Clients could write until the stop, and that confirmation has said that the later writes are lost too.
    if was_serving and confirmed.losses:
        return False
    if len(stopped.losses) > len(confirmed.losses):
        return True
    if not stopped.losses:
        return False
    # A loss that was confirmed may now cover more revisions.
    return stopped.highest_revision - stopped.revision > confirmed.highest_revision - confirmed.revision


def check_no_greater_loss(confirmed: Forecast, stopped: Forecast, *, was_serving: bool) -> list[Problem]:
    """Return a problem if the stopped volumes lose more than the operator has confirmed."""
    if not _is_loss_greater(confirmed, stopped, was_serving=was_serving):
        return []
    summary = lines(
        f"You confirmed revision {confirmed.revision}. The stopped volumes give {stopped.revision}, with a greater loss.",
        *stopped.losses,
    )
    remedy = (
        "No data was changed, and etcd is stopped. Rerun to confirm the new loss, or roll back with `requorum abort`."
    )
    return [Problem("verdict-changed", "", summary, remedy)]
