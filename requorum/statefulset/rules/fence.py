"""Keep the members that a rebuild leaves out from running again.

Invariant: Kubernetes cannot start a quorum of old members. It creates pods only for the ordinals from `ordinals.start`
on, as many as `replicas` says, so the fence narrows that range to the members of the new cluster.

A range has no gaps. An old member may stay between two new ones only if the old members have no quorum, because an etcd
that starts without quorum serves nothing. Otherwise the new cluster gets the pods on one side of it, and the others wait.
"""

from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import replace
from itertools import groupby

from requorum.common import invocation
from requorum.common.consent import Consent, LossKind
from requorum.common.decisions import Decisions
from requorum.common.problems import Evidence, Problem
from requorum.common.wording import command, lines
from requorum.etcd.api.responses import MemberList
from requorum.etcd.storage.membership import quorum_of
from requorum.statefulset.facts.settings import BITNAMI_VOLUME
from requorum.statefulset.facts.survey import Replica, Survey, names_of
from requorum.statefulset.facts.volume import Volume
from requorum.statefulset.rules.work import Work

_WHAT_LIFTS_IT = (
    "Anything that sets the replicas lifts the fence, such as kubectl, Helm, an autoscaler or a GitOps sync."
)


def choose_new_members(
    survey: Survey, lost: Collection[str], mounted: Collection[str], intact: Collection[str], old_voters: int
) -> tuple[str, ...]:
    """Return the pods that form a rebuilt cluster. At least one of them is among those with a `mounted` volume."""
    if _may_have_gaps(survey, lost, old_voters):
        return tuple(name for name in survey.replicas if name not in lost)

    def merit(stretch: Sequence[str]) -> tuple[bool, bool, int, int]:
        """Rank a run of neighbouring pods. The most important criterion comes first."""
        has_volume = any(name in mounted for name in stretch)
        # Without `ordinals.start`, the range always begins at the first pod.
        can_be_fenced = survey.has_ordinals or stretch[0] == next(iter(survey.replicas))
        intact_count = sum(name in intact for name in stretch)
        return has_volume, can_be_fenced, len(stretch), intact_count

    return max(_split_at(survey, lost), key=merit)


def _may_have_gaps(survey: Survey, lost: Collection[str], old_voters: int) -> bool:
    """Return whether lost pods may stay in the range, between the members of the new cluster."""
    # With OrderedReady, the controller would recreate no deleted pod above an old member, which is never Ready.
    if not survey.workload.starts_in_parallel:
        return False
    # Fenced pods belong to a still earlier cluster, about whose quorum `old_voters` says nothing.
    if survey.fenced:
        return False
    # A quorum of old members would accept writes behind the same Service.
    return len(lost) < quorum_of(old_voters)


def postpone_cut_off_joins(survey: Survey, work: Work) -> Work:
    """Leave a fenced pod out if the range could reach it only by including one that is still lost."""
    waiting: list[str] = []
    for stretch in _split_at(survey, set(survey.fenced) & set(work.lost)):
        if set(stretch).isdisjoint(work.kept):
            waiting += stretch
    replacements = tuple(replacement for replacement in work.replacements if replacement.pod not in waiting)
    lost = tuple(name for name in survey.replicas if name in work.lost or name in waiting)
    return replace(work, replacements=replacements, lost=lost)


def fence_after_rebuild(survey: Survey, work: Work) -> Work:
    """Return the work with its fence. A pod that is lost after its old data was moved aside needs none."""
    restored = work.rebuild.pods if work.rebuild else ()
    return _with_fence(survey, work, [name for name in work.lost if name not in restored])


def fence_after_repair(survey: Survey, work: Work, cluster: MemberList) -> Work:
    """Return the work with its fence. A lost minority of the serving cluster needs none, because it has no quorum."""
    old = []
    for name in work.lost:
        # A pod that the serving cluster does not list may still have the data of an earlier cluster.
        if not any(map(survey.replicas[name].is_listed_as, cluster.members)):
            old.append(name)
    # An existing fence is always worked out again, so that it opens for the pods that have come back.
    if not survey.fenced and len(old) < quorum_of(len(survey.replicas)):
        return work
    return _with_fence(survey, work, old)


def find_outside(survey: Survey, old: Collection[str]) -> tuple[str, ...]:
    """Return those of the old members that a range with all other pods leaves out."""
    names = list(survey.replicas)
    positions = [position for position, name in enumerate(names) if name not in old]
    # Without `ordinals.start`, only the pods at the end can be left out.
    first = positions[0] if survey.has_ordinals else 0
    return (*names[:first], *names[positions[-1] + 1 :])


def _with_fence(survey: Survey, work: Work, old: Sequence[str]) -> Work:
    fenced = find_outside(survey, old)
    return replace(
        work,
        fenced=fenced,
        unfenced=tuple(name for name in old if name not in fenced),
        moves_fence=fenced != survey.fenced or _is_lifted(survey),
    )


def _split_at(survey: Survey, gaps: Collection[str]) -> Iterator[tuple[str, ...]]:
    """Yield each run of neighbouring pods between the gaps."""
    for is_gap, names in groupby(survey.replicas, key=lambda name: name in gaps):
        if not is_gap:
            yield tuple(names)


def _is_lifted(survey: Survey) -> bool:
    """Return whether something else, such as `helm upgrade`, has changed the range that the fence had set."""
    members = tuple(name for name in survey.replicas if name not in survey.fenced)
    return bool(survey.fenced) and survey.workload.pods_in_range != members


