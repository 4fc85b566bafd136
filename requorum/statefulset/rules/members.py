"""Gather the evidence about members, and ask for the decisions that concern them."""

from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from itertools import permutations

from requorum.common import invocation
from requorum.common.consent import Consent, LossKind, flags_for
from requorum.common.decisions import UNDECIDED, Decisions
from requorum.common.problems import Evidence, Problem, refuse_if
from requorum.common.text import plural
from requorum.common.wording import command, lines, rerun_with
from requorum.etcd.alarms import NOSPACE
from requorum.etcd.api.responses import Member
from requorum.etcd.storage.key_loss import KeyLoss
from requorum.run.choices import describe_choice
from requorum.statefulset.facts.survey import Replica, Survey, names_of
from requorum.statefulset.facts.volume import NearbyData, Volume
from requorum.statefulset.rules.causes import LASTING, MOUNT_OBSTACLES, find_full_volume, find_pod_cause
from requorum.statefulset.rules.certificates import check_certificates_fit
from requorum.statefulset.rules.misplaced import check_misplaced_data, find_misplaced_data
from requorum.statefulset.rules.names import check_dns
from requorum.statefulset.rules.pod_files import check_certificates
from requorum.statefulset.rules.traps import check_settings, check_storage, check_version, find_unknown_settings
from requorum.statefulset.rules.work import Inspector, Work


@dataclass(frozen=True)
class Examined:
    volumes: dict[str, Volume]
    """Every volume that could be read, also if its pod is lost."""
    lost: tuple[str, ...]
    """The members that are declared lost, and whose pods cannot start."""
    unread: tuple[str, ...] = ()
    """See `Work.unread`."""
    misplaced: tuple[tuple[str, NearbyData], ...] = ()
    """See `Work.misplaced`."""

    def add_to(self, work: Work) -> Work:
        """Return the work with the data that it leaves unread or gives up."""
        return replace(work, unread=self.unread, misplaced=self.misplaced)


def examine_members(
    survey: Survey,
    replicas: Sequence[Replica],
    decisions: Decisions,
    inspector: Inspector,
    unfit: Collection[str] = (),
) -> Examined:
    """Read the volumes of some members. Raises RefusalError if a cause outside etcd has to be removed first.

    The pods in `unfit` are known to have no data. They stay out like lost ones, so their causes do not matter.
    """
    refuse_if(check_storage(survey, replicas))

    # The pods come first, because no reader can start where a node is unreachable or a claim has no volume.
    lost = (*_find_just_fenced(survey, replicas), *unfit)
    failed = [replica for replica in replicas if not replica.is_serving and replica.name not in lost]
    pod_causes = list(filter(None, (find_pod_cause(survey, replica) for replica in failed)))
    lost_volumes = _read_stuck_pods(survey, pod_causes, decisions, inspector)
    if unfit:
        lost_volumes |= inspector.volumes([survey.replicas[name] for name in unfit])
    declared_lost = list(filter(Consent(decisions).is_lost, survey.replicas))
    if decisions.survivor in lost_volumes and _is_unschedulable(survey.replicas[decisions.survivor]):
        # `--lost` cannot name the survivor. Its data is kept, and the cluster is recovered without its pod.
        declared_lost.append(decisions.survivor)
    lost += _require_no_causes(survey, pod_causes, declared_lost, readable=lost_volumes)
    left_out = _find_left_out_by_rebuild(survey, replicas, decisions)
    # Members that cannot resolve each other have no quorum, and rebuilt ones would have none either.
    refuse_if(check_dns(survey), may_pass=True)

    volumes = inspector.volumes([replica for replica in replicas if replica.name not in lost])
    _require_usable_certificates(survey, volumes)
    lost += _require_no_causes(survey, _list_volume_causes(survey, volumes), declared_lost)

    # The volume of a lost pod counts too, because it may have the newest data.
    readable = {name: volume for name, volume in sorted((volumes | lost_volumes).items()) if not volume.obstacle}
    misplaced = find_misplaced_data(survey, readable, inspector)
    refuse_if(check_misplaced_data(survey, misplaced, decisions, inspector))
    # The run that fenced a pod has already stated that loss.
    unread = tuple(name for name in lost if name not in readable and name not in survey.fenced)
    return Examined(readable, tuple(dict.fromkeys((*lost, *left_out))), unread, misplaced)


