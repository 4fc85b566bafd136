"""Try each pod that a run will create or patch with `dryRun=All`, before the first change."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial

from requorum.diagnosis.wording import lines
from requorum.problems import Problem
from requorum.statefulset.access import admission
from requorum.statefulset.access.kubectl import PodRefusedError
from requorum.statefulset.access.manifests import member_pod, own_pod, parked_pod, parking_patch
from requorum.statefulset.access.session import Session, maintenance_name
from requorum.statefulset.facts.survey import Replica, Survey
from requorum.statefulset.rules.work import Work
from requorum.threads import read_each


def check_admission(
    session: Session, survey: Survey, work: Work, database_size: int, source: str = ""
) -> list[Problem]:
    """Return the first refusal, since one policy usually refuses the pods of all members. Raises RemoteError.

    `source` is a member of which a snapshot is saved, whatever the work is.
    """
    restarted = {*work.start, *work.replaced}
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
