"""Test the members' DNS names in the state that a run will create.

Invariant: no member is stopped or removed unless its new pod can find its peers. A headless Service publishes only the
Ready pods, unless it has `publishNotReadyAddresses`. A cluster can serve that way, and still be unable to start.
"""

import json
import re
from dataclasses import replace
from urllib.parse import urlsplit

from requorum.common.problems import Problem, RefusalError, refuse_if
from requorum.common.wording import command, lines
from requorum.etcd.versions import numbers_of
from requorum.statefulset.facts.settings import Json
from requorum.statefulset.facts.survey import Replica, Survey
from requorum.statefulset.rules.work import Inspector, Work

_NEEDS_NO_QUORUM = re.compile(r"/?(livez|metrics|health\?.*serializable=true)")


def plan_names(survey: Survey, work: Work, inspector: Inspector) -> Work:
    """Return the work, adapted to the names that its pods will have. Raises RefusalError if it could not finish."""
    # A single member that only starts has no peer to look up.
    starts_peers = bool(work.start) and len(work.kept) > 1
    if not work.repairs and not starts_peers:
        return work
    # Names from another Service cannot be judged by testing this one.
    if not _has_pod_names(survey):
        return work
    has_ready_quorum = _keeps_ready_quorum(survey, work)
    # No pod starts, so only the names of Ready pods are needed.
    if has_ready_quorum and not work.restarted:
        refuse_if(_check_ready_names(survey, inspector), may_pass=True)
        return work

    problems = check_names_at_start(survey, inspector)
    if not problems:
        return work
    # A starting pod has no name. It can still connect to its peers, provided that the lookup of theirs gives no error.
    if has_ready_quorum and _can_join_without_name(survey, work) and not inspector.look_up(is_ready=True):
        return replace(work, joins_without_name=True)
    raise RefusalError(problems, may_pass=True)


def _keeps_ready_quorum(survey: Survey, work: Work) -> bool:
    """Return whether members serve throughout the work, and are Ready, so that the Service publishes their names."""
    if work.stops_all or not survey.serving:
        return False
    return bool(work.running) and all(survey.replicas[name].is_ready for name in work.running)


def check_names_at_start(survey: Survey, inspector: Inspector) -> list[Problem]:
    """Return why a pod that has no quorum yet would have no name. Raises RefusalError if that cannot be tested."""
    if len(survey.replicas) < 2 or not _has_pod_names(survey):
        return []
    # Such a pod is Ready before it has a quorum, so it needs no `publishNotReadyAddresses`.
    if _becomes_ready_alone(survey):
        return _check_ready_names(survey, inspector)
    error = inspector.look_up(is_ready=False)
    if not error:
        return []
    # If Ready pods have no names either, publishing the others would not be enough.
    return _check_ready_names(survey, inspector) or [_explain_unpublished(survey, error)]


def check_dns(survey: Survey) -> list[Problem]:
    """Return the failed lookup that the survey has seen, if any."""
    return [_explain_unresolved(survey, survey.dns_error)] if survey.dns_error else []


def _check_ready_names(survey: Survey, inspector: Inspector) -> list[Problem]:
    error = inspector.look_up(is_ready=True)
    return [_explain_unresolved(survey, error)] if error else []


def _explain_unresolved(survey: Survey, error: str) -> Problem:
    service = survey.workload.service
    remedy = lines(
        f"Check the cluster's DNS. The Service {service} must exist, be headless (`clusterIP: None`) and select the pods:",
        survey.target.command("get", "service", service, "-o", "yaml"),
        "If it lacks `publishNotReadyAddresses: true`, set that. Then rerun.",
        _render_patch(survey),
    )
    return Problem("dns-failed", "", f"DNS does not resolve the name of a running pod: {error}", remedy)


def _explain_unpublished(survey: Survey, error: str) -> Problem:
    summary = lines(
        "Only Ready pods have DNS names. A starting member needs its name to reach a quorum, and may not be Ready without one.",
        command(error),
    )
    remedy = lines(
        f"Set `publishNotReadyAddresses: true` on the Service {survey.workload.service}, and rerun. That restarts no pod.",
        _render_patch(survey),
    )
    return Problem("dns-needs-ready-pod", "", summary, remedy)


def _render_patch(survey: Survey) -> str:
    patch = json.dumps({"spec": {"publishNotReadyAddresses": True}})
    return survey.target.command("patch", "service", survey.workload.service, "-p", patch)


def _has_pod_names(survey: Survey) -> bool:
    """Return whether the peers use the names that the StatefulSet's Service gives its pods."""
    service = survey.workload.service
    return all(
        replica.settings.peer_host.split(".")[:2] == [name, service] for name, replica in survey.replicas.items()
    )


def _becomes_ready_alone(survey: Survey) -> bool:
    """Return whether the probes are known to pass without a quorum."""
    container = survey.workload.container
    replica = next(iter(survey.replicas.values()))
    probes = [container[kind] for kind in ("startupProbe", "readinessProbe") if container.get(kind)]
    return all(_passes_without_quorum(probe, container, replica) for probe in probes)


def _passes_without_quorum(probe: Json, container: Json, replica: Replica) -> bool:
    if "tcpSocket" in probe:  # etcd opens its ports before it looks for its peers.
        return True
    request = probe.get("httpGet")
    if request is None:  # What a script tests is unknown.
        return False
    if not _NEEDS_NO_QUORUM.match(request.get("path", "")):
        return False
    # etcd answers on its client port only once it has joined a quorum.
    named_ports = {port.get("name"): port["containerPort"] for port in container.get("ports", ())}
    port = named_ports.get(request["port"], request["port"])
    return bool(port != urlsplit(replica.settings.client_url()).port)


def _can_join_without_name(survey: Survey, work: Work) -> bool:
    """Return whether a member can catch up through the connections that it opens itself."""
    for name in work.final_members:
        replica = survey.replicas[name]
        # A peer that verifies the new member's certificate would look up its name.
        if replica.settings.verifies_peers:
            return False
        # The new member has to start from the leader's snapshot and member list. That rules out the v2 API and etcd 3.4.
        if replica.settings.is_on("enable-v2"):
            return False
        if replica.status and numbers_of(replica.status.version) < (3, 5):
            return False
    return True
