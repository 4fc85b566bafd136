"""Compare the volumes: which of them have a history that is discarded, and which has the newest data."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from itertools import combinations, permutations

from requorum.common.consent import Consent, LossKind
from requorum.common.decisions import Decisions
from requorum.common.problems import RefusalError
from requorum.etcd.alarms import CORRUPT, NOSPACE
from requorum.etcd.api.responses import Member, MemberList
from requorum.etcd.storage.keyless import find_lacking
from requorum.etcd.storage.membership import with_known_urls
from requorum.etcd.storage.usage import Usage
from requorum.statefulset.facts.survey import Replica, Survey
from requorum.statefulset.facts.volume import Volume
from requorum.statefulset.rules.fence import find_given_up
from requorum.statefulset.rules.members import (
    ask_among_volumes,
    compare_choices,
)
from requorum.statefulset.rules.probes import find_fatal_alarm
from requorum.statefulset.rules.work import Inspector


def find_full_usage(volumes: Mapping[str, Volume]) -> Usage | None:
    """Return what fills the newest readable volume that has reached its quota."""
    full = [volume for volume in volumes.values() if volume.usage and NOSPACE in volume.alarms]
    if not full:
        return None
    return max(full, key=lambda volume: volume.revision).usage


def find_discarded(
    survey: Survey, volumes: Mapping[str, Volume], decisions: Decisions, inspector: Inspector, *, is_restore: bool
) -> tuple[str, ...]:
    """Return the pods whose history is not the survivor's. Raises RefusalError if none is chosen among several."""
    if is_restore:  # The snapshot replaces every history, so there is none to choose.
        return ()
    written = {pod: volume for pod, volume in volumes.items() if volume.has_writes}
    # The run that set the fence has already chosen against these pods.
    given_up = find_given_up(survey, written, decisions)
    candidates = {pod: volume for pod, volume in written.items() if pod not in given_up}
    conflicts = _find_conflicts(survey, volumes, list(candidates), inspector)

    # The survivor's data is kept, and so is that of every pod that does not contradict it.
    chosen = Consent(decisions).survivor_for(LossKind.OTHER_HISTORY_IN_STATEFULSET)
    if chosen in candidates:
        contradicting = [pod for pod in candidates if {chosen, pod} in conflicts]
        survivor = survey.replicas[chosen]
        for history in survey.histories if not survivor.is_serving else ():
            # A WAL that has lost its database needs that of the members which it continues.
            if not candidates[chosen].revision and inspector.is_ahead_of(chosen, history[0].name):
                continue
            if has_other_writes(survivor.name, candidates[survivor.name], history[0], inspector):
                contradicting += [replica.name for replica in history if replica.name in candidates]
        return (*given_up, *sorted(set(contradicting)))
    # Only the operator chooses between histories. Even the one with the higher revision may be a new cluster.
    if conflicts or len(survey.histories) > 1:
        choices = compare_choices(_find_newest_of_each_history(candidates, conflicts), inspector)
        complete = _find_complete(candidates, conflicts, inspector)
        raise RefusalError([ask_among_volumes("The volumes have different histories.", candidates, choices, complete)])
    return given_up


def _find_complete(volumes: Mapping[str, Volume], conflicts: Sequence[set[str]], inspector: Inspector) -> str:
    """Return the pod that has every write of the pods that it contradicts; empty if there is none."""
    newest = max(volumes, key=lambda pod: (volumes[pod].revision, volumes[pod].last[1]), default="")
    if not conflicts or any(newest not in conflict for conflict in conflicts):
        return ""
    contradicting = set().union(*conflicts) - {newest}
    return newest if all(inspector.is_ahead_of(newest, pod) for pod in contradicting) else ""


def _find_conflicts(
    survey: Survey, volumes: Mapping[str, Volume], pods: Sequence[str], inspector: Inspector
) -> list[set[str]]:
    """Return the pairs of these pods whose data cannot both be kept."""
    conflicts = [set(pair) for pair in combinations(pods, 2) if _are_in_conflict(survey, *pair, inspector)]
    for name, other in permutations(pods, 2):
        # The copies of running members are from different moments.
        if not survey.replicas[other].is_serving and _has_forgotten(volumes[name], volumes[other]):
            conflicts.append({name, other})
    # The rebuild clears this alarm, which may be the only sign of a difference. The keys are therefore compared too.
    if find_fatal_alarm(survey, find_newest_alarms(volumes)) == CORRUPT:
        readable = [pod for pod in pods if not volumes[pod].damage]
        conflicts += [set(pair) for pair in combinations(readable, 2) if _have_other_keys(*pair, inspector)]
    return conflicts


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


def has_other_writes(name: str, volume: Volume, serving: Replica, inspector: Inspector) -> bool:
    """Return whether a volume may have acknowledged writes that a serving member lacks."""
    if not volume.has_writes or serving.status is None:
        return False
    served = inspector.served(serving)
    if volume.revision > served.revision or served.revision <= 1:
        return True
    if find_lacking(served.keyless, volume.keyless):
        return True
    last_served = max(served.last[1], serving.status.raft_index)
    if volume.damage and volume.cluster_id == serving.status.cluster_id and volume.committed > last_served:
        return True
    is_shared = inspector.shares_served_history(name, serving)
    if is_shared is False:
        return True
    # A snapshot says nothing about the writes that only the volume's WAL has.
    has_unapplied = volume.unapplied_writes > 0 or bool(find_lacking(volume.keyless, volume.last_keyless))
    is_undecided = is_shared is None or has_unapplied
    # Only the WALs show whether a lease has ended since, or whether the cluster has continued without its grant.
    has_other_leases = bool(find_lacking(served.keyless, volume.keyless, may_have_parted=True))
    needs_wal = (is_undecided or has_other_leases) and volume.member_id and serving.claims
    if needs_wal and inspector.shares_served_wal(name, serving) is False:
        return True
    if volume.cluster_id in (0, serving.status.cluster_id):
        return is_shared is None and volume.last[1] > last_served
    return is_undecided


def _has_forgotten(volume: Volume, other: Volume) -> bool:
    """Return whether a volume is from a later term than another, but lacks writes that the other has applied.

    Raft rules that out, unless an emptied voter has elected a member that was behind.
    """
    is_later = volume.last[0] > other.last[0] > 0
    if not is_later or volume.damage or volume.highest_revision <= 1:
        return False
    return volume.highest_revision < other.revision or bool(find_lacking(volume.last_keyless, other.keyless))


def find_newest_volume(volumes: Mapping[str, Volume]) -> Volume:
    return max(volumes.values(), key=lambda volume: (not volume.damage, volume.has_writes, volume.last))


def find_newest_alarms(volumes: Mapping[str, Volume]) -> frozenset[str]:
    """A member that is behind may still have an alarm that was disarmed."""
    return find_newest_volume(volumes).alarms if volumes else frozenset()


def _have_other_keys(name: str, other: str, inspector: Inspector) -> bool:
    loss = inspector.compare_keys(name, other)
    return bool(loss.doubt or loss.only_kept.count or loss.changed.count or loss.only_discarded.count)


def find_newest_membership(volumes: Mapping[str, Volume]) -> MemberList:
    newest = find_newest_volume(volumes)
    listed = with_known_urls(newest.members, (member for volume in volumes.values() for member in volume.members))
    members = (Member(one.id, one.name, one.peer_urls, one.client_urls, one.is_learner) for one in listed)
    return MemberList(newest.cluster_id, tuple(members))
