"""etcd as a static pod, which OpenShift's node service runs from a manifest.

A manifest outside the manifest directory is not run, even after a reboot. Stopping etcd therefore also fences it.
"""

from dataclasses import dataclass

from requorum.common.parsing.env_file import Dialect
from requorum.common.problems import Problem
from requorum.hosts.changes.base import ScriptChange
from requorum.hosts.changes.config import SetForce
from requorum.hosts.changes.service import EnableEtcd
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.launchers.facts.runtime import ASIDE, ASIDE_DIRECTORY
from requorum.hosts.launchers.facts.service import NOT_AT_BOOT
from requorum.hosts.runtimes.base import (
    START_BY_RECOVERY,
    Runtime,
    check_force_not_set,
    check_unit_loaded,
    config_not_read,
    kill_if_hung,
    numeric_user,
)
from requorum.hosts.runtimes.static_pod.changes import ParkManifest, StartPod
from requorum.hosts.runtimes.static_pod.problems import check_node_service, check_probe_removable, check_single_manifest
from requorum.run.change import Change

_END_POD = "sleep 30 && pkill -xf etcd --ns 1 --nslist net"
"""Normally the node service has stopped the pod by then. It stops none if it is down or has not reached an API server
since it started, but in that case it does not restart the killed pod either.

The pod runs `etcd` without a path or arguments, on the host's network. That tells it from a unit's or a workload's etcd."""


@dataclass(frozen=True)
class StaticPod(Runtime):
    """The `Runtime` for the etcd static pod of OpenShift 3.10 and 3.11."""

    name = "static-pod"
    env_dialect = Dialect.SHELL  # the pod's script sources the file
    unknown_version_reason = "the kubelet removes both a minute after a pod exits"
    has_own_unit = False
    is_run_by_kubelet = True
    stop_is_fence = True
    removes_probe = True

    def stop(self, facts: HostFacts) -> list[ScriptChange]:
        return [*kill_if_hung(facts), ParkManifest(facts.name, facts.unit.runtime.unit)]

    def fence(self, facts: HostFacts) -> list[Change]:
        return list(self.stop(facts))

    def start(self, facts: HostFacts, loading: int) -> list[Change]:
        return [StartPod(facts.name, facts.unit.runtime.unit, patience=StartPod.patience + loading)]

    def run(self, facts: HostFacts) -> list[Change]:
        return [StartPod(facts.name, facts.unit.runtime.unit, serves=False)]

    def start_at_boot(self, facts: HostFacts) -> list[Change]:
        """Enable the node service, which runs every manifest in its directory."""
        runtime = facts.unit.runtime
        return [] if runtime.node_at_boot else [EnableEtcd(facts.name, runtime.unit)]

    def force(self, facts: HostFacts, *, leads_joins: bool = False) -> list[Change]:
        """Set the variable in the configuration file. The manifest is parked at this point, so a reboot is harmless."""
        return [SetForce(facts.name, present=True)]

    def unforce(self, facts: HostFacts) -> list[Change]:
        return [SetForce(facts.name, present=False)]

    def unfence(self, facts: HostFacts) -> list[Change]:
        """Do nothing. Moving the manifest back starts etcd at once, so that is left to `start`."""
        return []

    def unfence_only(self, facts: HostFacts) -> list[Change]:
        """Move the manifest to where OpenShift's documentation puts a stopped pod, which does not count as a fence."""
        return [ParkManifest(facts.name, facts.unit.runtime.unit, ASIDE)] if facts.unit.fenced else []

    def evidence(self, facts: HostFacts) -> str:
        return f"its manifest is {facts.unit.runtime.manifest}"

    def definition_files(self, facts: HostFacts) -> tuple[str, ...]:
        return (facts.unit.runtime.profile.manifest,)

    def container_user(self, facts: HostFacts) -> tuple[str, set[str]]:
        pod = facts.unit.pod
        return numeric_user(pod.manifest.user, pod.manifest.group) if pod else ("", set())

    def obstacles(self, facts: HostFacts) -> list[Problem]:
        problems = [*check_unit_loaded(facts), *check_node_service(facts), *check_probe_removable(facts)]
        if facts.conf.path not in facts.unit.exec_start:
            problems.append(config_not_read(facts))
        return problems + check_force_not_set(facts)

    def duplicates(self, facts: HostFacts) -> list[Problem]:
        return check_single_manifest(facts, node="node service", installer="playbook")

    def abort_obstacles(self, facts: HostFacts) -> list[Problem]:
        profile = facts.unit.runtime.profile
        if profile.aside not in facts.unit.runtime.other_manifests:
            return []
        summary = (
            f"The pod is to stay stopped, so its manifest would be moved to {profile.aside}. That file already exists."
        )
        remedy = f"Compare it with {profile.parked}. Then move it away and abort again:\n  mv {profile.aside} /root/"
        return [Problem("manifest-destination-exists", facts.name, summary, remedy)]

    def boot_problems(self, facts: HostFacts) -> list[Problem]:
        runtime = facts.unit.runtime
        if facts.unit.file_state not in NOT_AT_BOOT:
            return []
        cause, remedy = f"{runtime.unit} is not enabled", f"Run:\n  systemctl enable {runtime.short}"
        if facts.unit.fenced or not runtime.runs_at_boot:
            cause = f"its manifest is at {runtime.manifest}. {runtime.unit} must also be enabled"
            remedy = START_BY_RECOVERY
        return [Problem("not-started-at-boot", facts.name, f"etcd does not start at boot: {cause}.", remedy)]

    def is_disabled(self, facts: HostFacts) -> bool:
        return not facts.unit.runtime.runs_at_boot

    def keep_stopped_command(self, facts: HostFacts) -> str:
        runtime = facts.unit.runtime
        if not runtime.runs_at_boot:  # the manifest is already moved out, but the pod was not stopped
            return _END_POD
        return f"mkdir -p {ASIDE_DIRECTORY} && mv --backup=numbered -T {runtime.manifest} {ASIDE} && {_END_POD}"

    def restart_command(self, facts: HostFacts) -> str:
        return "master-restart etcd"

    def log_command(self, facts: HostFacts) -> str:
        return "master-logs etcd etcd"

    def force_path(self, facts: HostFacts) -> str:
        return facts.conf.path
