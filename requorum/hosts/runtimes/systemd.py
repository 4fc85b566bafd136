"""etcd as a systemd service."""

import re
from dataclasses import dataclass

from requorum.common.parsing.env_file import Dialect
from requorum.common.problems import Problem
from requorum.hosts.changes.service import StartEtcd
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.launchers.facts.advisor import ProgramAdvice
from requorum.hosts.launchers.facts.discovery_errors import advise_commands
from requorum.hosts.launchers.facts.process import Process
from requorum.hosts.launchers.facts.runtime import CONTAINER, MANIFEST
from requorum.hosts.runtimes.base import HostProgram, check_unit_loaded, config_not_read
from requorum.hosts.runtimes.static_pod.problems import manifest_missing
from requorum.hosts.runtimes.units import UnitRuntime, check_forceable
from requorum.run.change import Change

_CONTAINER_COMMAND = re.compile(r"(^|[\s/'\"])(runc|crun|rkt)\s")
_CONTAINER_SCOPE = re.compile(r"(docker|runc|libpod|crio|cri-containerd)-.*\.scope")


@dataclass(frozen=True)
class Systemd(HostProgram, UnitRuntime):
    name = "service"
    env_dialect = Dialect.SYSTEMD

    def start(self, facts: HostFacts, loading: int) -> list[Change]:
        """Start the unit. With Type=notify, etcd tells systemd when it is serving; otherwise it is polled."""
        launch = facts.conf.launch
        poll = launch is not None and not launch.service_type.startswith("notify")
        return [StartEtcd(facts.name, StartEtcd.patience + loading, unit=facts.unit.runtime.unit, poll=poll)]

    def remove_tools(self, facts: HostFacts) -> list[Change]:
        return []

    def evidence(self, facts: HostFacts) -> str:
        return f"{facts.unit.runtime.unit} runs it, and there is neither {MANIFEST} nor {CONTAINER}"

    def program_advice(self, facts: HostFacts) -> ProgramAdvice:
        return ProgramAdvice(
            etcd_remedy="Install etcd-server.",
            etcdctl_remedy="Install etcd-client.",
            v2_etcdctl_remedy="Install the etcdctl of this etcd release.",
            absence="is not installed, or does not run",
        )

    def stray_processes(self, facts: HostFacts) -> list[Process]:
        """Return the etcd processes that run outside the service's unit, so that stopping the unit does not stop them.

        None count while the unit has a main process, because a wrapper (su, runuser) may put etcd in another cgroup. A
        process without arguments is starting or exiting, and is usually the survey's own `etcd --version`.
        """
        runtime = facts.unit.runtime
        if runtime.manifest_missing or facts.unit.main_pid:
            return []
        return [
            process for process in facts.processes if process.has_arguments and not process.belongs_to(runtime.unit)
        ]

    def can_lead_joins_while_forced(self, facts: HostFacts) -> bool:
        """Return whether etcd is its unit's main process. For a stopped etcd, `Type=notify` suggests that it will be."""
        if facts.processes:
            return all(process.pid == facts.unit.main_pid for process in facts.processes)
        launch = facts.conf.launch
        return launch is None or launch.service_type.startswith("notify")

    def obstacles(self, facts: HostFacts) -> list[Problem]:
        unit = facts.unit
        if unit.runtime.manifest_missing:  # without its manifest, a static pod is detected as a service
            return [manifest_missing(facts)]
        problems = [*check_unit_loaded(facts), *_check_not_containerized(facts)]
        if facts.conf.launch is None and facts.conf.path not in unit.environment_files and not unit.masked:
            problems.append(config_not_read(facts))
        return [*problems, *check_forceable(facts), *self.config_problems(facts)]


def _check_not_containerized(facts: HostFacts) -> list[Problem]:
    """Return a problem if the service starts a container through runc or the like.

    The unit's environment would not reach etcd, so it could not be forced. OpenShift up to 3.9 does this on Atomic Host
    ("system containers"). An etcd in a pod, or next to one that the unit runs directly, is unrelated and is ignored.
    """
    unit, own_dirs = facts.unit.runtime.unit, ("", facts.conf.data_dir)
    runs_directly = any(unit in process.group.split("/") for process in facts.processes)
    own = [p for p in facts.processes if p.data_dir in own_dirs and "kubepods" not in p.group and not runs_directly]
    scopes = [process.unit for process in own if _CONTAINER_SCOPE.fullmatch(process.unit)]
    if not scopes and not _CONTAINER_COMMAND.search(facts.unit.exec_start):
        return []
    scope = f" ({scopes[0]})" if scopes else ""
    summary = (
        f"{unit} runs etcd in a container{scope}, but not with `docker run` or `podman run`. "
        "Requorum cannot pass --force-new-cluster to it."
    )
    remedy = advise_commands()
    return [Problem("runtime-unsupported", facts.name, summary, remedy)]
