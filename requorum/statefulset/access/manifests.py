"""Derive pods from the StatefulSet's template. No I/O."""

import re
from collections.abc import Mapping
from copy import deepcopy
from typing import Literal

from requorum.inventory.statefulset import Target
from requorum.statefulset.access.downward import with_values_of
from requorum.statefulset.access.identity import REQUIRED_SCC, is_current, with_identity_of
from requorum.statefulset.access.resources import list_choices, with_resources
from requorum.statefulset.access.shell import TOOLS_DIR, WORK_DIR
from requorum.statefulset.facts.objects import (
    ABSENT_DIGEST,
    CONTAINER,
    NO_SCHEDULER,
    OWNER_LABEL,
    PURPOSE_LABEL,
    REVISION_LABEL,
    Pod,
    Workload,
    find_etcd_container,
)
from requorum.statefulset.facts.settings import Json

Purpose = Literal["client", "reader", "maintenance"]
"""A client mounts no claim, a reader mounts the member's claims read-only, and a maintenance pod may write to them."""

TEMPORARY_SECONDS = 6 * 3600
"""How long a client or a reader may run. It then ends by itself, even if its run was killed."""
WHOLE_CLAIMS = "/whole-claims"
"""Here a reader sees the parts of a claim that a `subPath` hides from etcd."""
_TRIAL_SECONDS = 300
_KEPT_OF_POD = (
    "securityContext",
    "serviceAccountName",
    "imagePullSecrets",
    "nodeSelector",
    "tolerations",
    "runtimeClassName",
    "priorityClassName",
    "schedulerName",
    "hostUsers",
    "hostAliases",
    "dnsPolicy",
    "dnsConfig",
)
_KEPT_OF_CONTAINER = ("image", "imagePullPolicy", "env", "envFrom", "securityContext")
_IDLE = f'PATH=$PATH:{TOOLS_DIR}; trap "exit 0" TERM; while :; do sleep 3600 & wait; done'
_INSTALL_TOOLS = (
    f"busybox mkdir -p {TOOLS_DIR} && busybox cp /proc/$$/exe {TOOLS_DIR}/busybox && "
    f"{TOOLS_DIR}/busybox --install -s {TOOLS_DIR}"
)
_WORK_MOUNT = {"name": CONTAINER, "mountPath": WORK_DIR}
_NOBODY = 65534
_MESH_SETTING = re.compile(r"([\w.-]+\.)?(istio|linkerd|kuma)\.io/(?!status$)")
_DNS_LABEL = r"[a-z0-9]([a-z0-9-]*[a-z0-9])?"
_NAMED_URL = re.compile(rf"https?://(?![\d.]+:)(?P<name>{_DNS_LABEL}(\.{_DNS_LABEL})*)\.?:")
_NO_DISRUPTION = {"karpenter.sh/do-not-disrupt": "true", "karpenter.sh/do-not-evict": "true"}
_SAFE_TO_EVICT = "cluster-autoscaler.kubernetes.io/safe-to-evict"


def shell_program(target: Target) -> str:
    return f"{TOOLS_DIR}/sh" if target.tools_image else "sh"


