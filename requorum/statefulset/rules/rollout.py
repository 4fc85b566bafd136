"""Say what an edit of the pod template restarts, and keep a recovery from carrying out an upgrade that is only staged.

Requorum's pods and the members that it starts come from the present template. With a `partition` or with `OnDelete`,
that template can have an image that the operator has not released to the members yet.
"""

import json
from collections.abc import Collection, Iterator
from dataclasses import replace

from requorum.common.problems import Problem
from requorum.common.wording import lines
from requorum.etcd.storage.membership import quorum_of
from requorum.statefulset.facts.objects import PULL_FAILURES, REVISION_LABEL, Pod, Workload
from requorum.statefulset.facts.survey import Survey

_TEMPLATE_FAULTS = (
    "chart-restores-snapshot",
    "config-sets-force",
    "image-pull-failed",
    "member-exits",
    "pod-out-of-memory",
    "probe-kills-etcd",
)
"""The problems that an operator usually corrects in the pod template."""


def check_staged_image(survey: Survey, restarted: Collection[str]) -> Iterator[Problem]:
    """Yield a problem if some of these members would get an image that the update strategy withholds from them."""
    workload = survey.workload
    strategy = workload.spec.get("updateStrategy", {})
    pods = _list_outdated_pods(survey)
    with_other_image = [pod for pod in pods if _has_other_image(workload, pod)]
    if _is_on_delete(workload):
        setting = "`OnDelete`"
        to_continue = "set `updateStrategy.type` to RollingUpdate"
        held_back = [pod.name for pod in with_other_image]
    else:
        partition = strategy.get("rollingUpdate", {}).get("partition", 0)
        setting = f"`partition: {partition}`"
        to_continue = "set the partition to 0"
        is_staged = workload.status.get("currentRevision", workload.revision) != workload.revision
        # Only an old pod shows the earlier image. Without one, the staged template may have another.
        has_same_image = bool(pods) and not with_other_image
        held_back = []
        if is_staged and not has_same_image:
            held_back = list(survey.replicas)[:partition]

    affected = ", ".join(name for name in held_back if name in restarted)
    if not affected:
        return
    summary = (
        f"The template has the image {workload.container['image']}, but {setting} keeps {affected} "
        "on an earlier template. A recovery would start the staged one there."
    )
    remedy = "Put the earlier template back, and rerun."
    if with_other_image:
        image = f"{workload.container['name']}={with_other_image[0].container['image']}"
        remedy = lines(
            "Put the earlier image back, and rerun. This can restart any pod that already has the new one.",
            survey.target.command("set", "image", f"statefulset/{workload.name}", image),
        )
    yield Problem(
        "update-staged", "", summary, lines(remedy, f"Only if you want the update now, {to_continue} instead.")
    )


def describe_rollout(survey: Survey, restarted: Collection[str]) -> str:
    """Return which of these members get a newer template than their pods have."""
    pods = [pod for pod in _list_outdated_pods(survey) if pod.name in restarted]
    if not pods:
        return ""
    description = (
        f"The pod template has changed, and {', '.join(pod.name for pod in pods)} will start with the new one."
    )
    if any(_has_other_image(survey.workload, pod) for pod in pods):
        description += f" Its image is {survey.workload.container['image']}."
    return description


def protect_quorum(survey: Survey, problem: Problem) -> Problem:
    """Return the problem with a precaution, if its remedy is an edit whose rollout would interrupt writes."""
    workload = survey.workload
    if problem.code not in _TEMPLATE_FAULTS or not survey.failed or _is_on_delete(workload):
        return problem
    # With OrderedReady, a rollout waits for the failed pod. With Parallel, it can begin with a serving one.
    if not workload.starts_in_parallel or len(survey.serving) != quorum_of(len(survey.replicas)):
        return problem
    patch = json.dumps({"spec": {"updateStrategy": {"type": "OnDelete", "rollingUpdate": None}}})
    remedy = lines(
        "An edit of the pod template can restart a member that the quorum needs. Before one, set `OnDelete` as the "
        "update strategy. Go back to `RollingUpdate` once every member serves.",
        survey.target.command("patch", f"statefulset/{workload.name}", "-p", patch),
        problem.remedy,
    )
    return replace(problem, remedy=remedy)


def advise_on_quota(survey: Survey, quota: int) -> str:
    """Return how to give the running members this quota."""
    if not all(replica.claims for replica in survey.replicas.values()):
        return "A higher quota takes new pods, which would delete the data, because it is not on a claim."
    advice = [f"To raise the quota, set `quota-backend-bytes` to {quota} in the StatefulSet, or in its chart's values."]
    if _is_on_delete(survey.workload):
        advice.append("Then delete one pod at a time, and wait until it is Ready again.")
    else:
        advice.append("Kubernetes then restarts one member at a time.")
    if len(survey.serving) <= quorum_of(len(survey.replicas)):
        advice.append("Writes stop during each restart.")
    return " ".join(advice)


def _is_on_delete(workload: Workload) -> bool:
    return bool(workload.spec.get("updateStrategy", {}).get("type") == "OnDelete")


def _list_outdated_pods(survey: Survey) -> list[Pod]:
    """Return the pods of an earlier template, except for those whose image could never be pulled."""
    outdated = []
    for replica in survey.replicas.values():
        pod = replica.pod
        if pod is None or pod.labels.get(REVISION_LABEL) in (None, survey.workload.revision):
            continue
        # A parked pod has Requorum's placeholder as its image. Neither kind of image is one to go back to.
        if not pod.is_parked and pod.holdup.reason not in PULL_FAILURES:
            outdated.append(pod)
    return outdated


def _has_other_image(workload: Workload, pod: Pod) -> bool:
    """Compare a pod's image with the template's. An admission webhook may have changed its registry, or added a digest."""
    wanted = workload.container["image"].rpartition("/")[2]
    present = pod.container["image"].rpartition("/")[2]
    return wanted not in (present, present.partition("@")[0])
