"""Give the real logs of a lab's members to `explain`.

It must name an injected fault first, and must report no current fault once the cluster is healthy.
"""

import json
import re
from collections.abc import Callable, Iterable
from contextlib import closing
from functools import partial
from pathlib import Path

from lab import Lab, LabError, compose, docker, docker_run, supervisord, wait
from lab.client import Client
from lab.parallel import in_parallel
from lab.spec import Host
from lab.statefulset import Etcd
from requorum.offline.logs.scan import Finding, scan

Cluster = Lab | Etcd
Member = Host | str | int

_LOG_COMMANDS = {
    "static-pod": "master-logs etcd etcd",
    "container": f"journalctl -a -u {docker.ETCD_UNIT}",
    "compose": f"docker logs {compose.CONTAINER}",
    "docker-run": f"docker logs {docker_run.CONTAINER}",
    "supervisord": f"cat {supervisord.LOG} /var/log/supervisor/{supervisord.PROGRAM}-stderr*",
    "kubeadm": "ls -tr /var/log/pods/kube-system_etcd-*/etcd/*.log | xargs -r cat",
}
"""By topology. Any other has a unit."""
_OVERLOAD = {"slow", "disk-slow", "clock-skew", "timeouts", "health-failed"}
"""On a busy machine, etcd gives these warnings whatever the test has done."""
_REFUSALS = {
    "certificate-expired",
    "certificate-setting",
    "certificate-wrong",
    "certificate-absent",
    "scheme-mismatch",
    "login-refused",
    "revision-gone",
    "lease-expired",
}
"""etcd logs that it refuses a client, but not that it accepts one. Only some minutes of silence can end these."""
_NAMES_PEER = re.compile(r"rafthttp|remote-peer|peer endpoint|peer ?URL")
_FAILED_PROBE = re.compile(r"health check for peer|prober detected unhealthy status")
_SETTLE_SECONDS = 20
_FAULT_SECONDS = 90
_QUOTED_LINES = 15


def read_log(cluster: Cluster, member: Member) -> str:
    """Return a member's log, as its operator would get it."""
    if isinstance(cluster, Etcd):
        return cluster.namespace.admin("logs", f"etcd-{member}", "--container=etcd", check=False).stdout
    host = cluster.host(member)
    command = _LOG_COMMANDS.get(cluster.record.spec.topology, f"journalctl -a -u {host.layout.unit}")
    return cluster.run(host, f"exec 2>&1; {command}", check=False).stdout


def assert_explained(cluster: Cluster, member: Member, situation: str) -> None:
    """Wait until `explain` names this situation first for a member's log."""

    def check() -> None:
        log = read_log(cluster, member)
        faults = _find_faults(log)
        if not faults or faults[0].situation.name != situation:
            raise LabError(_describe(member, faults, log))

    wait.until_passes(check, f"explain names {situation} first", _FAULT_SECONDS)


def assert_quiet_if_healthy(cluster: Cluster, reports: Iterable[Path]) -> None:
    """Fail if `explain` reports a current fault on a healthy cluster. The test's runs are below `reports`."""
    if _has_last_run_failed(reports):  # Members can serve despite a fault, such as an expired certificate.
        return
    if isinstance(cluster, Etcd):
        members = list(cluster.members)
    else:
        members = [host.short for host in cluster.hosts if cluster.is_on(host)]

    def is_healthy(member: Member) -> bool:
        return _is_healthy(partial(cluster.client, member, timeout=1), len(members))

    def check() -> None:
        if not members or not all(in_parallel(is_healthy, members)):
            return
        descriptions = []
        for member, log in zip(members, in_parallel(partial(read_log, cluster), members), strict=True):
            faults = _without_refusals(_find_faults(log))
            if faults and _is_log_in_use(cluster, member):
                descriptions.append(_describe(member, faults, log))
        if descriptions:
            raise LabError("".join(descriptions))

    # A member that has just started may not have logged all its connections yet.
    wait.until_passes(check, "explain reports no fault on the healthy cluster", _SETTLE_SECONDS)


def _has_last_run_failed(reports: Iterable[Path]) -> bool:
    summaries = [path for directory in reports for path in directory.rglob("summary.json")]
    if not summaries:
        return False
    newest = max(summaries, key=lambda path: path.stat().st_mtime)
    return json.loads(newest.read_bytes())["exit"] != 0


def _is_healthy(connect: Callable[[], Client], member_count: int) -> bool:
    """Return whether a member serves, has no alarm, and lists that many members."""
    try:
        with closing(connect()) as client:
            if not client.healthy() or len(client.members()) != member_count:
                return False
            return not client.call("/maintenance/alarm").get("alarms")
    except LabError:
        return False


def _is_log_in_use(cluster: Cluster, member: Member) -> bool:
    """Return False if the test has moved etcd to another launcher, so that the log ends with its stop."""
    if isinstance(cluster, Etcd):
        return True
    return cluster.run(member, cluster.runtime_of(member).state, check=False).stdout.startswith("active")


def _without_refusals(faults: list[Finding]) -> list[Finding]:
    """Leave out what a refusal has caused. If a certificate is replaced in place, a peer's probe also recovers silently."""
    remaining = [fault for fault in faults if not _is_refused_client(fault)]
    if len(remaining) == len(faults):
        return remaining
    return [fault for fault in remaining if not _FAILED_PROBE.search(fault.line)]


def _is_refused_client(fault: Finding) -> bool:
    return fault.situation.name in _REFUSALS and not _NAMES_PEER.search(fault.line)


def _find_faults(log: str) -> list[Finding]:
    findings = scan([log.encode(errors="replace")])
    return [finding for finding in findings if not finding.has_ended and finding.situation.name not in _OVERLOAD]


def _describe(member: Member, faults: list[Finding], log: str) -> str:
    lines = [f"{fault.situation.name} ({fault.count} lines): {fault.line}" for fault in faults] or ["no fault"]
    lines.append("The log ends with:")
    lines += [f"  {line[:300]}" for line in log.splitlines()[-_QUOTED_LINES:]]
    return "\n  ".join([f"\nFor member {member}, explain reports:", *lines])
