"""Verify that kubectl reaches the inventory's cluster, and that the user may do what a command needs."""

from collections.abc import Collection, Sequence
from typing import NamedTuple

from requorum.common.problems import Problem
from requorum.common.wording import command, lines
from requorum.inventory.statefulset import Target
from requorum.remote import RemoteError
from requorum.statefulset.access.kubectl import Kubectl
from requorum.statefulset.access.login_plugin import log_in
from requorum.statefulset.access.service_account import require_same_statefulset, require_service_account


class Permission(NamedTuple):
    group: str
    resource: str
    verb: str


TO_CHECK = (
    Permission("apps", "statefulsets", "get"),
    Permission("", "pods", "get"),
    Permission("", "pods", "list"),
    Permission("", "pods/exec", "create"),
    Permission("", "pods/log", "get"),
    Permission("", "persistentvolumeclaims", "list"),
)
TO_READ_DATA = (*TO_CHECK, Permission("", "pods", "create"), Permission("", "pods", "delete"))
TO_RECOVER = (*TO_READ_DATA, Permission("apps", "statefulsets", "patch"), Permission("", "pods", "patch"))


def read_server(kubectl: Kubectl) -> str:
    """Return the URL of the context's API server, without contacting it."""
    return kubectl.read_config("view", "--minify", "-o", "jsonpath={.clusters[0].cluster.server}")


def require_access(kubectl: Kubectl, needed: Collection[Permission]) -> list[Permission]:
    """Return the permissions that a recovery would lack. Raises RemoteError if one of `needed` is among them."""
    target = kubectl.target
    if target.service_account:
        require_service_account(target)
    elif target.server and (server := read_server(kubectl)) != target.server:
        raise RemoteError(
            str(target),
            expected=f"the context {target.context} leads to {target.server}",
            found=f"It leads to {server}, which may be another cluster.",
            advice="Set KUBECONFIG to this cluster's file. If its address has changed, edit `server` in the inventory.",
        )
    log_in(kubectl)
    missing = [wanted for wanted in TO_RECOVER if not _is_allowed(kubectl, wanted)]
    if set(missing) & set(needed):
        [problem] = check_permissions(target, missing)
        expected = "the permissions that this command needs"
        raise RemoteError(str(target), expected=expected, found=problem.summary, advice=problem.remedy)
    if target.service_account:
        require_same_statefulset(target, kubectl.workload().uid)
    return missing


def _is_allowed(kubectl: Kubectl, wanted: Permission) -> bool:
    target = kubectl.target
    resource, _, subresource = wanted.resource.partition("/")
    attributes = {
        "namespace": target.namespace,
        "group": wanted.group,
        "resource": resource,
        "subresource": subresource,
        "verb": wanted.verb,
    }
    if resource == "statefulsets":
        attributes["name"] = target.name
    review = {"spec": {"resourceAttributes": attributes}}
    answer = kubectl.request("POST", "/apis/authorization.k8s.io/v1/selfsubjectaccessreviews", review)
    return bool(answer["status"]["allowed"])


def check_permissions(target: Target, missing: Sequence[Permission]) -> list[Problem]:
    """Return a problem with the Role that grants the missing permissions."""
    if not missing:
        return []
    role = [
        "apiVersion: rbac.authorization.k8s.io/v1",
        "kind: Role",
        f'metadata: {{name: requorum-missing, namespace: "{target.namespace}"}}',
        "rules:",
    ]
    for group, resource, verb in missing:
        role.append(f'- {{apiGroups: ["{group}"], resources: [{resource}], verbs: [{verb}]}}')
    listed = ", ".join(f"{wanted.verb} {wanted.resource}" for wanted in missing)
    summary = f"You lack these permissions in the namespace {target.namespace}: {listed}."
    remedy = lines("Have an administrator create this Role and bind it to you:", *map(command, role))
    return [Problem("permission-missing", "", summary, remedy)]
