"""Decide when kubectl logs in with the ServiceAccount of the pod in which Requorum runs.

Invariant: a recovery never exchanges the inventory's context for a ServiceAccount, whose pod may be in another cluster.
A backup or a check does so only if the StatefulSet there has the inventory's UID.
"""

import os
from dataclasses import replace
from pathlib import Path

from requorum.common.wording import lines
from requorum.inventory.statefulset import Target
from requorum.remote import RemoteError

TOKEN = Path("/var/run/secrets/kubernetes.io/serviceaccount/token")


def has_service_account() -> bool:
    """Return whether this process has what kubectl needs to find the cluster of its own pod."""
    has_address = all(os.environ.get(f"KUBERNETES_SERVICE_{part}") for part in ("HOST", "PORT"))
    return has_address and os.path.isfile(TOKEN)


def prefer_service_account(target: Target) -> Target:
    """Return the target for a command that only reads. In a pod without any kubeconfig, that is the pod's cluster."""
    has_kubeconfig = bool(os.environ.get("KUBECONFIG")) or os.path.exists(os.path.expanduser("~/.kube/config"))
    if has_service_account() and not has_kubeconfig:
        return replace(target, service_account=True)
    return target


def require_service_account(target: Target) -> None:
    """Raise RemoteError outside a pod, where kubectl would try a server on localhost instead."""
    if not has_service_account():
        raise RemoteError(
            str(target),
            expected="a pod with a ServiceAccount, because the inventory has `service_account: true`",
            found=f"{TOKEN} or the variables KUBERNETES_SERVICE_HOST and KUBERNETES_SERVICE_PORT are missing.",
            advice="In a pod, set `automountServiceAccountToken: true`. Elsewhere, give a `context` instead.",
        )


def require_same_statefulset(target: Target, uid: str) -> None:
    """Raise RemoteError unless the StatefulSet that the ServiceAccount sees, which has this UID, is the inventory's."""
    if target.uid == uid or not (target.uid or target.context):
        return
    # The UID is not shown, because copying it into the inventory would accept the wrong cluster.
    mismatch = "It has another UID. Either this pod is in another cluster, or the StatefulSet was created again."
    if not target.uid:
        mismatch = (
            f"This pod has no kubeconfig with the context {target.context}, and the inventory has no `uid` to compare."
        )
    where = "on a machine that has the context" if target.context else "in a pod of the intended cluster"
    advice = lines(
        "Check that this job has the right inventory. To reach another cluster, it needs a `context` and KUBECONFIG.",
        f"Otherwise, set `statefulset.uid` in the inventory to what this command prints {where}:",
        target.command("get", "statefulset", target.name, "-o", "jsonpath={.metadata.uid}"),
    )
    expected = "the StatefulSet in this pod's cluster is the inventory's"
    raise RemoteError(str(target), expected=expected, found=mismatch, advice=advice)