def _require_usable_certificates(survey: Survey, volumes: Mapping[str, Volume]) -> None:
    """Raise RefusalError for a faulty certificate. A new or restored member would start with the same one."""
    invalid = []
    for name, volume in volumes.items():
        if volume.certificates:
            invalid += check_certificates(name, volume.certificates)
    refuse_if([*invalid, *check_certificates_fit(survey, volumes)])


def _list_volume_causes(survey: Survey, volumes: Mapping[str, Volume]) -> list[Problem]:
    """Return a problem for each volume that is unreadable or full. Raises RefusalError if etcd is too old."""
    causes = []
    for name, volume in volumes.items():
        causes.append(volume.obstacle)
        if volume.listing:
            refuse_if(check_version(name, volume.listing.version))
            causes.append(find_full_volume(survey.replicas[name], volume.listing.room))
    return [cause for cause in causes if cause]


def _read_stuck_pods(
    survey: Survey, causes: Sequence[Problem], decisions: Decisions, inspector: Inspector
) -> dict[str, Volume]:
    """Return the readable volumes of the pods that are stuck, if those are declared lost or could be.

    A pod can lack a node or a Secret while nothing is wrong with its volume.
    """
    stuck = []
    for cause in causes:
        if cause.code != "volume-not-mounted":
            continue
        if cause.host in survey.fenced:  # An earlier run has already chosen against its data.
            continue
        is_named = cause.host in (*decisions.lost, decisions.survivor)
        if is_named or _may_give_up(survey, causes):
            stuck.append(survey.replicas[cause.host])
    volumes = inspector.volumes(stuck)
    # Only a volume that cannot be mounted may be declared lost. After any other failure, its data may be within reach.
    obstacles = [volume.obstacle for volume in volumes.values() if volume.obstacle]
    refuse_if(obstacle for obstacle in obstacles if obstacle.code != "volume-not-mounted")
    return {name: volume for name, volume in volumes.items() if volume.listing}


def _is_unschedulable(replica: Replica) -> bool:
    return replica.pod is not None and replica.pod.is_stuck and not replica.pod.node


def _find_left_out_by_rebuild(survey: Survey, replicas: Sequence[Replica], decisions: Decisions) -> list[str]:
    """Return the lost pods whose data an interrupted rebuild uses. They no longer have a pod that shows a fault."""
    rebuild = survey.rebuild
    if rebuild is None:
        return []
    left_out = set(rebuild.fetched) - set(rebuild.pods)
    named = (*decisions.lost, decisions.survivor)
    return [replica.name for replica in replicas if replica.name in left_out and replica.name in named]


def _may_give_up(survey: Survey, causes: Sequence[Problem]) -> bool:
    """Return whether `--lost` is worth offering for the members that have these causes."""
    if len(causes) >= len(survey.replicas):  # No member would be left.
        return False
    if not survey.serving:
        return True
    # A serving cluster can wait for them, unless they hold up the repair of another member or of a full quota.
    return len(survey.failed) > len(causes) or survey.has_alarm(NOSPACE)


def _find_just_fenced(survey: Survey, replicas: Sequence[Replica]) -> tuple[str, ...]:
    """Return the pods that the unfinished recovery has fenced. It ends without them, as was confirmed."""
    fence = survey.workload.fence
    if fence is None or survey.marker is None or fence.recovery != survey.marker.recovery:
        return ()
    return tuple(replica.name for replica in replicas if replica.name in fence.pods)


