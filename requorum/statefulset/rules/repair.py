"""Plan the work for a cluster that has quorum.

Invariant: a member's data is discarded only if the serving cluster has all of it, or the operator has accepted its loss.
Emptied pods can bootstrap a cluster with the old ID, and the failed member then has the only copy of the real data.
"""

from collections.abc import Iterator, Sequence
from dataclasses import replace

from requorum.common import invocation
from requorum.common.consent import Consent
from requorum.common.decisions import Decisions
from requorum.common.problems import Problem, RefusalError, refuse_if
from requorum.common.text import size
from requorum.common.wording import command, lines
from requorum.etcd.alarms import CORRUPT, NOSPACE, suggest_quota, warn_of_quota
from requorum.etcd.api.responses import MemberList
from requorum.etcd.storage.keyless import find_lacking
from requorum.etcd.storage.membership import quorum_of
from requorum.etcd.survival.decision import Decision, Question, Terms, decide
from requorum.remote.probes.space import SEGMENT
from requorum.run.choices import describe_keyless
from requorum.run.damage import describe_damaged_source
from requorum.statefulset.facts.marker import Replacement
from requorum.statefulset.facts.survey import Replica, Survey, names_of
from requorum.statefulset.facts.volume import Volume
from requorum.statefulset.rules.causes import explain_failure, find_data_fault, needs_new_pod
from requorum.statefulset.rules.fence import fence_after_repair, is_earlier_cluster, is_given_up, postpone_cut_off_joins
from requorum.statefulset.rules.histories import (
    PodComparison,
    ServedComparison,
    has_other_writes,
    record_serving,
    record_volume,
)
from requorum.statefulset.rules.members import (
    Examined,
    ask_among_volumes,
    check_members_without_pod,
    check_served_data,
    compare_choices,
    examine_members,
    find_members_without_pod,
)
from requorum.statefulset.rules.names import check_names_at_start
from requorum.statefulset.rules.probes import find_fatal_alarm, is_waiting_needlessly
from requorum.statefulset.rules.quota import is_full
from requorum.statefulset.rules.traps import check_start_without_quorum, check_storage, check_volume_room
from requorum.statefulset.rules.work import Inspector, Work

_OTHER_HISTORY = "It has another history."
_REQUESTED = "You have asked for that."


def plan_repair(survey: Survey, decisions: Decisions, inspector: Inspector) -> Work | None:
    """Return the work, or None if it takes a rebuild. Raises RefusalError."""
    if _has_alarm_for_rebuild(survey):
        return None
    history = _choose_history(survey, decisions, inspector)
    if not history:  # Only a rebuild can keep the data of a survivor that does not serve.
        return None
    # Going back to the data from before a fence loses every later write, and the rebuild states that loss.
    if is_earlier_cluster(survey, history):
        return None
    cluster = history[0].members or survey.members
    replacements = list(_replace_serving(survey, history, decisions))
    kept = _keep_quorum(survey, history, replacements, cluster)
    if kept is None:
        return None
    refuse_if(check_members_without_pod(survey, cluster.members, decisions))

    examined = examine_members(survey, survey.failed, decisions, inspector)
    remedies = _choose_remedies(survey, examined, kept, cluster, decisions, inspector)
    if remedies is None:
        return None
    work = replace(
        examined.add_to(remedies),
        frees_space=any(replica.has_alarm(NOSPACE) for replica in kept),
        replacements=(*replacements, *remedies.replacements),
        disarms_corrupt=any(replica.has_alarm(CORRUPT) for replica in kept),
        kept=(*names_of(kept), *remedies.start),
        lost=examined.lost,
    )
    if work.frees_space:
        data = inspector.served(kept[0])
        work = replace(work, usage=data.usage)
        refuse_if(check_quota(kept, data, inspector))
        if _is_stuck_at_old_quota(survey, kept, data):
            return None
    refuse_if(_check_start_script(survey, work, kept))
    refuse_if(_check_sole_source(survey, work, inspector))
    largest_size = max(replica.status.db_bytes for replica in kept if replica.status)
    return complete_repair(survey, work, cluster, largest_size, inspector)


