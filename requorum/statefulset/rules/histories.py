"""Describe and compare the volumes for `decide`, and read the state of the cluster from the newest one."""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from itertools import chain

from requorum.common.consent import Consent
from requorum.common.decisions import Decisions
from requorum.common.problems import Evidence, Problem, RefusalError
from requorum.common.wording import lines, rerun_with
from requorum.etcd.alarms import CORRUPT, NOSPACE
from requorum.etcd.api.responses import Member, MemberList
from requorum.etcd.storage.keyless import find_lacking
from requorum.etcd.storage.membership import with_known_urls
from requorum.etcd.storage.usage import Usage
from requorum.etcd.survival.comparison import NOT_COMPARED, Comparison, Link, Shortfall
from requorum.etcd.survival.decision import Decision, Question, Terms, decide
from requorum.etcd.survival.histories import list_own
from requorum.etcd.survival.records import History, Record
from requorum.run.choices import describe_empty_survivor
from requorum.statefulset.facts.marker import PLAIN_RESTORE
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
        has_writes=volume.has_writes,
        is_serving=False,
        is_eligible=not volume.damage,
        is_damaged=bool(volume.damage),
        is_unreadable=bool(volume.damage),
    )


def record_serving(group: Sequence[Replica], volume: Volume, rivals: Iterable[Volume]) -> Record[Volume]:
    """Describe members that serve the same data. Clients may write to it at any time, so it is always a history.

    It counts as blank only beside data with a known write. Otherwise the operator could not choose it over mere damage.
    """
    has_rival = any(rival.revision > 1 or rival.unapplied_writes for rival in rivals)
    return replace(
        record_volume(group[0].name, volume),
        aliases=names_of(group[1:]),
        has_writes=True,
        is_serving=True,
        is_disputed=any(replica.has_alarm(CORRUPT) for replica in group),
        is_blank=has_rival and not volume.has_writes,
    )


def find_discarded(
    survey: Survey, volumes: Mapping[str, Volume], decisions: Decisions, inspector: Inspector, request: str
) -> tuple[str, ...]:
    """Return the pods whose history is not the survivor's. Raises RefusalError if the operator has to decide."""
    if request.startswith(PLAIN_RESTORE):  # The snapshot replaces every history, so there is none to choose.
        return ()
    given_up = find_given_up(survey, {pod: volume for pod, volume in volumes.items() if volume.has_writes}, decisions)
    quorums = {replica.name: number for number, group in enumerate(survey.histories) for replica in group}
    begun = survey.uninstalled_rebuild
    accepted = begun.discarded if begun else ()
    records = []
    for name, replica in survey.replicas.items():
        volume = volumes.get(name, Volume())
        record = record_volume(name, volume)
        if name in quorums:
            record = replace(record_serving([replica], volume, volumes.values()), quorum=quorums[name])
        records.append(replace(record, is_given_up=name in given_up, is_loss_accepted=name in accepted))
    has_alarm = find_fatal_alarm(survey, find_newest_alarms(volumes)) == CORRUPT
    compare = _VolumeComparison(inspector, survey, decisions.survivor, has_alarm)
    decision = decide(records, compare, Terms(Consent(decisions)))
    if decision.question is Question.HISTORY:
        raise RefusalError([_ask_for_history(decision, compare)])
    # The operator has asked for a replay, has confirmed an interrupted run, or was asked while members served.
    is_settled = request or survey.marker or (decision.survivor and decision.survivor.is_serving)
    if decision.question is Question.NOT_ELIGIBLE and not is_settled:
        raise RefusalError([describe_empty_survivor(decisions.survivor, decision.flags)])
    if decision.subject and decision.survivor and not is_settled:
        raise RefusalError([_ask_for_salvage(decision.subject, decision.survivor, decision.flags)])
    return tuple(record.name for record in decision.discarded)


def _ask_for_salvage(damaged: Record[Volume], survivor: Record[Volume], advised: Decisions) -> Problem:
    summary = lines(f"It cannot start, but it has writes that {survivor.name} lacks.", *damaged.source.damage[:1])
    remedy = f"To keep the data of {damaged.name}, {rerun_with(advised)}. Requorum rebuilds the cluster with it."
    return Problem("damaged-member-ahead", damaged.name, summary, remedy, advised, Evidence.DAMAGED_DATA)


def _ask_for_history(decision: Decision[Volume], compare: _VolumeComparison) -> Problem:
    volumes = {}
    newest = []
    for history in decision.histories:
        own = list_own(history, decision.histories, compare)
        volumes.update({record.name: record.source for record in own})
        newest.append(own[0].name)
    volumes = dict(sorted(volumes.items()))
    choices = compare_choices(newest, compare.inspector)
    return ask_among_volumes("The volumes have different histories.", volumes, choices, decision.flags)


@dataclass
class PodComparison(Comparison[Volume]):
    """What holds for any two pods of a StatefulSet. It is unknown which of two histories was bootstrapped later."""

    inspector: Inspector

    def link(self, newer: Record[Volume], older: Record[Volume]) -> Link:
        return Link.SHOWN  # `find_conflict` has already ruled out another history.

    def find_shortfall(self, kept: Record[Volume], other: Record[Volume]) -> Shortfall:
        if not kept.is_serving and self.inspector.is_ahead_of(kept.name, other.name):
            return Shortfall()
        # A store at revision 1 has never had a key. A start script may have added the users that the kept data has too.
        is_comparable = kept.reach.keyless and other.reach.keyless
        if is_comparable and other.reach.revision == 1 < kept.reach.revision and not kept.reach.lacks(other.reach):
            return Shortfall()
        return NOT_COMPARED

    def is_unrelated(self, other: History[Volume], kept: History[Volume], others: Sequence[History[Volume]]) -> bool:
        return False  # Every pod is meant to be a member of this cluster.

    def find_conflict(self, history: Sequence[Record[Volume]], record: Record[Volume]) -> str:
        for member in history:
            if self._are_different(member, record):
                return f"{member.name} and {record.name} have different data."
        return ""

    def _are_different(self, record: Record[Volume], other: Record[Volume]) -> bool:
        """Return whether two pods have different histories. Without a comparison, they count as different."""
        return True


@dataclass
class _VolumeComparison(PodComparison):
    survey: Survey
    survivor: str
    has_corrupt_alarm: bool

    def has_later_writes(self, record: Record[Volume], survivor: Record[Volume]) -> bool:
        return survivor.lacks(record)

    def _are_different(self, record: Record[Volume], other: Record[Volume]) -> bool:
        if record.is_blank != other.is_blank:
            return True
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
        return has_other_writes(stopped.name, stopped.source, first, self.inspector)


@dataclass
class ServedComparison(PodComparison):
    """Compares a serving cluster with the volumes for which `has_other_writes` holds."""

    def _are_different(self, record: Record[Volume], other: Record[Volume]) -> bool:
        stopped, rival = sorted((record, other), key=lambda copy: copy.is_serving)
        if not rival.is_serving:
            return self.inspector.shares_history(stopped.name, rival.name) is False
        return rival.is_blank or not self.inspector.is_ahead_of(stopped.name, rival.name)


def has_other_writes(name: str, volume: Volume, serving: Replica, inspector: Inspector) -> bool:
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
