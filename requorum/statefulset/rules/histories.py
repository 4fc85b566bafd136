"""Compare the volumes: which of them have a history that is discarded, and which has the newest data."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from enum import Enum, auto
from itertools import chain, combinations, permutations

from requorum.common.consent import Consent, LossKind
from requorum.common.decisions import Decisions
from requorum.common.problems import RefusalError
from requorum.etcd.alarms import CORRUPT, NOSPACE
from requorum.etcd.api.responses import Member, MemberList
from requorum.etcd.storage.keyless import find_lacking
from requorum.etcd.storage.membership import with_known_urls
from requorum.etcd.storage.usage import Usage
from requorum.statefulset.facts.survey import Replica, Survey, names_of
from requorum.statefulset.facts.volume import Volume
from requorum.statefulset.rules.fence import find_given_up
from requorum.statefulset.rules.members import (
    ask_among_volumes,
    compare_choices,
)
from requorum.statefulset.rules.probes import find_fatal_alarm
from requorum.statefulset.rules.work import Inspector


class _Comparison(Enum):
    """What the inspector has found by comparing two databases, or two WALs."""

    SHARED = auto()
    DIFFERENT = auto()
    UNKNOWN = auto()
    """They have nothing to compare, for example because one is unreadable."""

    @classmethod
    def of(cls, is_shared: bool | None) -> _Comparison:
        if is_shared is None:
            return cls.UNKNOWN
        return cls.SHARED if is_shared else cls.DIFFERENT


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
        outdated = _find_serving_without_writes_of(survey, chosen, candidates[chosen], inspector)
        contradicting += [pod for pod in outdated if pod in candidates]
        return (*given_up, *sorted(set(contradicting)))
    # Only the operator chooses between histories. Even the one with the higher revision may be a new cluster.
    if conflicts or len(survey.histories) > 1:
        choices = compare_choices(_find_newest_of_each_history(candidates, conflicts), inspector)
        complete = _find_complete(candidates, conflicts, inspector)
        raise RefusalError([ask_among_volumes("The volumes have different histories.", candidates, choices, complete)])
    return given_up


def _find_serving_without_writes_of(survey: Survey, survivor: str, volume: Volume, inspector: Inspector) -> list[str]:
    """Return the serving pods that have gone on without some writes of a stopped survivor."""
    if survey.replicas[survivor].is_serving:  # Its fingerprint has already been compared with theirs.
        return []
    pods: list[str] = []
    for history in survey.histories:
        # A WAL that has lost its database needs that of the members which it continues.
        if not volume.revision and inspector.is_ahead_of(survivor, history[0].name):
            continue
        if has_other_writes(survivor, volume, history[0], inspector):
            pods += names_of(history)
    return pods


def _find_complete(volumes: Mapping[str, Volume], conflicts: Sequence[set[str]], inspector: Inspector) -> str:
    """Return the pod that has every write of the pods that it contradicts; empty if there is none."""
    if not conflicts:
        return ""
    newest = max(volumes, key=lambda pod: (volumes[pod].revision, volumes[pod].last[1]))
    # If two other pods contradict each other, the newest cannot have the writes of both.
    if any(newest not in conflict for conflict in conflicts):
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
    """Return one pod for each side of the conflicts. An intact volume is preferred, and then a higher revision."""
    in_conflict = set().union(*conflicts)
    disputed = [pod for pod in volumes if pod in in_conflict]
    newest: list[str] = []
    for pod in sorted(disputed, key=lambda pod: (bool(volumes[pod].damage), -volumes[pod].highest_revision)):
        if all({pod, other} in conflicts for other in newest):
            newest.append(pod)
    return newest


def _are_in_conflict(survey: Survey, name: str, other: str, inspector: Inspector) -> bool:
    # Two serving members have been compared by their hashes at a common revision.
    fingerprints = {survey.replicas[pod].fingerprint for pod in (name, other)}
    if None not in fingerprints:
        return len(fingerprints) > 1
    # A fence separates two clusters, even though the later one was restored from the same keys.
    if (name in survey.fenced) != (other in survey.fenced):
        return True
    # An interrupted rebuild has stopped the members, so their hashes are gone. It must not merge what it had discarded.
    earlier = survey.rebuild
    discarded = earlier.discarded if earlier and earlier.stage == "stopping" else ()
    if (name in discarded) != (other in discarded):
        return True
    return _Comparison.of(inspector.shares_history(name, other)) is _Comparison.DIFFERENT


def has_other_writes(name: str, volume: Volume, serving: Replica, inspector: Inspector) -> bool:
    """Return whether a volume may have acknowledged writes that a serving member lacks."""
    if not volume.has_writes or serving.status is None:
        return False
    served = inspector.served(serving)
    # An emptied voter can give a quorum to a member that is behind.
    if volume.revision > served.revision:
        return True
    # The serving store was never written to. Emptied pods bootstrap such a cluster, even with the old ID.
    if served.revision <= 1:
        return True
    # A change of users, roles or leases does not raise the revision.
    if find_lacking(served.keyless, volume.keyless):
        return True
    # A damaged volume may show its committed writes only in its WAL. Indexes are comparable only within one cluster.
    is_same_cluster = volume.cluster_id == serving.status.cluster_id
    last_served = max(served.last[1], serving.status.raft_index)
    if volume.damage and is_same_cluster and volume.committed > last_served:
        return True
    # A new cluster can have overtaken the volume's revision with other writes.
    databases = _Comparison.of(inspector.shares_served_history(name, serving))
    if databases is _Comparison.DIFFERENT:
        return True

    # A snapshot says nothing about the writes that only the volume's WAL has.
    has_unapplied = volume.unapplied_writes > 0 or bool(find_lacking(volume.keyless, volume.last_keyless))
    is_undecided = databases is _Comparison.UNKNOWN or has_unapplied
    # Only the WALs show whether a lease has ended since, or whether the cluster has continued without its grant.
    has_other_leases = bool(find_lacking(served.keyless, volume.keyless, may_have_parted=True))
    if (is_undecided or has_other_leases) and _has_other_wal(name, volume, serving, inspector):
        return True
    # The volume may be from before a restore, which can have left out any write that was not compared.
    if volume.cluster_id and not is_same_cluster:
        return is_undecided
    # If the databases cannot be compared, a longer WAL is the only sign of later writes.
    return databases is _Comparison.UNKNOWN and volume.last[1] > last_served


def _has_other_wal(name: str, volume: Volume, serving: Replica, inspector: Inspector) -> bool:
    """Return whether a volume's WAL is known to contradict that of a serving member."""
    if not volume.member_id:  # The volume has no WAL.
        return False
    if not serving.claims:  # A reader can reach the serving member's WAL only on a claim.
        return False
    return _Comparison.of(inspector.shares_served_wal(name, serving)) is _Comparison.DIFFERENT