def _require_no_causes(
    survey: Survey, causes: Sequence[Problem], declared_lost: Collection[str], readable: Collection[str] = ()
) -> tuple[str, ...]:
    """Raise RefusalError for the causes, except for members that are rightly declared lost. Return those."""
    lost = []
    problems = []
    may_give_up = _may_give_up(survey, causes)
    for cause in causes:
        if cause.code not in MOUNT_OBSTACLES:
            # `--lost` does not apply, because this cause does not put the data out of reach.
            problems.append(cause)
        elif cause.host in declared_lost:
            lost.append(cause.host)
        elif cause.host in readable:
            # The fault is in the pod, so the operator is not invited to declare the member lost.
            summary = lines(cause.summary, "Its volume can be read.")
            problems.append(Problem("pod-not-started", cause.host, summary, cause.remedy))
        else:
            problems.append(cause)
            if may_give_up:
                problems.append(_ask_if_lost(cause))
    may_pass = any(cause.host not in lost and cause.code not in LASTING for cause in causes)
    refuse_if(dict.fromkeys(problems), may_pass=may_pass)
    return tuple(lost)


def _ask_if_lost(cause: Problem) -> Problem:
    decision = Decisions(lost=(cause.host,))
    summary = "Its volume cannot be mounted, so its data cannot be read."
    remedy = f"Only if that cannot be corrected, {rerun_with(decision)}."
    return Problem("host-not-declared-lost", cause.host, summary, remedy, decision, cause.evidence)


def find_members_without_pod(survey: Survey, members: Iterable[Member]) -> list[Member]:
    """Return the members that belong to none of the pods."""
    serving = {replica.status.member_id for replica in survey.serving if replica.status}
    strangers = []
    for member in members:
        if member.id in serving:  # A pod has answered with this ID, whatever its settings are.
            continue
        if not any(replica.is_listed_as(member) for replica in survey.replicas.values()):
            strangers.append(member)
    return strangers


def check_members_without_pod(survey: Survey, members: Iterable[Member], decisions: Decisions) -> Iterator[Problem]:
    """Yield the members without a pod that are not declared lost. They may be running elsewhere."""
    consent = Consent(decisions)
    members = list(members)
    undecided = [member for member in find_members_without_pod(survey, members) if not consent.is_lost(member.hex_id)]
    may_all_have_pods = len(members) <= len(survey.replicas) and not any(member.peer_urls for member in undecided)
    # One offer names them all, because the run is refused as long as one is left.
    decision = Decisions(lost=tuple(member.hex_id for member in undecided))
    condition = "that member runs" if len(undecided) == 1 else "those members run"
    for member in undecided:
        # Without these settings, the member may be that of a failed pod, and must not be offered as lost.
        if survey.failed and find_unknown_settings(survey) & {"name", "initial-advertise-peer-urls"}:
            yield from check_settings(survey)
            return
        if not member.peer_urls:
            # More members than pods cannot all be in this StatefulSet, so no command then declares them lost.
            yield _ask_about_unknown_member(member, decision, is_recommended=may_all_have_pods)
            continue
        summary = f"The member {member.hex_id} at {', '.join(member.peer_urls)} has no pod in this StatefulSet."
        remedy = "If the StatefulSet was scaled down by mistake, scale it up again."
        problem = Problem("member-not-in-inventory", "", summary, remedy, evidence=Evidence.UNREACHABLE_HOST)
        yield problem.offering(decision, f"Only if {condition} nowhere, {rerun_with(decision)}.")


def _ask_about_unknown_member(member: Member, decision: Decisions, *, is_recommended: bool) -> Problem:
    """Return the problem of a member of which damaged data shows only the ID."""
    summary = f"The data does not show the address of the member {member.hex_id}, so it is unknown where it runs."
    remedy = f"Only if no member runs outside this StatefulSet, {rerun_with(decision)}."
    recommended = decision if is_recommended else Decisions()
    return Problem("member-not-in-inventory", "", summary, remedy, recommended, Evidence.UNREACHABLE_HOST)


@dataclass(frozen=True)
class Choice:
    """What keeping one pod's data loses of another's."""

    kept: str
    other: str
    loss: KeyLoss


def compare_choices(pods: Iterable[str], inspector: Inspector) -> list[Choice]:
    """Compare each of these pods with the others. Give one pod of each history."""
    # Each direction has its own comparison, because a value that one side has overwritten is lost only with that side.
    return [Choice(kept, other, inspector.compare_keys(kept, other)) for kept, other in permutations(sorted(pods), 2)]