def own_pod(
    workload: Workload, member: str, name: str, purpose: Purpose, node: str = "", model: Pod | None = None
) -> Json:
    """Return an idle pod with a member's image, user, environment and mounts.

    Of the template's labels it has only those for a service mesh, so that no Service sends it traffic and the
    StatefulSet does not adopt it. `model` is the pod that has or had the member's name.
    """
    template = workload.pod_spec
    spec = {key: template[key] for key in _KEPT_OF_POD if key in template}
    spec |= {"restartPolicy": "Never", "terminationGracePeriodSeconds": 1, "automountServiceAccountToken": False}
    if node:
        spec["nodeName"] = node
    elif name == member:
        spec["affinity"] = template.get("affinity", {})
    if purpose != "maintenance":
        spec["activeDeadlineSeconds"] = TEMPORARY_SECONDS
    if name == member and (hostnames := _list_peer_names(workload, member)):
        # An older etcdctl resolves the member's peer URLs during a restore, but this pod has no DNS record.
        spec["hostAliases"] = [*spec.get("hostAliases", ()), {"ip": "127.0.0.1", "hostnames": hostnames}]

    volumes = _choose_volumes(workload, member, purpose)
    spec["volumes"] = [*volumes.values(), {"name": CONTAINER, "emptyDir": {}}]
    spec["containers"] = [_idle_container(workload, volumes, is_read_only=purpose != "maintenance")]
    if workload.target.tools_image:
        spec["initContainers"] = [_tools_container(workload)]
    metadata = _own_metadata(workload, name, purpose)
    if not node:  # GKE Autopilot moves such a pod to a node of its own.
        metadata["annotations"][_SAFE_TO_EVICT] = "false"

    pod: Json = {"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": spec}
    pod = with_resources(pod, list_choices(workload.container, runs_etcd=purpose == "maintenance")[0])
    original = model.manifest if model and is_current(workload, model) else member_pod(workload, member)
    return with_identity_of(model, workload, with_values_of(original, pod))


def _list_peer_names(workload: Workload, member: str) -> list[str]:
    """Return the DNS names in a member's peer URLs, in the form that Kubernetes accepts as an alias."""
    names = []
    for url in workload.settings(member).peer_urls:
        if match := _NAMED_URL.match(url.lower()):
            names.append(match["name"])
    return names


def _own_metadata(workload: Workload, name: str, purpose: Purpose) -> Json:
    labels = {OWNER_LABEL: workload.name, PURPOSE_LABEL: purpose}
    metadata: Json = {"name": name, "labels": labels, "annotations": dict(_NO_DISRUPTION)}
    for kind in ("labels", "annotations"):
        for key, value in workload.spec["template"]["metadata"].get(kind, {}).items():
            if key == REQUIRED_SCC or _MESH_SETTING.match(key):
                metadata[kind][key] = value
    return metadata


def placeholder_pod(workload: Workload, member: str, model: Pod | None = None) -> Json:
    """Return a pod that holds a member's name without being scheduled, and so binds none of its claims to a node."""
    pod = own_pod(workload, member, member, "maintenance", model=model)
    pod["spec"]["schedulerName"] = NO_SCHEDULER
    return pod


def stand_in_pod(workload: Workload, member: str, name: str, node: str, *, is_ready: bool) -> Json:
    """Return a client that the StatefulSet's Service selects, to test whether DNS gives such a pod a name.

    The StatefulSet does not adopt it, because it does not have a member's name.
    """
    pod = own_pod(workload, member, name, "client", node)
    pod["metadata"]["labels"] |= workload.spec["template"]["metadata"]["labels"]
    pod["spec"] |= {
        "hostname": name.rpartition("-")[2],
        "subdomain": workload.service,
        "activeDeadlineSeconds": _TRIAL_SECONDS,
    }
    if not is_ready:
        pod["spec"]["readinessGates"] = [{"conditionType": "requorum/never"}]
    return pod


def scheduled_reader(workload: Workload, member: Pod, name: str) -> Json:
    """Return a reader that the scheduler places like a new pod of the member, and beside the present one if it can."""
    pod = own_pod(workload, member.name, name, "reader", model=member)
    on_same_node = {"matchFields": [{"key": "metadata.name", "operator": "In", "values": [member.node]}]}
    affinity = dict(workload.pod_spec.get("affinity", {}).get("nodeAffinity", {}))
    affinity["preferredDuringSchedulingIgnoredDuringExecution"] = [{"weight": 100, "preference": on_same_node}]
    pod["spec"]["affinity"] = {"nodeAffinity": affinity}
    pod["spec"].pop("priorityClassName", None)  # With etcd's priority, the scheduler could evict other pods for it.
    pod["spec"]["activeDeadlineSeconds"] = _TRIAL_SECONDS
    return pod


