"""Describe and compare the volumes for `decide`, and read the state of the cluster from the newest one."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from itertools import chain

from requorum.common.consent import Consent
from requorum.common.decisions import Decisions
from requorum.common.problems import Problem, RefusalError
from requorum.etcd.alarms import CORRUPT, NOSPACE
from requorum.etcd.api.responses import Member, MemberList
from requorum.etcd.storage.keyless import find_lacking
from requorum.etcd.storage.membership import with_known_urls
from requorum.etcd.storage.usage import Usage
from requorum.etcd.survival.comparison import NOT_COMPARED, Comparison, Shortfall
from requorum.etcd.survival.decision import Decision, Question, Terms, decide
from requorum.etcd.survival.histories import list_own
from requorum.etcd.survival.records import Record
from requorum.statefulset.facts.survey import Replica, Survey, names_of
from requorum.statefulset.facts.volume import Volume
from requorum.statefulset.rules.fence import find_given_up
from requorum.statefulset.rules.members import ask_among_volumes, compare_choices
from requorum.statefulset.rules.probes import find_fatal_alarm
from requorum.statefulset.rules.work import Inspector


def find_full_usage(volumes: Mapping[str, Volume]) -> Usage | None:
    """Return what fills the newest readable volume that has reached its quota."""
    full = [volume for volume in volumes.values() if volume.usage and NOSPACE in volume.alarms]
    if not full:
        return None
    return max(full, key=lambda volume: volume.revision).usage


def record_volume(name: str, volume: Volume) -> Record[Volume]:
    return Record(
        name,
        volume,
        stored=volume.stored,
        reach=volume.reach,
        cluster_id=volume.cluster_id,
        last=volume.last,
        committed=volume.committed,
        is_eligible=not volume.damage,
        is_damaged=bool(volume.damage),
        is_unreadable=bool(volume.damage),
    )


def find_discarded(
    survey: Survey, volumes: Mapping[str, Volume], decisions: Decisions, inspector: Inspector, *, is_restore: bool
) -> tuple[str, ...]:
    """Return the pods whose history is not the survivor's. Raises RefusalError if none is chosen among several."""
    if is_restore:  # The snapshot replaces every history, so there is none to choose.
        return ()
    given_up = find_given_up(survey, {pod: volume for pod, volume in volumes.items() if volume.has_writes}, decisions)
    quorums = {replica.name: number for number, group in enumerate(survey.histories) for replica in group}
    records = []
    for name in survey.replicas:
        volume = volumes.get(name, Volume())
        record = replace(record_volume(name, volume), has_writes=volume.has_writes, is_given_up=name in given_up)
        if name in quorums:
            record = replace(record, is_serving=True, quorum=quorums[name])
        records.append(record)
    has_alarm = find_fatal_alarm(survey, find_newest_alarms(volumes)) == CORRUPT
    compare = _VolumeComparison(survey, inspector, decisions.survivor, has_alarm)
    decision = decide(records, compare, Terms(Consent(decisions), is_name_enough=True))
    if decision.question is Question.HISTORY:
        raise RefusalError([_ask_for_history(decision, compare)])
    return tuple(record.name for record in decision.discarded)


def _ask_for_history(decision: Decision[Volume], compare: _VolumeComparison) -> Problem:
    recommended = decision.recommended
    volumes = {}
    newest = []
    complete = ""
    for history in decision.histories:
        own = list_own(history, decision.histories, compare)
        volumes.update({record.name: record.source for record in own})
        newest.append(own[0].name)
        if recommended and recommended.kept is history and recommended.others and not recommended.losing:
            complete = own[0].name
    volumes = dict(sorted(volumes.items()))
    return ask_among_volumes(
        "The volumes have different histories.", volumes, compare_choices(newest, compare.inspector), complete
    )


