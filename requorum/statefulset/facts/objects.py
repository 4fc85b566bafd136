"""Read the StatefulSet, its pods and its claims from what the API server returns."""

import json
import re
from dataclasses import dataclass, field, replace
from pathlib import PurePosixPath
from typing import NamedTuple

from requorum.common.parsing.secrets import HARMLESS_SETTINGS
from requorum.etcd.config.agreement import SHARED
from requorum.etcd.config.values import parse_initial_cluster
from requorum.inventory.statefulset import Target
from requorum.statefulset.facts.annotations import parse_annotation
from requorum.statefulset.facts.fence import FENCE, Fence
from requorum.statefulset.facts.launch import describe_pod, expand_references, read_manifest
from requorum.statefulset.facts.observations import PodObservation, Source, find_settings
from requorum.statefulset.facts.settings import BIN_DIR, DEFAULTS, Json, Settings, parse_settings

OWNER_LABEL = "requorum/statefulset"
"""Marks Requorum's own pods. Its value is the name of the StatefulSet."""
PURPOSE_LABEL = "requorum/purpose"
CONTAINER = "requorum"
"""The container in those pods. No member has one of this name, so a script for it cannot reach a running etcd."""
ABSENT_DIGEST = "sha256:" + "0" * 64
"""No image has this digest. A pod that is given it stays where it is, but runs no etcd."""
PULL_FAILURES = ("ErrImagePull", "ImagePullBackOff", "ErrImageNeverPull", "InvalidImageName")
REVISION_LABEL = "controller-revision-hash"
NO_SCHEDULER = "requorum-never"


def ordinal_of(name: str) -> int:
    return int(name.rpartition("-")[2])


def find_etcd_container(spec: Json) -> Json:
    """Return the container of a pod that most looks like etcd's."""

    def resemblance_to_etcd(container: Json) -> tuple[bool, bool, bool]:
        has_data_dir = bool(re.search("data.dir", json.dumps(container), re.IGNORECASE))
        return container["name"] == "etcd", has_data_dir, "etcd" in container["image"]

    containers: list[Json] = spec["containers"]
    return max(containers, key=resemblance_to_etcd)


@dataclass(frozen=True)
class KubernetesObject:
    manifest: Json = field(repr=False)

    @property
    def name(self) -> str:
        return str(self.manifest["metadata"]["name"])

    @property
    def uid(self) -> str:
        return str(self.manifest["metadata"]["uid"])

    @property
    def labels(self) -> dict[str, str]:
        return dict(self.manifest["metadata"].get("labels", {}))

    @property
    def annotations(self) -> dict[str, str]:
        return dict(self.manifest["metadata"].get("annotations", {}))

    @property
    def owners(self) -> list[Json]:
        return list(self.manifest["metadata"].get("ownerReferences", ()))

    @property
    def is_terminating(self) -> bool:
        return "deletionTimestamp" in self.manifest["metadata"]

    @property
    def spec(self) -> Json:
        return dict(self.manifest["spec"])

    @property
    def status(self) -> Json:
        return dict(self.manifest.get("status", {}))

    @property
    def phase(self) -> str:
        return str(self.status.get("phase", ""))


class Claim(KubernetesObject):
    @property
    def is_owned_by_pod(self) -> bool:
        """Kubernetes deletes the claim together with that pod."""
        return any(owner["kind"] == "Pod" for owner in self.owners)


class Holdup(NamedTuple):
    """Why a container does not run, as the kubelet or the scheduler reports it."""

    reason: str = ""
    message: str = ""

    def __str__(self) -> str:
        return ": ".join(filter(None, self)).rstrip(". ")