def _has_forgotten(volume: Volume, other: Volume) -> bool:
    """Return whether a volume is from a later term than another, but lacks writes that the other has applied.

    Raft rules that out, unless an emptied voter has elected a member that was behind.
    """
    term = volume.last[0]
    other_term = other.last[0]
    if not other_term:  # That term is unknown.
        return False
    # A member that has seen no later election may simply lag.
    if term <= other_term:
        return False
    # The writes may be in the part of its files that cannot be read.
    if volume.damage:
        return False
    # Its revision is unknown, or it is empty. Neither is a history of its own.
    if volume.highest_revision <= 1:
        return False
    return volume.highest_revision < other.revision or bool(find_lacking(volume.last_keyless, other.keyless))


def find_newest_volume(volumes: Mapping[str, Volume]) -> Volume:
    """Return the volume that knows best what the cluster was like.

    An intact volume with writes is preferred, because an empty, newly bootstrapped cluster can have a later term.
    """
    return max(volumes.values(), key=lambda volume: (not volume.damage, volume.has_writes, volume.last))


def find_newest_alarms(volumes: Mapping[str, Volume]) -> frozenset[str]:
    """Return the alarms of the newest volume. A member that is behind may still have one that was disarmed."""
    return find_newest_volume(volumes).alarms if volumes else frozenset()


def _have_other_keys(name: str, other: str, inspector: Inspector) -> bool:
    loss = inspector.compare_keys(name, other)
    if loss.doubt:  # Keys that could not be compared are not known to be the same.
        return True
    return bool(loss.only_kept.count or loss.changed.count or loss.only_discarded.count)


def find_newest_membership(volumes: Mapping[str, Volume]) -> MemberList:
    """Return the member list of the newest volume. If it lacks a member's URLs, another volume supplies them."""
    newest = find_newest_volume(volumes)
    known = chain.from_iterable(volume.members for volume in volumes.values())
    members = []
    for listed in with_known_urls(newest.members, known):
        members.append(Member(listed.id, listed.name, listed.peer_urls, listed.client_urls, listed.is_learner))
    return MemberList(newest.cluster_id, tuple(members))
