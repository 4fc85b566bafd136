"""etcd as a systemd service."""

# The methods are documented in `Runtime` and `RuntimeAdvisor`.
# ruff: noqa: D102

from __future__ import annotations

import re
from dataclasses import dataclass

from requorum.changes import Change, ReloadUnits, RemoveFile, StartEtcd, WriteFile
from requorum.facts.host import HostFacts
from requorum.facts.service import FORCE, FORCE_ENVIRONMENT
from requorum.problems import Problem
from requorum.runtimes.base import check_unit_loaded, config_not_read
from requorum.runtimes.static_pod.problems import manifest_missing
from requorum.runtimes.units import UnitRuntime

_TIMER_FLAGS = ("heartbeat-interval", "election-timeout")
_CONTAINER_COMMAND = re.compile(r"(^|[\s/'\"])(runc|crun|rkt)\s")
_CONTAINER_SCOPE = re.compile(r"(docker|runc|libpod|crio|cri-containerd)-.*\.scope")


@dataclass(frozen=True)
class Systemd(UnitRuntime):
    """The `Runtime` for an etcd that `etcd.service` runs directly."""

    def start(self, facts: HostFacts, loading: int) -> list[Change]:
        """Start the unit. etcd notifies systemd when it is serving."""
        return [StartEtcd(facts.name, StartEtcd.patience + loading)]

    def force(self, facts: HostFacts) -> list[Change]:
        """Add an environment file that is read last. It is under /run, so a reboot removes it and the fence applies again.

        The file also shortens the election timeout for this one start, unless a flag sets the timers: etcd 3.4 and
        later refuse to start if both a flag and its variable are set.
        """
        lines = ["ETCD_FORCE_NEW_CLUSTER=true"]
        if not any(facts.has_flag(flag) for flag in _TIMER_FLAGS):
            lines += ["ETCD_HEARTBEAT_INTERVAL=20", "ETCD_ELECTION_TIMEOUT=100"]
        environment = "\n".join(lines) + "\n"
        # This text is compared with the file on the host, which an earlier release may have written: do not reword it.
        drop_in = (
            "# Requorum forces a new cluster at the next start of etcd, and takes this away again.\n"
            "# Its fence does not hold meanwhile.\n"
            f"[Unit]\nAssertPathExists=\n[Service]\nEnvironmentFile=-{FORCE_ENVIRONMENT}\n"
        )
        return [
            WriteFile(facts.name, FORCE_ENVIRONMENT, environment, is_generated=True),
            WriteFile(facts.name, FORCE, drop_in, is_generated=True),
            ReloadUnits(facts.name, FORCE, present=True),
        ]

    def unforce(self, facts: HostFacts) -> list[Change]:
        return [
            RemoveFile(facts.name, FORCE),
            ReloadUnits(facts.name, FORCE, present=False),
            RemoveFile(facts.name, FORCE_ENVIRONMENT),
        ]

    def force_files(self, facts: HostFacts) -> list[str]:
        return [FORCE, FORCE_ENVIRONMENT]

    def force_path(self, facts: HostFacts) -> str:
        return FORCE

    def obstacles(self, facts: HostFacts) -> list[Problem]:
        unit = facts.unit
        if unit.runtime.manifest_missing:  # without its manifest, a static pod is detected as a service
            return [manifest_missing(facts)]
        problems = [*check_unit_loaded(facts), *_check_not_containerized(facts)]
        if facts.conf.path not in unit.environment_files and not unit.masked:
            problems.append(config_not_read(facts, "EnvironmentFile="))
        return problems

    def config_problems(self, facts: HostFacts) -> list[Problem]:
        return []


def _check_not_containerized(facts: HostFacts) -> list[Problem]:
    """Return a problem if the service starts a container through runc or a script.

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
    return [
        Problem(
            "runtime-unsupported",
            facts.name,
            f"{unit} runs etcd in a container{scope}, but not with `docker run` in its ExecStart. "
            "Requorum cannot pass --force-new-cluster to it.",
            f"Change the unit to run etcd directly or with `docker run`. Keep the same {facts.conf.path} and data.",
        )
    ]