def _choose_volumes(workload: Workload, member: str, purpose: Purpose) -> dict[str, Json]:
    mounted = {mount["name"] for mount in workload.container.get("volumeMounts", ())}
    chosen = {}
    for name, volume in deepcopy(workload.volumes(member)).items():
        if claim := volume.get("persistentVolumeClaim"):
            if purpose == "client" or claim["claimName"] not in workload.claim_names(member):
                continue
            claim["readOnly"] = purpose == "reader"
        if name in mounted:
            chosen[name] = volume
    return chosen


def _idle_container(workload: Workload, volumes: Mapping[str, Json], *, is_read_only: bool) -> Json:
    etcd = workload.container
    mounts = [dict(mount) for mount in etcd.get("volumeMounts", ()) if mount["name"] in volumes]
    for mount in mounts:
        if is_read_only and "persistentVolumeClaim" in volumes[mount["name"]]:
            mount["readOnly"] = True
    container = {key: etcd[key] for key in _KEPT_OF_CONTAINER if key in etcd}
    return container | {
        "name": CONTAINER,
        "command": [shell_program(workload.target), "-c", _IDLE],
        "volumeMounts": [*mounts, _WORK_MOUNT],
    }


def _tools_container(workload: Workload) -> Json:
    security = dict(workload.container.get("securityContext", {}))
    effective = workload.pod_spec.get("securityContext", {}) | security
    if effective.get("runAsNonRoot") and "runAsUser" not in effective:  # The user of a BusyBox image is root.
        security["runAsUser"] = _NOBODY
    return {
        "name": "tools",
        "image": workload.target.tools_image,
        "imagePullPolicy": "IfNotPresent",
        "command": ["busybox", "sh", "-c", _INSTALL_TOOLS.replace("$", "$$")],  # Kubernetes halves them again.
        "securityContext": security,
        "volumeMounts": [_WORK_MOUNT],
    }


def member_pod(workload: Workload, name: str, model: Pod | None = None) -> Json:
    """Return the pod that the StatefulSet's controller would create for a member, and which it adopts."""
    pod = deepcopy(workload.spec["template"])
    pod["metadata"]["name"] = name
    pod["metadata"]["labels"] |= {
        REVISION_LABEL: workload.revision,
        "statefulset.kubernetes.io/pod-name": name,
        "apps.kubernetes.io/pod-index": name.rpartition("-")[2],
    }
    pod["spec"] |= {
        "hostname": name,
        "subdomain": workload.service,
        "volumes": list(workload.volumes(name).values()),
    }
    return with_identity_of(model, workload, {"apiVersion": "v1", "kind": "Pod", **pod})


def absent_image(container: Json) -> str:
    return f"{container['image'].partition('@')[0]}@{ABSENT_DIGEST}"


def parking_patch(pod: Pod) -> Json:
    return {"spec": {"containers": [{"name": pod.container["name"], "image": absent_image(pod.container)}]}}


def parked_pod(workload: Workload, name: str, model: Pod | None = None) -> Json:
    """Return a member's own pod, which is scheduled as usual but can run neither etcd nor an init container."""
    pod = member_pod(workload, name, model)
    for container in (find_etcd_container(pod["spec"]), *pod["spec"].get("initContainers", ())):
        container["image"] = absent_image(container)
    return pod


def mount_whole_claims(pod: Json) -> Json:
    """Return a pod that also mounts the root of each read-only claim of which it has only a part."""
    pod = deepcopy(pod)
    mounts = pod["spec"]["containers"][0]["volumeMounts"]
    partial = {mount["name"] for mount in mounts if mount.get("subPath") or mount.get("subPathExpr")}
    for volume in pod["spec"]["volumes"]:
        claim = volume.get("persistentVolumeClaim", {})
        if claim.get("readOnly") and volume["name"] in partial:
            path = f"{WHOLE_CLAIMS}/{claim['claimName']}"
            mounts.append({"name": volume["name"], "mountPath": path, "readOnly": True})
    return pod


def describe_path(path: str) -> str:
    """Return a reader's path in terms that also hold outside that pod."""
    if not path.startswith(f"{WHOLE_CLAIMS}/"):
        return path
    claim, _, relative = path.removeprefix(f"{WHOLE_CLAIMS}/").partition("/")
    return f"./{relative} on the claim {claim}"