def _has_alarm_for_rebuild(survey: Survey) -> bool:
    """Return whether a probe would stop the members before a repair has ended their alarm.

    A rebuild replaces the pods, so it is an alternative only if all of them keep their data in claims.
    """
    return bool(find_fatal_alarm(survey)) and all(replica.claims for replica in survey.replicas.values())


def _choose_history(survey: Survey, decisions: Decisions, inspector: Inspector) -> Sequence[Replica]:
    """Return the serving members whose data is kept; none if the survivor is not among them."""
    if len(survey.histories) == 1:
        return survey.histories[0]
    groups = {group[0].name: group for group in survey.histories}
    served = {name: _read_served(group, inspector) for name, group in groups.items()}
    records = []
    for name, group in groups.items():
        record = record_serving(group, served[name], served.values())
        records.append(replace(record, quorum=name, is_loss_accepted=_was_chosen_against(survey, group)))
    decision = decide(records, PodComparison(inspector), Terms(Consent(decisions)))
    if decision.survivor:
        return groups[decision.survivor.name]
    if decisions.survivor and decisions.survivor not in names_of(survey.serving):
        return []
    raise RefusalError(check_served_data(survey, compare_choices(groups, inspector), decision.flags))


def _read_served(group: Sequence[Replica], inspector: Inspector) -> Volume:
    """Return what some members serve. A snapshot cannot start by itself, which is no damage."""
    return replace(inspector.served(group[0]), damage=())


def _was_chosen_against(survey: Survey, group: Sequence[Replica]) -> bool:
    """Return whether an interrupted repair or a fence records the choice of another serving cluster over these members."""
    discarded = {replacement.pod for replacement in survey.replacements if replacement.discards_writes}
    rivals = [replica for replica in survey.serving if replica not in group]
    for name in names_of(group):
        if name not in discarded and not any(is_given_up(survey, name, rival) for rival in rivals):
            return False
    return True


def _replace_serving(survey: Survey, history: Sequence[Replica], decisions: Decisions) -> Iterator[Replacement]:
    """Yield the replacements of members that serve: those of another history, and those that `--replace` names."""
    begun = {replacement.pod: replacement.old_id for replacement in survey.replacements}
    for replica in survey.serving:
        member_id = f"{replica.status.member_id:x}" if replica.status else ""
        if replica not in history:
            yield Replacement(replica.name, _OTHER_HISTORY, member_id, discards_writes=True)
        elif replica.name in decisions.replace:
            # A resumed run has the same flag, which must not replace the new member too.
            is_replaced_already = begun.get(replica.name, member_id) != member_id
            if not is_replaced_already:
                yield Replacement(replica.name, _REQUESTED, member_id)


def _keep_quorum(
    survey: Survey, history: Sequence[Replica], replacements: Sequence[Replacement], cluster: MemberList
) -> list[Replica] | None:
    """Return the members that serve throughout the repair. etcd replaces a member only while it has quorum.

    Returns None if a minority's history was chosen, which takes a rebuild. Raises RefusalError if `--replace` leaves
    too few members.
    """
    replaced = {replacement.pod for replacement in replacements}
    kept = [replica for replica in history if replica.name not in replaced]
    if len(kept) >= cluster.quorum:
        return kept
    if len(survey.histories) > 1:
        return None
    if replacements:
        summary = f"Only {len(kept)} of {len(cluster.voters)} voters would serve during the replacement."
        without = replace(invocation.current().decisions, replace=())
        remedy = lines(
            "A cluster of one or two members cannot spare any. Run without `--replace` first:",
            command(invocation.instead("plan", without)),
        )
        raise RefusalError([Problem("quorum-depends-on-replaced-member", "", summary, remedy)])
    # Even one linearizable read is evidence of a quorum, although the other voters have not answered.
    return kept


