"""Refuse work that the StatefulSet's own setup would turn into harm."""

import json
import shlex
from collections.abc import Iterable, Iterator

from requorum.common import bundle
from requorum.common.problems import Problem
from requorum.common.wording import command, lines
from requorum.etcd.versions import capabilities
from requorum.remote.probes.disk import Room
from requorum.remote.probes.space import Place, check_room
from requorum.statefulset.facts.objects import Workload
from requorum.statefulset.facts.observations import find_pending_changes
from requorum.statefulset.facts.survey import RESTORE_LIST, Replica, Survey
from requorum.statefulset.rules.causes import claim_being_deleted

GUIDE = bundle.shown("docs/guides/statefulset.md")


def find_unknown_settings(survey: Survey) -> set[str]:
    """Return what is missing to know where the data is, and who the members are."""
    unknown = set()
    all_settings = [replica.settings for replica in survey.replicas.values()]
    for settings in all_settings:
        # Only an absolute path shows on which volume the files are.
        if not settings.data_dir.startswith("/"):
            unknown.add("data-dir")
        if not settings.is_known("wal-dir") or not settings.get("wal-dir", "/").startswith("/"):
            unknown.add("wal-dir")
        # A name or a URL that several pods share cannot tell their members apart.
        if not settings.name or sum(other.name == settings.name for other in all_settings) > 1:
            unknown.add("name")
        if not settings.peer_urls or sum(other.peer_urls == settings.peer_urls for other in all_settings) > 1:
            unknown.add("initial-advertise-peer-urls")
    return unknown


def check_settings(survey: Survey) -> Iterator[Problem]:
    """Yield the settings that are unknown, or with which a new pod would not start as its member."""
    unknown = find_unknown_settings(survey)
    if unknown:
        summary = f"Neither etcd's log nor the pods show a fixed value of these settings: {', '.join(sorted(unknown))}."
        remedy = "Give them under `statefulset.settings` in the inventory. `$HOSTNAME` stands for the pod's name."
        if "wal-dir" in unknown:
            remedy += " The usual `wal-dir` is `member/wal` in the data directory."
        if survey.settings_obstacle:
            summary += f" A temporary pod could not read the template's variables and files: {survey.settings_obstacle}"
        yield Problem("config-setting-missing", "", summary, remedy)
    yield from _check_pending_changes(survey)
    if _would_force_each_pod(survey):
        summary = "The pod template sets `force-new-cluster`, so every pod would start as a cluster of its own."
        remedy = (
            "Remove that setting from the StatefulSet, and rerun. If a script sets it only under a condition that does "
            "not hold, give `force-new-cluster: false` under `statefulset.settings` in the inventory."
        )
        yield Problem("config-sets-force", "", summary, remedy)


def _would_force_each_pod(survey: Survey) -> bool:
    replicas = list(survey.replicas.values())
    if len(replicas) < 2:  # A single member is a cluster of its own anyway.
        return False
    # Requorum never starts a pod without a claim, and a change of the template would delete that pod's data.
    if not all(replica.claims for replica in replicas):
        return False
    return replicas[0].settings.is_forced


def _check_pending_changes(survey: Survey) -> Iterator[Problem]:
    """Yield the settings that a new pod would get differently. It would not find data that is restored to the old place."""
    for name, replica in survey.replicas.items():
        for flag, value in find_pending_changes(survey.workload.observed, name, replica.settings).items():
            summary = (
                f"etcd was started with `{flag}={replica.settings.get(flag)}`, "
                f"but a ConfigMap or a Secret would give a new pod `{flag}={value}`."
            )
            remedy = "Undo that change, and rerun. If the new value is right, give it under `statefulset.settings`."
            yield Problem("config-setting-missing", name, summary, remedy)


def check_owner(workload: Workload) -> Iterator[Problem]:
    for owner in workload.owners:
        if owner.get("controller"):
            summary = (
                f"The {owner['kind']} {owner['name']} owns this StatefulSet, and its operator would undo any repair."
            )
            remedy = (
                "Use that operator's own procedures. If the cluster has quorum, have it replace only the failed members. "
                "If quorum is lost for good, have it restore a snapshot, which loses every later write. "
                "`requorum salvage` makes the newest possible snapshot from copies of the volumes."
            )
            yield Problem("etcd-managed-elsewhere", "", summary, remedy)


def check_storage(survey: Survey, replicas: Iterable[Replica]) -> Iterator[Problem]:
    """Yield the members whose data would not outlast their pod, or cannot be reached from a second pod."""
    for replica in replicas:
        if not _is_on_claims(survey.workload, replica):
            summary = "Its data is not on a persistent volume claim. In an emptyDir, it is deleted with the pod."
            remedy = f"Do not delete the pod or change the StatefulSet. To copy the data out first, see {GUIDE}."
            yield Problem("data-not-on-claim", replica.name, summary, remedy)
        for claim in filter(None, replica.claims.values()):
            if claim.is_terminating:
                yield claim_being_deleted(replica.name, claim)
            elif "ReadWriteOncePod" in claim.spec.get("accessModes", ()):
                summary = f"Its claim {claim.name} is ReadWriteOncePod, so no second pod can inspect it."
                remedy = (
                    "Have an administrator set its volume's reclaim policy to Retain. Only then replace the claim "
                    "with a ReadWriteOnce claim of the same name, bound to that volume. That stops the pod, so do it "
                    "for one member at a time."
                )
                yield Problem("claim-exclusive", replica.name, summary, remedy)


