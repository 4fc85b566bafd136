"""etcd as the static pod that kubeadm writes: its settings are the manifest's arguments.

An edit of the manifest replaces the pod, so settings are edited only while it is parked. The probes are never edited.
"""

import re
from dataclasses import dataclass, replace

from requorum.common.problems import Problem
from requorum.common.shell import sh
from requorum.etcd.config.manifest import with_force
from requorum.etcd.config.model import ConfigError
from requorum.hosts.changes.backup import SavePodLog
from requorum.hosts.changes.base import ScriptChange
from requorum.hosts.changes.maintenance import Maintenance
from requorum.hosts.diagnosis.advice import advise_change
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.launchers.containers import manifest
from requorum.hosts.launchers.containers.pod_profile import KUBEADM
from requorum.hosts.launchers.facts.runtime import KUBEADM_LOG_COMMAND
from requorum.hosts.runtimes.base import check_no_conflicts, kill_if_hung
from requorum.hosts.runtimes.static_pod.kubelet import KeepPodAlive, ReturnManifest, RunPod, StopPod, set_force
from requorum.hosts.runtimes.static_pod.problems import check_single_manifest
from requorum.hosts.runtimes.static_pod.runtime import StaticPod
from requorum.run.change import Change
from requorum.run.unknown import MissingFactError

_PKI = tuple(
    f"/etc/kubernetes/pki/etcd/{name}" for name in ("ca.key", "healthcheck-client.crt", "healthcheck-client.key")
)
"""The files of kubeadm's etcd that no setting refers to. Other installers keep such files in /etc/etcd."""


@dataclass(frozen=True)
class KubeadmPod(StaticPod):
    """The `Runtime` for kubeadm's etcd, stacked or external."""

    implies_control_plane = True
    restarts_on_edit = True
    forced_start_note = (
        "The kubelet and the control plane stay stopped until etcd has restarted without --force-new-cluster. "
        "If this run ends before that, run the same command again."
    )
    forces_by_flag = True
    removes_probe = False

    def stop(self, facts: HostFacts) -> list[ScriptChange]:
        return [*kill_if_hung(facts), _stop(facts, KUBEADM.parked)]

    def start(self, facts: HostFacts, loading: int) -> list[Change]:
        return [RunPod(facts.name, facts.unit.runtime.unit, patience=RunPod.patience + loading)]

    def run(self, facts: HostFacts) -> list[Change]:
        return [RunPod(facts.name, facts.unit.runtime.unit, serves=False)]

    def force(self, facts: HostFacts, *, leads_joins: bool = False) -> list[Change]:
        """Add the flag to the manifest, which is parked at this point. Raises MissingFactError if it has no place."""
        try:
            return [set_force(facts, present=True)]
        except ConfigError as error:
            raise MissingFactError(facts.name, "a manifest that can be edited", str(error)) from None

    def unforce(self, facts: HostFacts) -> list[Change]:
        return [set_force(facts, present=False)]

    def unfence_only(self, facts: HostFacts) -> list[Change]:
        """Move the manifest next to the manifest directory, where it is neither run nor a fence.

        A member that was down only because its kubelet was stopped gets that state back.
        """
        if not facts.unit.fenced:
            return []
        baseline = facts.baseline
        if baseline and baseline.written and (baseline.etcd, baseline.enabled) == ("inactive", "enabled"):
            return [ReturnManifest(facts.name, facts.unit.runtime.unit)]
        return [_stop(facts, KUBEADM.aside)]

    def keep_alive_during(self, facts: HostFacts, change: Maintenance) -> Change:
        tolerated = facts.unit.liveness_seconds
        return KeepPodAlive(facts.name, facts.unit.runtime.unit, change, tolerated) if tolerated else change

    def save_log(self, facts: HostFacts, directory: str) -> list[Change]:
        return [SavePodLog(facts.name, directory)]

    def definition_files(self, facts: HostFacts) -> tuple[str, ...]:
        return KUBEADM.manifest, *_PKI

    def after_edit(self, facts: HostFacts, text: str) -> HostFacts:
        parsed = manifest.parse(text, facts.conf.path)
        pod = facts.unit.pod and replace(facts.unit.pod, manifest=parsed)
        return replace(facts, unit=replace(facts.unit, pod=pod, exec_start=parsed.command))

    def is_killed_without_quorum(self, facts: HostFacts) -> bool:
        """Return whether a probe of kubeadm's pod will kill an etcd that has no quorum.

        The startup probe does so to an etcd that has not served since its start. The liveness probe does so only in older
        manifests, where it needs a quorum.
        """
        pod = facts.unit.pod
        if pod is None or not facts.unit.runtime.runs_at_boot:
            return False
        return pod.manifest.liveness_needs_quorum or (bool(pod.manifest.startup_seconds) and facts.api.status is None)

    def duplicates(self, facts: HostFacts) -> list[Problem]:
        return check_single_manifest(facts, node="kubelet", installer="kubeadm command")

    def obstacles(self, facts: HostFacts) -> list[Problem]:
        return [*_check_kubelet(facts), *_check_pod_path(facts), *_check_forcible(facts), *check_no_conflicts(facts)]

    def config_problems(self, facts: HostFacts) -> list[Problem]:
        if facts.processes:
            return check_no_conflicts(facts)  # The kubelet has started this etcd, whatever its files say now.
        return [*_check_pod_path(facts), *check_no_conflicts(facts)]

    def keep_stopped_command(self, facts: HostFacts) -> str:
        runtime = facts.unit.runtime
        move = f"mv --backup=numbered -T {runtime.manifest} {KUBEADM.aside} && " if runtime.runs_at_boot else ""
        return f"{move}systemctl try-restart {runtime.short} && {_format_end_command(facts)}"

    def restart_command(self, facts: HostFacts) -> str:
        short = facts.unit.runtime.short
        return f"systemctl stop {short} && {_format_end_command(facts)} && systemctl start {short}"

    def log_command(self, facts: HostFacts) -> str:
        if facts.unit.pod and not facts.unit.pod.has_log:
            return f"journalctl -u {facts.unit.runtime.short} -n 50"
        return KUBEADM_LOG_COMMAND

    def force_path(self, facts: HostFacts) -> str:
        return facts.unit.runtime.manifest