@dataclass
class _VolumeComparison(Comparison[Volume]):
    survey: Survey
    inspector: Inspector
    survivor: str
    has_corrupt_alarm: bool

    def find_conflict(self, history: Sequence[Record[Volume]], record: Record[Volume]) -> str:
        for member in history:
            if self._are_different(member, record):
                return f"{member.name} and {record.name} have different data."
        return ""

    def find_shortfall(self, kept: Record[Volume], other: Record[Volume]) -> Shortfall:
        return Shortfall() if self.inspector.is_ahead_of(kept.name, other.name) else NOT_COMPARED

    def _are_different(self, record: Record[Volume], other: Record[Volume]) -> bool:
        # The rebuild clears this alarm, which may be the only sign of a difference. The keys are therefore compared too.
        if self.has_corrupt_alarm and not (record.is_damaged or other.is_damaged):
            loss = self.inspector.compare_keys(record.name, other.name)
            if loss.doubt or loss.only_kept.count or loss.changed.count or loss.only_discarded.count:
                return True
        # Two serving members have been compared by their hashes at a common revision.
        if all(self.survey.replicas[pod.name].fingerprint for pod in (record, other)):
            return False
        # A fence separates two clusters, even though the later one was restored from the same keys.
        if (record.name in self.survey.fenced) != (other.name in self.survey.fenced):
            return True
        # An interrupted rebuild has stopped the members, so their hashes are gone. It must not merge what it had discarded.
        earlier = self.survey.uninstalled_rebuild
        discarded = earlier.discarded if earlier else ()
        if (record.name in discarded) != (other.name in discarded):
            return True
        if self._has_left_survivor_behind(record, other) or self._has_left_survivor_behind(other, record):
            return True
        return self.inspector.shares_history(record.name, other.name) is False

    def _has_left_survivor_behind(self, serving: Record[Volume], stopped: Record[Volume]) -> bool:
        """Return whether a serving member has gone on without some writes of the named survivor."""
        if stopped.name != self.survivor or stopped.is_serving or not serving.is_serving:
            return False
        # One member of each cluster is asked for a snapshot.
        first = next(group[0] for group in self.survey.histories if serving.name in names_of(group))
        # A WAL that has lost its database needs that of the members which it continues.
        if not stopped.stored.revision and self.inspector.is_ahead_of(stopped.name, first.name):
            return False
        return _has_other_writes(stopped.name, stopped.source, first, self.inspector)


@dataclass
class ServedComparison(Comparison[Volume]):
    """Compares volumes with a snapshot of a serving member."""

    serving: Replica
    inspector: Inspector

    def has_later_writes(self, record: Record[Volume], survivor: Record[Volume]) -> bool:
        return _has_other_writes(record.name, record.source, self.serving, self.inspector)


def _has_other_writes(name: str, volume: Volume, serving: Replica, inspector: Inspector) -> bool:
    """Return whether a volume may have acknowledged writes that a serving member lacks."""
    if not volume.has_writes or serving.status is None:
        return False
    served = inspector.served(serving)
    # An emptied voter can give a quorum to a member that is behind.
    if served.stored.lacks(volume.stored):
        return True
    # The serving store was never written to. Emptied pods bootstrap such a cluster, even with the old ID.
    if served.revision <= 1:
        return True
    # A damaged volume may show its committed writes only in its WAL. Indexes are comparable only within one cluster.
    is_same_cluster = volume.cluster_id == serving.status.cluster_id
    last_served = max(served.last[1], serving.status.raft_index)
    if volume.damage and is_same_cluster and volume.committed > last_served:
        return True
    # A new cluster can have overtaken the volume's revision with other writes.
    is_shared = inspector.shares_served_history(name, serving)  # None if they have nothing to compare.
    if is_shared is False:
        return True

    # A snapshot says nothing about the writes that only the volume's WAL has.
    has_unapplied = volume.unapplied_writes > 0 or volume.stored.lacks(volume.reach)
    is_undecided = is_shared is None or has_unapplied
    # Only the WALs show whether a lease has ended since, or whether the cluster has continued without its grant.
    has_other_leases = bool(find_lacking(served.keyless, volume.keyless, may_have_parted=True))
    if (is_undecided or has_other_leases) and _has_other_wal(name, volume, serving, inspector):
        return True
    # The volume may be from before a restore, which can have left out any write that was not compared.
    if volume.cluster_id and not is_same_cluster:
        return is_undecided
    # If the databases cannot be compared, a longer WAL is the only sign of later writes.
    return is_shared is None and volume.last[1] > last_served


def _has_other_wal(name: str, volume: Volume, serving: Replica, inspector: Inspector) -> bool:
    """Return whether a volume's WAL is known to contradict that of a serving member."""
    if not volume.member_id:  # The volume has no WAL.
        return False
    if not serving.claims:  # A reader can reach the serving member's WAL only on a claim.
        return False
    return inspector.shares_served_wal(name, serving) is False


def find_newest_volume(volumes: Mapping[str, Volume]) -> Volume:
    """Return the volume that knows best what the cluster was like.

    An intact volume with writes is preferred, because an empty, newly bootstrapped cluster can have a later term.
    """
    return max(volumes.values(), key=lambda volume: (not volume.damage, volume.has_writes, volume.last))


def find_newest_alarms(volumes: Mapping[str, Volume]) -> frozenset[str]:
    """Return the alarms of the newest volume. A member that is behind may still have one that was disarmed."""
    return find_newest_volume(volumes).alarms if volumes else frozenset()


def find_newest_membership(volumes: Mapping[str, Volume]) -> MemberList:
    """Return the member list of the newest volume. If it lacks a member's URLs, another volume supplies them."""
    newest = find_newest_volume(volumes)
    known = chain.from_iterable(volume.members for volume in volumes.values())
    members = []
    for listed in with_known_urls(newest.members, known):
        members.append(Member(listed.id, listed.name, listed.peer_urls, listed.client_urls, listed.is_learner))
    return MemberList(newest.cluster_id, tuple(members))