def is_given_up(survey: Survey, name: str, serving: Replica) -> bool:
    """Return whether the operator has already chosen the serving cluster over the data of this pod."""
    fence = survey.workload.fence
    if fence is None or serving.status is None:
        return False
    # The choice holds only for the cluster that the fence was set for. Emptied pods may have bootstrapped another
    # since.
    return name in fence.pods and fence.cluster_id == f"{serving.status.cluster_id:x}"


def find_given_up(survey: Survey, written: Mapping[str, Volume], decisions: Decisions) -> tuple[str, ...]:
    """Return the fenced pods, provided that some volume has the cluster that was chosen over them."""
    fence = survey.workload.fence
    if fence is None:
        return ()
    # The operator now names a fenced pod as the survivor, which reverses the earlier choice.
    if Consent(decisions).allows(LossKind.ORIGINAL_DATA, naming=fence.pods):
        return ()
    chosen = [name for name, volume in written.items() if f"{volume.cluster_id:x}" == fence.cluster_id]
    # The chosen cluster is gone. A newly bootstrapped one must not win over the fenced data in its place.
    if not chosen:
        return ()
    return tuple(name for name in written if name in fence.pods and name not in chosen)


def is_earlier_cluster(survey: Survey, history: Sequence[Replica]) -> bool:
    """Return whether a lifted fence has let these members serve the data from before it."""
    fence = survey.workload.fence
    names = set(names_of(history))
    if fence is None or names.isdisjoint(fence.pods):
        return False
    # A fenced pod may have joined the new cluster since, which the cluster ID shows.
    if fence.cluster_id and history[0].status:
        return fence.cluster_id != f"{history[0].status.cluster_id:x}"
    # The new cluster's ID is unknown, but that cluster would include a pod that is not fenced.
    return names.issubset(fence.pods)


def check_fence(survey: Survey) -> Iterator[Problem]:
    """Yield what a check has to say about the fence."""
    fence = survey.workload.fence
    if fence is None:
        return
    in_range = survey.workload.pods_in_range
    for name in fence.pods:
        if name not in in_range:
            summary = f"Recovery {fence.recovery} has fenced it, so the StatefulSet does not start its pod."
            yield Problem("pod-fenced", name, summary, lines(_WHAT_LIFTS_IT, _advise_return(fence.pods)))
    # An unfinished recovery changes the range itself.
    if _is_lifted(survey) and not survey.marker:
        summary = (
            f"Something has changed the StatefulSet's range to {', '.join(in_range) or 'no pod'}, "
            f"although recovery {fence.recovery} had fenced {', '.join(fence.pods)}."
        )
        problem = Problem(
            "fence-lifted", "", summary, "Stop whatever sets the replicas.", evidence=Evidence.UNREACHABLE_HOST
        )
        decision = Decisions(lost=fence.pods)
        yield problem.offering(
            decision,
            "Then recover the cluster. Old members that cannot be reached are fenced again:",
            command(invocation.command("recovery", adding=decision)),
        )


def describe_fence(survey: Survey, work: Work) -> str:
    """Return what keeps the members that are left out from serving, and the limits of that."""
    sentences = []
    if work.fenced:
        members = ", ".join(name for name in survey.replicas if name not in work.fenced)
        sentences += [
            f"The StatefulSet is narrowed to {members}, so that it cannot start {', '.join(work.fenced)}.",
            _WHAT_LIFTS_IT,
            "Open connections to the old pods are not cut.",
        ]
    if work.unfenced:
        sentences += _describe_unfenced(survey, work)
    return lines(*sentences)


def _describe_unfenced(survey: Survey, work: Work) -> Iterator[str]:
    names = ", ".join(work.unfenced)
    if len(work.unfenced) < quorum_of(len(survey.replicas)):
        yield f"Kubernetes can start {names} again, but the old members have no quorum and cannot accept writes."
        yield "Such a pod stays in the Service. If it still runs in a network partition, it can answer with stale data."
    else:
        yield (
            f"{names} are NOT FENCED, because the StatefulSet's range cannot leave them out. They would serve as a "
            "second cluster behind the same Service, so keep their nodes and volumes offline while clients run."
        )
    if survey.replicas[work.unfenced[0]].settings.data_dir.startswith(BITNAMI_VOLUME):
        yield f"Bitnami's start script may erase the data of {names}. To keep it, copy it before it runs again."


def find_continued(survey: Survey, work: Work) -> dict[str, str]:
    """Return the recoveries that a run continues, each with its first operator if that is recorded.

    A recovery whose fenced pods rejoin only now counts too, although its marker is gone.
    """
    recoveries = {}
    fence = survey.workload.fence
    if fence and not work.rebuild and set(fence.pods) & set(work.replaced):
        recoveries[fence.recovery] = ""
    if survey.marker:
        recoveries[survey.marker.recovery] = survey.marker.operator
    return recoveries


def advise_on_fence(survey: Survey, work: Work) -> str:
    """Return what is left to do about the members that a run has left out."""
    return lines(describe_fence(survey, work), _advise_return(work.fenced) if work.fenced else "")


def _advise_return(fenced: Sequence[str]) -> str:
    return lines(
        f"Once their volumes can be used, this command replaces {', '.join(fenced)} and restores the original spec:",
        command(invocation.plain("recovery")),
    )
