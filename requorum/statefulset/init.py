"""Write the inventory for `requorum init --statefulset`. It changes nothing, but may read settings through a pod."""

from contextlib import closing
from dataclasses import asdict, replace
from pathlib import Path

import yaml

from requorum.common.parsing.utf8 import printable
from requorum.common.wording import lines
from requorum.inventory import new_file as output
from requorum.inventory.first_steps import FirstSteps
from requorum.inventory.init_errors import InitError, MemberListError
from requorum.inventory.statefulset import Observed, Target, is_object_name
from requorum.plugin.output.layout import labelled
from requorum.remote import RemoteError
from requorum.statefulset.access.kubectl import Kubectl
from requorum.statefulset.access.permissions import (
    TO_CHECK,
    TO_READ_DATA,
    check_permissions,
    read_server,
    require_access,
)
from requorum.statefulset.access.pods import TemporaryPods
from requorum.statefulset.access.programs import describe_missing
from requorum.statefulset.access.service_account import prefer_service_account
from requorum.statefulset.access.surveyor import Surveyor
from requorum.statefulset.facts.observations import PodObservation, find_patterns
from requorum.statefulset.facts.settings import parse_settings
from requorum.statefulset.facts.survey import Survey
from requorum.statefulset.rules.traps import check_owner, check_settings, find_unknown_settings


def init_statefulset(reference: str, context: str | None, tools_image: str, cluster: str, path: Path) -> str:
    """Write the inventory, and return what to tell the operator. Raises InitError."""
    namespace, _, name = reference.partition("/")
    if not (is_object_name(namespace) and is_object_name(name)):
        raise InitError(f"--statefulset: expected NAMESPACE/NAME, such as milvus/milvus-etcd, found {reference!r}.")
    output.require_creatable(path)
    try:
        target = _locate(Target(context or "", namespace, name, tools_image=tools_image))
        if problems := output.find_problems(_render(target, cluster)):
            raise InitError(
                *(f"{problem.field}: expected {problem.expected}, found {problem.found}." for problem in problems)
            )
        with closing(Kubectl(target)) as kubectl:
            missing = require_access(kubectl, TO_CHECK)
            survey = _survey(kubectl, may_create_pods=set(missing).isdisjoint(TO_READ_DATA))
    except RemoteError as error:
        raise MemberListError(f"The StatefulSet {reference} cannot be read.", error.found, error.advice) from None
    findings = [*check_permissions(target, missing), *check_settings(survey), *check_owner(survey.workload)]
    steps = FirstSteps(path)
    heading = lines("# Requorum inventory, written by `requorum init --statefulset`.", "#", *steps.as_comments())
    settings = _render(replace(target, uid=survey.workload.uid, observed=_summarize(survey)), cluster)
    output.create(path, f"{heading}\n\n{settings}")
    written = labelled("wrote", f"{printable(str(path))}, the inventory of the cluster {cluster}")
    place = labelled("etcd", f"the StatefulSet {target}, in {target.place}")
    warnings = [labelled("warning", f"[{problem.code}] {problem}") for problem in findings]
    next_step = labelled("next", steps.describe_next(is_healthy=_is_healthy(survey)))
    return "\n\n".join([lines(written, place), *warnings, next_step])


def _is_healthy(survey: Survey) -> bool:
    """Return whether every pod serves the same data as a voter, without an alarm or an unfinished recovery."""
    if survey.failed or survey.marker or survey.fenced or len(survey.histories) != 1:
        return False
    if survey.has_alarm("NOSPACE") or survey.has_alarm("CORRUPT"):
        return False
    return len(survey.members.voters) == len(survey.members.members) == len(survey.replicas)


def _locate(target: Target) -> Target:
    """Return the target with the context and the server that kubectl uses now."""
    if not target.context:
        target = prefer_service_account(target)
        if target.service_account:
            return target
        target = replace(target, context=Kubectl(target).read_config("current-context"))
    return replace(target, server=read_server(Kubectl(target)))


def _survey(kubectl: Kubectl, *, may_create_pods: bool) -> Survey:
    surveyor = Surveyor(kubectl, None)
    survey = surveyor.survey()
    if missing := surveyor.find_missing_programs(survey):
        raise InitError(
            f"{describe_missing(missing)} Requorum therefore needs a static BusyBox to work on the volumes.",
            "Name an image that the nodes can pull, such as `--tools-image busybox:musl`.",
        )
    if may_create_pods and not _is_enough_for_checks(survey):
        with closing(TemporaryPods(kubectl)) as temporary:
            return Surveyor(kubectl, None, temporary).survey()
    return survey


def _is_enough_for_checks(survey: Survey) -> bool:
    flags = ("listen-client-urls", "cert-file", "quota-backend-bytes")
    is_known = all(replica.settings.is_known(flag) for replica in survey.replicas.values() for flag in flags)
    return is_known and not find_unknown_settings(survey)


def _summarize(survey: Survey) -> Observed | None:
    """Return what a check could no longer see after the logs are rotated."""
    workload = survey.workload
    learned = {name: workload.learned_settings(name) for name in survey.replicas}
    if len(learned) == 1:
        [settings] = learned.values()
    else:
        settings = find_patterns(
            PodObservation(settings=parse_settings(learned[name]), member=name) for name in learned
        )
    if workload.shows_all_settings or not settings:
        return None
    return Observed(workload.revision, settings)


def _render_observed(observed: Observed) -> dict[str, object]:
    section = {
        "revision": observed.revision,
        "settings": {flag: value for flag, value in observed.settings.items() if value},
        "unset": " ".join(flag for flag, value in observed.settings.items() if not value),
    }
    return {name: value for name, value in section.items() if value}


def _render(target: Target, cluster: str) -> str:
    section = {name: value for name, value in asdict(target).items() if value}
    if target.observed:
        section["observed"] = _render_observed(target.observed)
    comment = (
        "# kubectl must know this context, through KUBECONFIG or ~/.kube/config. The current context is never used.\n"
    )
    if target.service_account:
        comment = (
            "# This inventory works only in a pod. Elsewhere, replace `service_account` with kubectl's `context`.\n"
        )
    return comment + yaml.safe_dump({"cluster": cluster, "statefulset": section}, sort_keys=False)