def _choose_remedies(
    survey: Survey,
    examined: Examined,
    kept: Sequence[Replica],
    cluster: MemberList,
    decisions: Decisions,
    inspector: Inspector,
) -> Work | None:
    """Decide for each failed member whether it keeps its data. The first rule that applies to it wins.

    Returns None if its data is to replace the serving cluster's. Raises RefusalError.
    """
    # If several volumes have other writes, the operator is asked about the newest.
    newest_first = sorted(examined.volumes.items(), key=lambda item: item[1].extent, reverse=True)
    examined = replace(examined, volumes=dict(newest_first))
    decision = _compare_with_cluster(survey, examined, kept, decisions, inspector)
    is_quorum_discarded = decision.kept is not None and not decision.kept.is_serving
    if is_quorum_discarded and decision.question is not Question.HISTORY:
        return None  # The rebuild asks about anything else.
    if decision.question:
        raise RefusalError([_ask_for_survivor(decision, kept[0], inspector)])
    if decision.needs_salvage:
        return None
    discarded = [record.name for record in (*decision.later, *decision.discarded)]
    start = []
    replacements = []
    abandoned = []
    unexplained = []
    for name, volume in examined.volumes.items():
        replica = survey.replicas[name]
        fault = find_data_fault(replica, volume, cluster, has_writes=kept[0].revision > 1)
        old_id = f"{volume.member_id:x}"
        begun = _find_begun_replacements(survey, name)
        if _is_being_discarded(survey, examined, name):
            # An interrupted run has already settled that these writes are discarded.
            replacements += begun
        elif name in discarded:
            if name in examined.lost:
                abandoned.append(name)
            else:
                replacements.append(Replacement(name, _OTHER_HISTORY, old_id, discards_writes=True))
        elif name in examined.lost:
            # Its pod cannot start, so it can be neither started nor replaced.
            continue
        elif begun:
            # From here on, the volume shows no write that the serving cluster lacks, so no choice is needed.
            replacements += begun
        elif fault or name in decisions.replace:
            replacements.append(Replacement(name, fault or _REQUESTED, old_id))
        elif _can_start_help(survey, replica):
            start.append(name)
        else:
            # Nothing blames the data, and a new member would meet an outside cause too.
            unexplained.append(explain_failure(survey, replica))
    if unexplained:
        refuse_if([*unexplained, *check_names_at_start(survey, inspector)], may_pass=True)
    replacements.sort(key=lambda replacement: replacement.pod)
    return Work(start=tuple(sorted(start)), replacements=tuple(replacements), abandoned=tuple(abandoned))


def _compare_with_cluster(
    survey: Survey, examined: Examined, kept: Sequence[Replica], decisions: Decisions, inspector: Inspector
) -> Decision[Volume]:
    """Return what becomes of the failed members' writes that the serving cluster lacks."""
    rivals = {}
    for name, volume in examined.volumes.items():
        if not _is_being_discarded(survey, examined, name) and has_other_writes(name, volume, kept[0], inspector):
            rivals[name] = volume
    if not rivals:
        return Decision()
    records = [record_serving(kept, _read_served(kept, inspector), rivals.values())]
    for name, volume in rivals.items():
        # Naming a fenced pod reverses the earlier choice.
        is_fenced_out = is_given_up(survey, name, kept[0]) and name != decisions.survivor
        records.append(replace(record_volume(name, volume), is_given_up=is_fenced_out))
    return decide(records, ServedComparison(inspector), Terms(Consent(decisions)))


def _is_being_discarded(survey: Survey, examined: Examined, name: str) -> bool:
    begun = _find_begun_replacements(survey, name)
    return name not in examined.lost and any(replacement.discards_writes for replacement in begun)


def _find_begun_replacements(survey: Survey, name: str) -> list[Replacement]:
    return [replacement for replacement in survey.replacements if replacement.pod == name]


def _can_start_help(survey: Survey, replica: Replica) -> bool:
    """Return whether a new pod may serve with the data that the member has."""
    # A volume that is still full has been refused before, so this one has been enlarged since.
    if replica.log.is_out_of_space:
        return True
    return needs_new_pod(survey, replica) or is_waiting_needlessly(survey, replica)


def _ask_for_survivor(decision: Decision[Volume], serving: Replica, inspector: Inspector) -> Problem:
    """Return the choice between the serving cluster and a volume: the advised one, or else the newest."""
    rivals = {}
    for history in decision.histories:
        rivals.update({record.name: record.source for record in history.records if not record.is_serving})
    name = decision.flags.survivor
    if name not in rivals:
        name = max(rivals, key=lambda pod: rivals[pod].extent)
    volume = rivals[name]
    served = inspector.served(serving)
    finding = f"The volume of {name} may have writes that the serving cluster lacks. That cluster may be a new one."
    if inspector.is_ahead_of(name, serving.name):
        finding = f"The volume of {name} has writes that the serving cluster lacks."
    lacking = find_lacking(served.keyless, volume.keyless)
    if lacking:
        finding = lines(finding, describe_keyless(serving.name, name, lacking))
    volumes = {name: volume, serving.name: served}
    return ask_among_volumes(finding, volumes, compare_choices(volumes, inspector), decision.flags)


