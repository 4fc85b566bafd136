"""Try the pods that a run will create or patch, before the first change."""

import re
from collections.abc import Callable, Iterable
from functools import partial

from requorum.common.problems import Problem
from requorum.common.threads import read_each
from requorum.common.wording import command, lines
from requorum.remote import RemoteError
from requorum.statefulset.access import admission
from requorum.statefulset.access.kubectl import PodRefusedError
from requorum.statefulset.access.manifests import member_pod, own_pod, parked_pod, parking_patch
from requorum.statefulset.access.pods import require_programs
from requorum.statefulset.access.programs import TO_WORK_ON_VOLUMES, ProgramsMissingError
from requorum.statefulset.access.session import Session, maintenance_name
from requorum.statefulset.facts.survey import Replica, Survey
from requorum.statefulset.rules.work import Work

_LACKS_ROOM = re.compile("Insufficient |Too many pods|max volume count")
"""The scheduler's words for what the member's present pod will free."""


def check_programs(session: Session, survey: Survey) -> list[Problem]:
    """Return why a maintenance pod could not run its scripts. Any temporary pod has the same images."""
    beside = survey.serving[0].pod if survey.serving else None
    try:
        require_programs(session.temporary.client(survey.workload, beside), TO_WORK_ON_VOLUMES)
    except ProgramsMissingError as error:
        return [error.problem]
    except RemoteError as error:
        summary = lines("A pod that a recovery needs does not start.", error.found)
        return [Problem("pod-refused", "", summary, error.advice)]
    return []


def check_scheduling(session: Session, survey: Survey, restarted: Iterable[str]) -> list[Problem]:
    """Return the members whose pods have a node now, but would get none again, as on a cordoned node. Raises RemoteError."""

    def check(name: str) -> Problem | None:
        replica = survey.replicas[name]
        if replica.pod is None or not replica.pod.node or not replica.has_volume:
            return None
        try:
            message = session.temporary.try_scheduling(survey.workload, replica.pod)
        except PodRefusedError:
            # The recovery does not need this pod, and `check_admission` has tried those that it does.
            return None
        if not message or _LACKS_ROOM.search(message):
            return None
        summary = lines("A recovery replaces its pod, and no node would take the new one.", command(message))
        remedy = f"If the node {replica.pod.node} is cordoned or tainted, have an administrator undo that. Then rerun."
        return Problem("pod-unschedulable", name, summary, remedy)

    return list(filter(None, read_each(sorted(restarted), check).values()))


def check_admission(
    session: Session, survey: Survey, work: Work, database_size: int, source: str = ""
) -> list[Problem]:
    """Return the first refusal, since one policy usually refuses the pods of all members. Raises RemoteError.

    `source` is a member of which a snapshot is saved, whatever the work is.
    """
    restarted = set(work.restarted)
    # A client saves the snapshot of a repair. It also shows whether a rebuild's pods get their storage, because it
    # fits into a quota that has no room for them yet.
    sources = work.kept[:1] if work.repairs or session.work_space else ()
    if source:
        sources = (source,)
    space = session.work_space or database_size

    def check(name: str) -> Problem | None:
        try:
            if name in restarted:
                _try_pods(session, survey, work, survey.replicas[name])
            if name in sources:
                client = own_pod(survey.workload, name, f"{name}-client", "client", model=session.model_of(name))
                _try(partial(admission.fit, session.kubectl, survey.workload, client, space))
        except PodRefusedError as error:
            summary = lines("Kubernetes would refuse a pod that the recovery needs.", error.found)
            return Problem("pod-refused", name, summary, error.advice)
        return None

    problems = read_each(sorted(restarted.union(sources)), check)
    return list(filter(None, problems.values()))[:1]


def _try_pods(session: Session, survey: Survey, work: Work, replica: Replica) -> None:
    kubectl = session.kubectl.unrecorded
    workload = survey.workload
    name = replica.name
    model = session.model_of(name)
    is_replaced = name in work.replaced
    is_parked = is_replaced and not work.stops_all and replica.pod is not None
    has_pod = bool(replica.pod or replica.holder)

    _try(partial(kubectl.try_pod, member_pod(workload, name, model)), takes_a_place=has_pod)
    if is_replaced and not replica.has_volume:
        _try(partial(kubectl.try_pod, parked_pod(workload, name, model)), takes_a_place=has_pod)
    node = ""
    if is_parked and replica.pod:
        kubectl.try_pod_patch(replica.pod, parking_patch(replica.pod))
        node = replica.pod.node
        has_pod = kubectl.pod(maintenance_name(name)) is not None
    if is_replaced or work.stops_all:
        pod = own_pod(workload, name, maintenance_name(name), "maintenance", node, model)
        _try(partial(admission.fit, kubectl, workload, pod, session.work_space), takes_a_place=has_pod)


def _try(attempt: Callable[[], object], *, takes_a_place: bool = False) -> None:
    """A pod that takes the place of another gets that pod's share of a quota, except for additional storage."""

    def attempt_in_place() -> None:
        try:
            attempt()
        except PodRefusedError as error:
            if not (takes_a_place and error.is_over_quota) or error.is_enlarged:
                raise

    admission.wait_for_quota(attempt_in_place, admission.QUOTA_SECONDS)
