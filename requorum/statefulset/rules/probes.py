"""Find the state of etcd that makes a probe fail.

`/health` fails during an alarm and without a leader. As a liveness probe, it turns either into a crash loop, in which no
member lives long enough for a snapshot and a defragmentation. A rebuild ends the alarm while the members are stopped.
"""

import math
import re
from collections.abc import Collection, Sequence
from urllib.parse import parse_qs

from requorum.etcd.alarms import CORRUPT, NOSPACE
from requorum.statefulset.facts.settings import Json
from requorum.statefulset.facts.survey import Replica, Survey

_SIGNAL_CODES = (137, 143)
"""The exit codes after SIGKILL and SIGTERM."""
_REPAIR_SECONDS = 900
"""A probe that tolerates failures for this long leaves time to end an alarm while the members run."""
_ASKS_ETCD = re.compile("health|readyz|etcdctl")


def list_killing_probes(container: Json) -> dict[str, Json]:
    """Return the probes whose failure makes the kubelet stop the container, by their kind."""
    return {kind: container[f"{kind}Probe"] for kind in ("startup", "liveness") if f"{kind}Probe" in container}


def find_tolerated_pause(container: Json) -> float:
    """Return for how many seconds a running etcd may answer no request before the kubelet can stop it."""
    probe = container.get("livenessProbe")
    if not probe or "tcpSocket" in probe:  # A blocked etcd still accepts connections.
        return math.inf
    # The first failure can come at once. These defaults are those of Kubernetes.
    between_failures = probe.get("periodSeconds", 10) * (probe.get("failureThreshold", 3) - 1)
    return float(between_failures + probe.get("timeoutSeconds", 1))


def is_killed_by_probe(replica: Replica) -> bool:
    """Return whether a signal has last stopped a container that has such a probe."""
    pod = replica.pod
    if pod is None or not pod.restarts or not list_killing_probes(pod.container):
        return False
    # The kernel also uses SIGKILL, so the exit code alone would blame the probe.
    if pod.last_exit.get("reason") == "OOMKilled":
        return False
    code = pod.last_exit.get("exitCode")
    if code in _SIGNAL_CODES or replica.log.was_signalled:
        return True
    # As the first process of its container, etcd exits with 0 after SIGTERM. So may a start script that gives up.
    return code == 0 and replica.log.lacked_leader


def may_be_killed_for(alarm: str, container: Json) -> bool:
    return any(_may_fail_for(alarm, probe) for probe in list_killing_probes(container).values())


def find_fatal_alarm(survey: Survey, stored: Collection[str] = ()) -> str:
    """Return the alarm for which the template's probes stop the members, or soon would; empty if there is none.

    `stored` has the alarms in the volumes, which count only while no member serves.
    """
    for alarm in (CORRUPT, NOSPACE):
        is_raised = survey.has_alarm(alarm) if survey.serving else alarm in stored
        if is_raised and _is_fatal(survey, alarm):
            return alarm
    return ""


def _is_fatal(survey: Survey, alarm: str) -> bool:
    for kind, probe in list_killing_probes(survey.workload.container).items():
        if not _may_fail_for(alarm, probe):
            continue
        if _is_certain_to_kill(survey, kind, probe):
            return True
        # With a patient probe, or with a script whose test is unknown, only the effect counts.
        if any(is_killed_by_probe(replica) and not _is_ready(replica) for replica in survey.replicas.values()):
            return True
    return False


def _is_certain_to_kill(survey: Survey, kind: str, probe: Json) -> bool:
    """Return whether a probe that fails for an alarm would stop the members before a repair has ended it."""
    if "httpGet" not in probe:  # What a script tests is unknown.
        return False
    # These defaults are those of Kubernetes.
    tolerated_seconds = probe.get("periodSeconds", 10) * probe.get("failureThreshold", 3)
    if tolerated_seconds >= _REPAIR_SECONDS:
        return False
    # A startup probe ends with its first success, so it threatens only members that have yet to start.
    return kind == "liveness" or not survey.serving


def _is_ready(replica: Replica) -> bool:
    return replica.is_serving and replica.is_ready


def _may_fail_for(alarm: str, probe: Json) -> bool:
    if "httpGet" not in probe:
        return _asks_etcd(probe) and f"exclude={alarm}" not in _request_of(probe)
    path, _, query = _request_of(probe).lstrip("/").partition("?")
    excluded = parse_qs(query).get("exclude", ())
    # `/readyz` ignores NOSPACE, and has its own name for the test of CORRUPT.
    if path == "readyz":
        return alarm == CORRUPT and "data_corruption" not in excluded
    return path == "health" and alarm not in excluded


def _request_of(probe: Json) -> str:
    return str(probe.get("httpGet", {}).get("path", "")) or " ".join(probe.get("exec", {}).get("command", ()))


def _asks_etcd(probe: Json) -> bool:
    return bool(_ASKS_ETCD.search(_request_of(probe)))


def find_logged_alarm(replica: Replica) -> str:
    """Return the alarm that a member has logged before a probe stopped it, if that probe can fail for it."""
    if replica.pod and is_killed_by_probe(replica):
        for alarm in sorted(replica.log.alarms):
            if may_be_killed_for(alarm, replica.pod.container):
                return alarm
    return ""


def was_killed_without_leader(replica: Replica) -> bool:
    if replica.pod is None or not is_killed_by_probe(replica) or not replica.log.lacked_leader:
        return False
    return any(map(_asks_etcd, list_killing_probes(replica.pod.container).values()))


def are_out_of_step(intact: Sequence[Replica], quorum: int) -> bool:
    """Return whether members lack a quorum because each is stopped for lacking one before the others have started."""
    if quorum <= 1:  # A single member waits for no other.
        return False
    waiting = [replica for replica in intact if not replica.is_running]
    # Enough members run at the same time, so something else keeps them from electing a leader.
    if len(intact) - len(waiting) >= quorum:
        return False
    return all(map(was_killed_without_leader, waiting))


def is_waiting_needlessly(survey: Survey, replica: Replica) -> bool:
    """Return whether a probe has stopped a member for a state that the serving cluster has since left."""
    if replica.is_running:
        return False
    alarm = find_logged_alarm(replica)
    if alarm:
        return not survey.has_alarm(alarm)
    return was_killed_without_leader(replica)


def describe_fatal_alarm(survey: Survey, alarm: str) -> str:
    effect = "keeps stopping" if any(map(is_killed_by_probe, survey.replicas.values())) else "would stop"
    cause = "A full quota has raised an alarm. " if alarm == NOSPACE else ""
    return (
        f"{cause}The {alarm} alarm makes a probe fail, so the kubelet {effect} etcd. "
        "The alarm is therefore cleared while the members are stopped."
    )


def advise_on_probe(alarm: str) -> str:
    """Return how to keep the next alarm from stopping the members; empty if no alarm has done so."""
    if not alarm:
        return ""
    return (
        f"The {alarm} alarm made a liveness or startup probe fail, although a restart ends no alarm. "
        "Have that probe ask for `/livez`, which needs etcd 3.5.11 or later."
    )