def _stop(facts: HostFacts, to: str) -> ScriptChange:
    return StopPod(facts.name, facts.unit.runtime.unit, min(facts.conf.peer_ports, default=2380), to)


def _check_kubelet(facts: HostFacts) -> list[Problem]:
    """Return a problem if the kubelet fails. One that is merely stopped is started together with etcd.

    Asking the operator to start it would be harmful: it would run an emptied etcd, which may bootstrap a cluster.
    """
    runtime = facts.unit.runtime
    if runtime.node in ("active", "inactive"):
        return []
    summary = f"{runtime.unit} is {runtime.node}. Only this service starts static pods."
    remedy = (
        f"Fix the fault that its log shows, and leave it stopped. Requorum starts it when etcd may run.\n"
        f"  systemctl stop {runtime.short}; systemctl reset-failed {runtime.short}; journalctl -u {runtime.short}"
    )
    return [Problem("node-service-inactive", facts.name, summary, remedy)]


def _check_pod_path(facts: HostFacts) -> list[Problem]:
    """Return a problem if the kubelet does not read the directory of etcd's manifest."""
    other = facts.unit.pod.other_path if facts.unit.pod else None
    if other is None:
        return []
    setting = "--pod-manifest-path" if other.is_flag else "staticPodPath"
    if other.path:
        cause = f"{setting} in {other.file} tells the kubelet to read static pods from {other.path}"
    else:
        cause = f"{other.file} has no {setting}, so the kubelet reads no static pods"
    summary = f"{cause}. etcd's manifest belongs in {KUBEADM.directory}."
    # A restart by hand would also run an emptied etcd, which may bootstrap a cluster.
    remedy = f"Set {setting} to {KUBEADM.directory} in that file. Requorum restarts the kubelet when etcd may run."
    if other.is_flag:
        remedy += " After the edit, run:\n  systemctl daemon-reload"
    return [Problem("node-service-inactive", facts.name, summary, remedy)]


def _check_forcible(facts: HostFacts) -> list[Problem]:
    """Return a problem if this host could be a survivor, but its manifest has no place for `--force-new-cluster`."""
    try:
        _ = facts.has_data and with_force(facts.conf.text, facts.conf.path)
    except ConfigError as error:
        remedy = advise_change(facts, "Correct that.", facts.unit.runtime.manifest)
        return [Problem("manifest-not-editable", facts.name, str(error), remedy)]
    return []


def _format_end_command(facts: HostFacts) -> str:
    """Return the command that ends the member, if it is running.

    A workload's etcd has a network of its own, and another etcd on the host has another data directory.
    """
    data_dir = re.sub(r"[][.*+?^$(){}|\\]", r"\\\g<0>", facts.conf.get("data-dir"))
    pattern = f"^[^ ]*etcd( .*)? --data-dir[= ]{data_dir}( |$)"
    if not facts.has_flag("data-dir"):  # The manifest gives it in a variable or a file.
        pattern = "^etcd( |$)"
    return sh(t"{{ pkill -f {pattern} --ns 1 --nslist net || true; }}")
