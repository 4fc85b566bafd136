"""Decide when kubectl logs in with the ServiceAccount of the pod in which Requorum runs.

Invariant: a recovery never exchanges the inventory's context for a ServiceAccount, whose pod may be in another cluster.
"""

from __future__ import annotations

import os
from dataclasses import replace
from pathlib import Path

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