class Pod(KubernetesObject):
    @property
    def container(self) -> Json:
        return find_etcd_container(self.spec)

    @property
    def node(self) -> str:
        return str(self.spec.get("nodeName", ""))

    @property
    def address(self) -> str:
        return str(self.status.get("podIP", ""))

    @property
    def revision(self) -> str:
        """The revision of the template from which it was made."""
        return self.labels.get(REVISION_LABEL, "")

    @property
    def is_ours(self) -> bool:
        return OWNER_LABEL in self.labels

    @property
    def is_placeholder(self) -> bool:
        """It only holds a member's name, and is never scheduled."""
        return self.spec.get("schedulerName") == NO_SCHEDULER

    @property
    def is_parked(self) -> bool:
        """Requorum has given it an image that does not exist."""
        return str(self.container["image"]).endswith(ABSENT_DIGEST)

    @property
    def has_ended(self) -> bool:
        return self.phase in ("Succeeded", "Failed")

    @property
    def is_running(self) -> bool:
        """The container runs, which says nothing about etcd."""
        return "running" in self._container_status.get("state", {})

    @property
    def started_at(self) -> str:
        """When the running container was started, by its node's clock; empty if that is unknown."""
        return str(self._container_status.get("state", {}).get("running", {}).get("startedAt") or "")

    @property
    def is_ready(self) -> bool:
        """A Service publishes it. That says nothing about its data."""
        statuses = self.status.get("containerStatuses", ())
        conditions = [condition for condition in self.status.get("conditions", ()) if condition["type"] == "Ready"]
        if conditions:
            return bool(conditions[0]["status"] == "True")
        return bool(statuses) and all(status.get("ready") for status in statuses)

    @property
    def is_stuck(self) -> bool:
        """It waits for a node or for its mounts, which may be because of its volume."""
        return self.holdup.reason in ("Unschedulable", "ContainerCreating")

    @property
    def restarts(self) -> int:
        return int(self._container_status.get("restartCount", 0))

    @property
    def literal_variables(self) -> dict[str, str]:
        """The container's variables whose values are written in the manifest."""
        return {entry["name"]: entry["value"] for entry in self.container.get("env", ()) if "value" in entry}

    @property
    def last_exit(self) -> Json:
        """The kubelet's record of how the container last ended; empty if it never has."""
        for moment in ("state", "lastState"):
            if terminated := self._container_status.get(moment, {}).get("terminated"):
                return dict(terminated)
        return {}

    @property
    def holdup(self) -> Holdup:
        if self.has_ended and self.status.get("reason"):  # The kubelet has rejected or evicted the whole pod.
            return Holdup(self.status["reason"], self.status.get("message", ""))
        for condition in self.status.get("conditions", ()):
            if condition["type"] == "PodScheduled" and condition["status"] == "False":
                return Holdup("Unschedulable", condition.get("message", ""))
        for status in (*self.status.get("initContainerStatuses", ()), self._container_status):
            state = status.get("state", {})
            details = state.get("waiting") or state.get("terminated")
            if details and details.get("exitCode") != 0:
                return Holdup(details.get("reason", ""), details.get("message", ""))
        return Holdup(self.status.get("reason", ""), self.status.get("message", ""))

    @property
    def _container_status(self) -> Json:
        for status in self.status.get("containerStatuses", ()):
            if status["name"] == self.container["name"]:
                return dict(status)
        return {}


@dataclass(frozen=True)
class Storage:
    """The mount that contains one of etcd's directories."""

    path: str = ""
    claim: str = ""
    """Empty if the directory is not on a claim."""