def ask_for_survivor(
    finding: str,
    revisions: Mapping[str, int],
    key_counts: Mapping[str, int],
    choices: Sequence[Choice] = (),
    advised: Decisions = UNDECIDED,
) -> Problem:
    """Return the refusal for data that cannot form one cluster. A majority may be a new, empty cluster.

    `advised` are the flags that `decide` recommends. Without any, two pods are offered. A revision of 0 is unknown.
    """
    key_counts = dict(key_counts)
    for choice in choices:
        if choice.loss.kept_count is not None:  # This count includes the writes in the WAL.
            key_counts[choice.kept] = choice.loss.kept_count
    # The pod that may have the most data comes last. An unknown revision may hide any amount. Keys count before
    # revisions, because a new and almost empty cluster can have the higher revision.
    ordered = sorted(revisions, key=lambda name: (not revisions[name], key_counts.get(name, 0), revisions[name]))
    listed = []
    for name in sorted(revisions):
        keys = f", {plural(key_counts[name], 'key')}" if revisions[name] and name in key_counts else ""
        listed.append(command(f"{name}: revision {revisions[name] or 'unknown'}{keys}"))
    complete = "" if Consent(advised).accepts_some_loss else advised.survivor
    listed += (describe_choice(choice.kept, choice.other, choice.loss) for choice in choices if choice.kept != complete)
    summary = lines(finding, *listed)
    remedy = (
        "Choose the pod whose data is kept. Any other history is moved aside, and clients no longer see its writes."
    )
    # A store at revision 1 has never had a key, so it is not offered, even by a check that has read no volume.
    if not advised and all(revisions[name] == 1 for name in ordered[:-1]):
        remedy += f" Only {ordered[-1]} has any."
        advised = Decisions(survivor=ordered[-1])
    elif complete:
        remedy = f"{complete} has every write of the others. To keep its data, {rerun_with(advised)}."
    elif advised:
        remedy = lines(remedy, f"To keep the data of {advised.survivor}, {rerun_with(advised)}.")
    if advised:
        return Problem("split-history", "", summary, remedy, advised, Evidence.CONFLICTING_DATA)
    problem = Problem("split-history", "", summary, remedy, evidence=Evidence.CONFLICTING_DATA)
    # The choices have one pod of each history. Any other pod of that history would give the same cluster.
    compared = {choice.kept for choice in choices}
    *_, second, first = [name for name in ordered if name in compared or not compared]
    keep_second = flags_for(LossKind.OTHER_HISTORY, second)
    keep_first = flags_for(LossKind.OTHER_HISTORY, first)
    return problem.offering(
        keep_first,
        f"To keep the data of {second}, {rerun_with(keep_second)}.",
        f"To keep the data of {first}, run:",
        command(invocation.command("recovery", adding=keep_first)),
    )


def ask_among_volumes(
    finding: str, volumes: Mapping[str, Volume], choices: Sequence[Choice] = (), advised: Decisions = UNDECIDED
) -> Problem:
    revisions = {name: volume.highest_revision for name, volume in volumes.items()}
    key_counts = {name: volume.key_count for name, volume in volumes.items() if volume.key_count is not None}
    return ask_for_survivor(finding, revisions, key_counts, choices, advised)


def check_served_data(survey: Survey, choices: Sequence[Choice] = (), advised: Decisions = UNDECIDED) -> list[Problem]:
    """Return the request for a survivor if the serving members have different data."""
    if len(survey.histories) < 2:
        return []
    sides = " against ".join(", ".join(names_of(history)) for history in survey.histories)
    revisions = {}
    for first, *_ in reversed(survey.histories):
        revisions[first.name] = first.fingerprint.revision if first.fingerprint else first.revision
    key_counts = {replica.name: replica.key_count for replica in survey.serving if replica.key_count is not None}
    finding = f"The pods serve different data, whether or not they are Ready: {sides}."
    return [ask_for_survivor(finding, revisions, key_counts, choices, advised)]
