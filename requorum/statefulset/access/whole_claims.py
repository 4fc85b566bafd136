"""Let a reader see the parts of a claim that a `subPath` hides from etcd."""

from __future__ import annotations

from copy import deepcopy

from requorum.statefulset.facts.settings import Json

WHOLE_CLAIMS = "/whole-claims"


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