def _is_stuck_at_old_quota(survey: Survey, kept: Sequence[Replica], data: Volume) -> bool:
    """Return whether the current keys fill the quota with which a pod was started.

    The template has a higher quota, but the alarm keeps the new pods unready and stalls the rollout.
    """
    return any(is_full(data.live_size, survey.workload.settings(replica.name, replica.pod)) for replica in kept)


def _check_start_script(survey: Survey, work: Work, kept: Sequence[Replica]) -> Iterator[Problem]:
    """Yield a problem if a pod that this work starts could restore an old snapshot."""
    # A new member has no data to lose, and Bitnami's start script restores nothing beside a healthy majority.
    is_join_safe = not survey.has_restore_list and len(kept) >= quorum_of(len(survey.replicas))
    if work.start or (work.replacements and not is_join_safe):
        yield from check_start_without_quorum(survey)


def _check_sole_source(survey: Survey, work: Work, inspector: Inspector) -> Iterator[Problem]:
    """Yield a problem if new members would copy a damaged database. Several kept members are compared with each other."""
    if len(work.kept) > 1 or not work.replacements:
        return
    source = survey.replicas[work.kept[0]]
    # The data of an unfinished rebuild is a verified snapshot. Without a claim, no other pod can read the WAL.
    if survey.rebuild or not source.claims:
        return
    damage = inspector.find_served_damage(source)
    if damage:
        yield describe_damaged_source(source.name, damage)


def complete_repair(survey: Survey, work: Work, cluster: MemberList, database_size: int, inspector: Inspector) -> Work:
    """Return the work with the members to remove. Raises RefusalError unless the new members have room."""
    work = fence_after_repair(survey, postpone_cut_off_joins(survey, work), cluster)
    joiners = [survey.replicas[name] for name in work.replaced]
    refuse_if(check_storage(survey, joiners))
    problems = []
    for name, room in inspector.rooms(joiners).items():
        # The old files stay on the volume, beside the new database and two files of the WAL.
        problems += check_volume_room(survey.replicas[name], room, database_size + 2 * SEGMENT, "a new member")
    refuse_if(problems)

    removals = find_members_without_pod(survey, cluster.members)
    work = replace(work, strangers=tuple(member.id for member in removals))
    if work.repairs:  # etcd adds no member while a voter is down, and a returning one would raise its alarm again.
        for name in work.lost:
            removals += filter(survey.replicas[name].is_listed_as, cluster.members)
    return replace(work, removals=tuple(member.id for member in removals))


def check_live_size(replica: Replica, data: Volume, *, can_delete_keys: bool) -> Iterator[Problem]:
    """Yield a problem if the current keys alone are known to fill the quota."""
    if is_full(data.live_size, replica.settings):
        summary = (
            f"The current keys need about {size(data.live_size)}, and the quota is {size(replica.settings.quota)}."
        )
        quota = suggest_quota(data.live_size)
        higher_quota = f"`quota-backend-bytes` to {quota} in the StatefulSet"
        remedy = "Delete keys that you do not need, and rerun."
        if replica.claims:  # A new template replaces the pods, and any emptyDir with them.
            if can_delete_keys:
                remedy += f" You can instead set {higher_quota}."
            else:
                remedy = f"Set {higher_quota}, and rerun."
            remedy = lines(remedy, warn_of_quota(quota))
        yield Problem("quota-full", "", summary, remedy)


def check_quota(kept: Sequence[Replica], data: Volume, inspector: Inspector) -> Iterator[Problem]:
    """Yield what keeps a compaction and a defragmentation from ending the NOSPACE alarm."""
    yield from check_live_size(kept[0], data, can_delete_keys=any(replica.is_serving for replica in kept))
    rooms = inspector.rooms(kept)
    for replica in kept:
        if replica.name in rooms:
            yield from check_volume_room(replica, rooms[replica.name], data.live_size, "the defragmented database")