def _is_on_claims(workload: Workload, replica: Replica) -> bool:
    if not (workload.data_storage(replica.name).claim and workload.wal_storage(replica.name).claim):
        return False
    if replica.pod is None:
        return True
    # The pod may be older than the template.
    mounted = {
        volume.get("persistentVolumeClaim", {}).get("claimName") for volume in replica.pod.spec.get("volumes", ())
    }
    return mounted.issuperset(replica.claims)


def check_start_without_quorum(survey: Survey) -> Iterator[Problem]:
    """Yield a problem if Bitnami's start script would replace the data with a periodic snapshot."""
    if any(replica.settings.restores_snapshot for replica in survey.replicas.values()):
        summary = (
            "With ETCD_DISASTER_RECOVERY, a pod that starts without quorum replaces its data with an old snapshot."
        )
        reference = f"statefulset/{survey.workload.name}"
        container = survey.workload.container["name"]
        remedy = lines(
            "Turn that off, and rerun:",
            survey.target.command("set", "env", reference, "-c", container, "ETCD_DISASTER_RECOVERY=no"),
            f"Before you or `helm upgrade` turn it on again, delete {RESTORE_LIST} in one of the pods. "
            "While that file exists, every pod restores the snapshot, even with quorum.",
        )
        yield Problem("chart-restores-snapshot", "", summary, remedy)


def has_pod_that_restores(survey: Survey) -> bool:
    """Return whether a pod still has that setting from an earlier template."""
    pods = [replica.pod for replica in survey.replicas.values() if replica.pod]
    return any(survey.workload.settings(pod.name, pod).restores_snapshot for pod in pods)


def check_scaling(workload: Workload) -> Iterator[Problem]:
    """Yield a problem if scaling to zero could delete the claims. A rebuild sets `Retain`, but a sync can undo that."""
    if workload.deletes_claims_when_scaled and describe_gitops(workload):
        summary = (
            "The StatefulSet has `whenScaled: Delete`, and its GitOps controller could restore that at zero replicas."
        )
        remedy = "Set `whenScaled: Retain` in the source that it is deployed from. Rerun once that is applied."
        yield Problem("claims-deleted-on-scale", "", summary, remedy)


def check_version(name: str, version: str) -> Iterator[Problem]:
    # A replaced member joins as a learner.
    if not capabilities(version).has_learners:
        summary = f"It has etcd {version or 'of an unknown version'}. In a StatefulSet, Requorum needs 3.4 or later."
        remedy = "Copy the volumes, and make a snapshot with `requorum salvage`."
        yield Problem("etcd-version-unsupported", name, summary, remedy)


def check_volume_room(replica: Replica, room: Room, needed: int, purpose: str) -> list[Problem]:
    place = Place(replica.name, f"The claim {', '.join(replica.claims)}", room, "Do not delete any of etcd's files.")
    return check_room("data-no-space", place, needed, purpose)


def describe_gitops(workload: Workload) -> str:
    """Return which controller may revert a change of the replicas, and how to pause it; empty if none is known."""
    marks = workload.labels | workload.annotations
    tracked = marks.get("argocd.argoproj.io/instance") or marks.get("argocd.argoproj.io/tracking-id", "")
    # A tracking ID begins with `NAMESPACE_APPLICATION:` or `APPLICATION:`, and the command takes a slash instead.
    application = tracked.partition(":")[0].replace("_", "/")
    if application:
        pause = ["argocd", "app", "set", application, "--sync-policy", "none"]
        return lines("Argo CD manages this StatefulSet. Pause its automatic sync:", command(shlex.join(pause)))
    for group, kind in (("helm", "helmrelease"), ("kustomize", "kustomization")):
        name = marks.get(f"{group}.toolkit.fluxcd.io/name")
        if name:
            namespace = marks.get(f"{group}.toolkit.fluxcd.io/namespace", "flux-system")
            pause = ["flux", "suspend", kind, name, "-n", namespace]
            if workload.target.context:
                pause += ["--context", workload.target.context]
            return lines("Flux manages this StatefulSet. Pause it:", command(shlex.join(pause)))
    return ""


def describe_removal_hook(workload: Workload) -> str:
    """Return advice if the pods have Bitnami's preStop hook."""
    if "prestop.sh" not in json.dumps(workload.container.get("lifecycle", {})):
        return ""
    return (
        "The chart's preStop hook can remove a member whenever its pod stops. "
        "Take a backup, set `removeMemberOnContainerTermination: false` in its values, and run `requorum check` afterwards."
    )
