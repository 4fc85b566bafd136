"""Write the inventory for `requorum init --statefulset`. Nothing in the cluster is created or changed."""

from __future__ import annotations

import shlex
from contextlib import closing
from dataclasses import asdict, replace
from pathlib import Path

import yaml

from requorum import invocation
from requorum.diagnosis.wording import command, lines
from requorum.init import output
from requorum.init.errors import InitError, MemberListError
from requorum.inventory.statefulset import Target, is_object_name
from requorum.plugin.output.layout import labelled
from requorum.problems import Problem
from requorum.remote import RemoteError
from requorum.statefulset.access.kubectl import Kubectl
from requorum.statefulset.access.permissions import TO_CHECK, check_permissions, read_server, require_access
from requorum.statefulset.access.surveyor import Surveyor
from requorum.statefulset.rules.traps import check_owner, check_settings


def init_statefulset(reference: str, context: str | None, tools_image: str, cluster: str, path: Path) -> str:
    """Write the inventory, and return what to tell the operator. Raises InitError."""
    namespace, _, name = reference.partition("/")
    if not (is_object_name(namespace) and is_object_name(name)):
        raise InitError(f"--statefulset: expected NAMESPACE/NAME, such as milvus/milvus-etcd, found {reference!r}.")
    output.require_creatable(path)
    try:
        target = _locate(Target(context or "", namespace, name, tools_image=tools_image))
        text = _render(target, cluster)
        if problems := output.find_problems(text):
            raise InitError(
                *(f"{problem.field}: expected {problem.expected}, found {problem.found}." for problem in problems)
            )
        with closing(Kubectl(target)) as kubectl:
            findings = _inspect(kubectl)
    except RemoteError as error:
        raise MemberListError(f"The StatefulSet {reference} cannot be read.", error.found, error.advice) from None
    output.create(path, text)
    check = invocation.subcommand(shlex.join(["check", "-i", str(path)]))
    written = labelled(
        "written", f"{path}: cluster {cluster} is the StatefulSet {target}, in the context {target.context}."
    )
    warnings = [labelled("warning", str(problem)) for problem in findings]
    return lines(written, *warnings, labelled("next", command(check)))


def _locate(target: Target) -> Target:
    """Return the target with the context and the server that kubectl uses now."""
    if not target.context:
        target = replace(target, context=Kubectl(target).read_config("current-context"))
    return replace(target, server=read_server(Kubectl(target)))


def _inspect(kubectl: Kubectl) -> list[Problem]:
    """Return what the operator has to add before a recovery."""
    target = kubectl.target
    problems = check_permissions(target, require_access(kubectl, TO_CHECK))
    surveyor = Surveyor(kubectl, None)
    survey = surveyor.survey()
    running = [replica.pod for replica in survey.replicas.values() if replica.pod and replica.is_running]
    if running and not target.tools_image and not surveyor.has_shell(running[0]):
        raise InitError(
            "etcd's image has no shell, so Requorum needs a static BusyBox to work on the volumes.",
            "Name an image that the nodes can pull, such as `--tools-image busybox:musl`.",
        )
    return [*problems, *check_settings(survey), *check_owner(survey.workload)]


def _render(target: Target, cluster: str) -> str:
    section = {name: value for name, value in asdict(target).items() if value}
    comment = (
        "# kubectl must know this context, through KUBECONFIG or ~/.kube/config. The current context is never used.\n"
    )
    return comment + yaml.safe_dump({"cluster": cluster, "statefulset": section}, sort_keys=False)
