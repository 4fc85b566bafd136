"""Create pods that the namespace admits.

The Role cannot read a LimitRange, a ResourceQuota or a policy. So the API server is asked, with `dryRun=All`.
"""

from collections.abc import Callable
from contextlib import suppress

from requorum.common.text import size
from requorum.common.wording import lines
from requorum.statefulset.access.kubectl import Kubectl, PodRefusedError
from requorum.statefulset.access.resources import list_choices, storage_limit, with_resources, with_storage
from requorum.statefulset.access.retries import Backoff
from requorum.statefulset.facts.objects import PURPOSE_LABEL, Pod, Workload
from requorum.statefulset.facts.settings import Json

QUOTA_SECONDS = 30
"""A ResourceQuota still counts a pod for a moment after it has gone."""


def create_admitted(kubectl: Kubectl, workload: Workload, pod: Json, space: int = 0) -> None:
    """Create a pod that may write `space` bytes outside its claims, unless one has its name. Raises RemoteError."""

    def create() -> None:
        try:
            kubectl.create_pod(fit(kubectl, workload, pod, space) if Pod(pod).is_ours else pod)
        except PodRefusedError:
            if kubectl.unrecorded.pod(Pod(pod).name) is None:  # The quota is checked before the name.
                raise

    wait_for_quota(create, QUOTA_SECONDS)


def wait_for_quota(attempt: Callable[[], object], seconds: float) -> None:
    """Repeat an attempt while a ResourceQuota refuses it. Raises RemoteError."""
    backoff = Backoff(seconds)
    while True:
        try:
            attempt()
            return
        except PodRefusedError as error:
            if not (error.is_over_quota and backoff.pause(at_least=1)):
                raise


def fit(kubectl: Kubectl, workload: Workload, pod: Json, space: int) -> Json:
    """Return one of Requorum's pods with the first resources that are admitted. Raises RemoteError."""
    runs_etcd = Pod(pod).labels[PURPOSE_LABEL] == "maintenance"
    *modest, own = list_choices(workload.container, runs_etcd=runs_etcd)
    for resources in modest:
        try:
            return _fit_storage(kubectl.unrecorded, pod, resources, space)
        except PodRefusedError as error:
            if error.is_enlarged:  # More CPU or memory would not help.
                raise
    return _fit_storage(kubectl.unrecorded, pod, own, space)


def _fit_storage(kubectl: Kubectl, pod: Json, resources: Json, space: int) -> Json:
    """Only the API server's answer shows the default limit of the namespace."""
    candidate = with_resources(pod, resources)
    admitted = kubectl.try_pod(candidate)
    generous = space + space // 4  # A database grows while a WAL is replayed.
    if admitted is None or storage_limit(admitted) >= generous:
        return candidate
    with suppress(PodRefusedError):
        enlarged = with_resources(pod, with_storage(resources, generous))
        kubectl.try_pod(enlarged)
        return enlarged
    if storage_limit(admitted) >= space:
        return candidate
    enlarged = with_resources(pod, with_storage(resources, space))
    try:
        kubectl.try_pod(enlarged)
    except PodRefusedError as error:
        error.is_enlarged = True
        error.found = lines(f"The pod needs {size(space)} of ephemeral storage.", error.found)
        raise
    return enlarged