@dataclass(frozen=True)
class Workload(KubernetesObject):
    """The StatefulSet."""

    target: Target
    observed: tuple[PodObservation, ...] = field(default=(), repr=False)
    """What is known about the members' settings, beyond the manifest."""
    has_login_certificate: bool = False

    @property
    def replicas(self) -> int:
        return int(self.spec.get("replicas", 1))

    @property
    def service(self) -> str:
        """The name of the Service that gives the pods their DNS names."""
        return str(self.spec.get("serviceName", ""))

    @property
    def pod_spec(self) -> Json:
        return dict(self.spec["template"]["spec"])

    @property
    def container(self) -> Json:
        return find_etcd_container(self.pod_spec)

    @property
    def revision(self) -> str:
        """The revision of the present pod template."""
        return str(self.status.get("updateRevision", ""))

    @property
    def deletes_claims_when_scaled(self) -> bool:
        return bool(self.spec.get("persistentVolumeClaimRetentionPolicy", {}).get("whenScaled") == "Delete")

    @property
    def starts_in_parallel(self) -> bool:
        return self.spec.get("podManagementPolicy") == "Parallel"

    @property
    def fence(self) -> Fence | None:
        """Raises RemoteError if its annotation is malformed."""
        return parse_annotation(Fence, FENCE, self.annotations, self.target)

    @property
    def original_start(self) -> int | None:
        """`ordinals.start` as it is without a fence; None if the spec has no `ordinals`."""
        if fence := self.fence:
            return fence.start
        return self.spec["ordinals"].get("start", 0) if "ordinals" in self.spec else None

    @property
    def pods_in_range(self) -> tuple[str, ...]:
        """The pods that the controller keeps running."""
        return self._names_from(self.spec.get("ordinals", {}).get("start", 0), self.replicas)

    def pod_names(self, count: int) -> tuple[str, ...]:
        """Return the names of the first members, whether or not they are fenced."""
        return self._names_from(self.original_start or 0, count)

    def _names_from(self, first: int, count: int) -> tuple[str, ...]:
        return tuple(f"{self.name}-{ordinal}" for ordinal in range(first, first + count))

    @property
    def initial_size(self) -> int:
        """How many of the pods `initial-cluster` lists."""
        [first] = self.pod_names(1)
        listed = dict(parse_initial_cluster(self.settings(first).get("initial-cluster")))
        return sum(self.settings(name).name in listed for name in self.pod_names(len(listed)))

    def settings(self, name: str, pod: Pod | None = None) -> Settings:
        """Return the settings with which a member would start or, with `pod`, those that it has now."""
        container = pod.container if pod else self.container
        revision = pod.revision if pod else self.revision
        fields = self.pod_fields(name, pod)
        given = {flag: expand_references(text, container, fields) for flag, text in self.target.settings.items()}
        observed = [
            PodObservation(Source.INVENTORY, parse_settings(given), member=name),
            replace(read_manifest(container, fields), member=name, revision=revision),
            *self.observed,
        ]
        settings = find_settings(observed, name, revision, pod.uid if pod else "", pod.address if pod else "")
        return replace(settings, prefers_tls=self.has_login_certificate or "ETCDCTL_CERT" in settings.variables)

    def comparable_settings(self, name: str, pod: Pod) -> Settings:
        """Return a pod's settings, with those that should be equal as unset if its manifest shows that they are."""
        settings = self.settings(name, pod)
        manifest = read_manifest(pod.container, self.pod_fields(name, pod))
        if not all(map(manifest.is_known, DEFAULTS)):
            return settings
        unset = dict.fromkeys(HARMLESS_SETTINGS.intersection(SHARED), "")  # The others are not read.
        return replace(settings, settings=parse_settings(unset | manifest.values) | dict(settings.settings))

    def pod_fields(self, name: str, pod: Pod | None = None) -> dict[str, str]:
        manifest = pod.manifest if pod else self.spec["template"]
        return describe_pod(manifest["metadata"], name, self.target.namespace)

    @property
    def shows_all_settings(self) -> bool:
        """The manifest and the inventory leave nothing to read inside a pod."""
        [first] = self.pod_names(1)
        settings = replace(self, observed=()).settings(first)
        return all(map(settings.is_known, DEFAULTS)) and not self.container.get("envFrom")

    def learned_settings(self, name: str) -> dict[str, str]:
        """Return the settings of a member that the manifest and the inventory alone would not give."""
        settings = self.settings(name)
        shown = replace(self, observed=()).settings(name)
        learned = {}
        for flag in (*DEFAULTS, BIN_DIR):
            if settings.is_known(flag) and settings.written(flag) != shown.written(flag):
                learned[flag] = settings.render(flag)
        # etcd logs its default quota as a number.
        if shown.is_known("quota-backend-bytes") and shown.quota == settings.quota:
            learned.pop("quota-backend-bytes", None)
        return learned

    def volumes(self, name: str) -> dict[str, Json]:
        """Return the volumes of a member's pod, including its claims."""
        volumes = {volume["name"]: volume for volume in self.pod_spec.get("volumes", ())}
        for template in self.spec.get("volumeClaimTemplates", ()):
            volume = template["metadata"]["name"]
            volumes[volume] = {"name": volume, "persistentVolumeClaim": {"claimName": f"{volume}-{name}"}}
        return volumes

    def data_storage(self, name: str) -> Storage:
        return self._storage_of(name, self.settings(name).data_dir)

    def wal_storage(self, name: str) -> Storage:
        settings = self.settings(name)
        return self._storage_of(name, settings.wal_dir or settings.data_dir)

    def claim_names(self, name: str) -> list[str]:
        """Return the claims that have a member's data."""
        return sorted({self.data_storage(name).claim, self.wal_storage(name).claim} - {""})

    def _storage_of(self, name: str, directory: str) -> Storage:
        mounts = sorted(self.container.get("volumeMounts", ()), key=lambda mount: -len(mount["mountPath"]))
        for mount in mounts:
            if PurePosixPath(directory).is_relative_to(mount["mountPath"]):
                source = self.volumes(name).get(mount["name"], {}).get("persistentVolumeClaim", {})
                return Storage(mount["mountPath"].rstrip("/"), source.get("claimName", ""))
        return Storage()
