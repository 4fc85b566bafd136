"""Give a new pod the user, the SELinux level and the SCC with which a member was admitted. No I/O.

OpenShift chooses them by who creates the pod, so the template alone can give a pod that cannot read the member's files.
"""

from copy import deepcopy

from requorum.statefulset.facts.objects import REVISION_LABEL, Pod, Workload
from requorum.statefulset.facts.settings import Json

SCC = "openshift.io/scc"
REQUIRED_SCC = "openshift.io/required-scc"
_IDENTITY = ("runAsUser", "runAsGroup", "fsGroup", "supplementalGroups", "seLinuxOptions")


def is_current(workload: Workload, pod: Pod) -> bool:
    """Return whether a member's pod was made from the present template."""
    return pod.labels.get(REVISION_LABEL) == workload.revision


def with_identity_of(model: Pod | None, workload: Workload, pod: Json) -> Json:
    """Return `pod` with what admission has added to `model`, a pod with a member's name. The template has priority."""
    if model is None:
        return pod
    pod = deepcopy(pod)
    account = workload.pod_spec.get("serviceAccountName", "default")
    if SCC in model.annotations and model.spec.get("serviceAccountName", "default") == account:
        pod["metadata"].setdefault("annotations", {}).setdefault(REQUIRED_SCC, model.annotations[SCC])
    if is_current(workload, model) or (model.is_ours and SCC in model.annotations):
        _fill(pod["spec"], model.spec)
        container = Pod(pod).container
        _fill(container, model.container)
        user = container.get("securityContext", {}).get("runAsUser")
        if user and Pod(pod).is_ours:  # An SCC admits no other user for the tools.
            for tools in pod["spec"].get("initContainers", ()):
                tools["securityContext"]["runAsUser"] = user
    return pod


def _fill(part: Json, model: Json) -> None:
    for key, value in model.get("securityContext", {}).items():
        if key in _IDENTITY:
            part.setdefault("securityContext", {}).setdefault(key, value)


def with_level(level: str, pod: Json) -> Json:
    """Return a pod that runs at an SELinux level."""
    pod = deepcopy(pod)
    pod["spec"].setdefault("securityContext", {}).setdefault("seLinuxOptions", {})["level"] = level
    return pod
