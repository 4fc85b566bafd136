"""etcd under a launcher whose settings Requorum cannot edit. Every member always starts with its original command."""

import shlex
from dataclasses import dataclass
from typing import cast

from requorum.common.parsing.env_file import Dialect
from requorum.common.problems import ETCD_GUIDE, Problem
from requorum.common.shell import sh
from requorum.etcd.versions import capabilities
from requorum.hosts.changes.base import ScriptChange
from requorum.hosts.changes.data_dir import CreateDataDir
from requorum.hosts.changes.files import RemoveFile, WriteFile
from requorum.hosts.changes.service import EnableEtcd
from requorum.hosts.diagnosis.preflight.start_failures import lacks_usable_data
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.launchers.facts.advisor import ManualStep, ProgramAdvice
from requorum.hosts.launchers.facts.observed import RECORD, START_OUTPUT, Launcher, ObservedSource
from requorum.hosts.launchers.facts.offline import advise_salvage
from requorum.hosts.launchers.kinds.base import LaunchedMember
from requorum.hosts.launchers.kinds.registry import kind_of
from requorum.hosts.runtimes.base import (
    HostProgram,
    Runtime,
    check_unit_enabled,
    format_steps,
    kill_if_hung,
    numeric_user,
)
from requorum.hosts.runtimes.data_only.changes import (
    PlaceFence,
    RemoveFence,
    StartLauncher,
    StopLauncher,
    TryFence,
    WriteFirstWal,
)
from requorum.hosts.runtimes.image_tools import ExtractTools
from requorum.run.change import Change
from requorum.run.unknown import MissingFactError

_STOPPED_NOTE = "/run/requorum-stopped"
"""launcher.sh writes it. It must not outlast the run, because the operator may start etcd afterwards."""


class DataOnly(Runtime):
    """What a program on the host and a container have in common."""

    name = "data-only"
    env_dialect = Dialect.DOCKER
    has_own_unit = False
    edits_settings = False

    def stop(self, facts: HostFacts) -> list[ScriptChange]:
        """Every stop is fenced, because a supervisor may start etcd again at once."""
        launcher = _launcher(facts)
        if launcher.is_lost_on_stop:
            raise MissingFactError(facts.name, "a container that outlasts a stop", "one that has --rm")
        if _source(facts).embedded and not facts.unit.fenced:
            raise MissingFactError(facts.name, "an etcd that exits at the fence", "one inside another program")
        changes: list[ScriptChange] = []
        if not facts.machine.data_exists:
            changes.append(CreateDataDir(facts.name, facts.conf.data_dir, self.owner(facts) or "root"))
        thaw = (launcher.engine, "unpause", facts.unit.runtime.container) if launcher.engine else ()
        return [
            *changes,
            PlaceFence(facts.name, facts.unit.runtime.fence),
            *kill_if_hung(facts, *thaw),
            StopLauncher(facts.name, command=launcher.stop),
        ]

    def start(self, facts: HostFacts, loading: int) -> list[Change]:
        launcher = _launcher(facts)
        return [StartLauncher(facts.name, launcher.start, launcher.stop, StartLauncher.patience + loading)]

    def run(self, facts: HostFacts) -> list[Change]:
        launcher = _launcher(facts)
        return [StartLauncher(facts.name, launcher.start, launcher.stop, serves=False)]

    def start_at_boot(self, facts: HostFacts) -> list[Change]:
        return [EnableEtcd(facts.name, facts.unit.runtime.unit)] if facts.unit.file_state == "disabled" else []

    def force(self, facts: HostFacts, *, leads_joins: bool = False) -> list[Change]:
        raise MissingFactError(facts.name, "a step that forces a copy of the data", "one that needs a flag")

    def unforce(self, facts: HostFacts) -> list[Change]:
        return []

    def fence(self, facts: HostFacts) -> list[Change]:
        return [*self.save_settings(facts), *self.stop(facts)]

    def unfence(self, facts: HostFacts) -> list[Change]:
        return [RemoveFence(facts.name, facts.unit.runtime.fence)]

    def try_fence(self, facts: HostFacts, scripts: str) -> list[Change]:
        launcher = _launcher(facts)
        stop = kind_of(launcher).quick_stop_command(launcher, facts.unit.runtime.container)
        return [TryFence(facts.name, launcher.start, stop, scripts)]

    def save_settings(self, facts: HostFacts) -> list[Change]:
        return [_SaveSettings(facts.name, RECORD, _source(facts).record(), mode="0600")]

    def prepare_join(self, facts: HostFacts, through: HostFacts) -> list[Change]:
        conf = facts.conf
        cluster = through.api.members
        member = cluster.of(conf.peer_urls) if cluster else None
        if cluster is None or member is None:
            raise MissingFactError(through.name, f"a member list with {facts.name}", through.api.error or "another")
        return [
            WriteFirstWal(facts.name, conf.data_dir, conf.wal_dir, self.owner(facts), member.id, cluster.cluster_id)
        ]

    def evidence(self, facts: HostFacts) -> str:
        return f"it is stopped and started through {_launcher(facts).name}"

    def definition_files(self, facts: HostFacts) -> tuple[str, ...]:
        return _launcher(facts).files

    def obstacles(self, facts: HostFacts) -> list[Problem]:
        return [*_check_version(facts), *self.restart_obstacles(facts)]

    def restart_obstacles(self, facts: HostFacts) -> list[Problem]:
        if problem := _source(facts).embedded:
            return [problem]
        return [*_check_outlasts_stop(facts), *_check_supervisor_running(facts)]

    def boot_problems(self, facts: HostFacts) -> list[Problem]:
        return check_unit_enabled(facts)

    def boot_note(self, facts: HostFacts) -> str:
        launcher = _launcher(facts)
        if facts.unit.file_state and kind_of(launcher).starts_with_unit(launcher):
            return ""
        return f"Requorum cannot verify that etcd starts at boot through {launcher.name}. Make sure that it does."

    def is_disabled(self, facts: HostFacts) -> bool:
        """Only the fence is known to keep etcd stopped."""
        return False

    def keep_stopped_command(self, facts: HostFacts) -> str:
        if _launcher(facts).is_lost_on_stop:
            return sh(
                t"{_fence_command(facts):raw} && {_launcher(facts).engine:raw} pause {facts.unit.runtime.container}"
            )
        return f"{_fence_command(facts)} && {_launcher(facts).stop}"

    def restart_command(self, facts: HostFacts) -> str:
        launcher = _launcher(facts)
        member = LaunchedMember(
            runtime=facts.unit.runtime,
            pids=tuple(process.pid for process in facts.processes),
            working_directory=facts.variables.get("etcd_directory", "/"),
            is_healthy=facts.api.is_healthy,
        )
        return kind_of(launcher).restart_command(launcher, member)

    def definition_command(self, facts: HostFacts) -> str:
        launcher = _launcher(facts)
        if launcher.engine:
            return sh(t"{launcher.engine:raw} container inspect {facts.unit.runtime.container}")
        return shlex.join(["cat", *launcher.files]) if launcher.files else "ps -ww -o args -C etcd"

    def log_command(self, facts: HostFacts) -> str:
        launcher = _launcher(facts)
        if launcher.log_files:
            return sh(t"tail -n 50 {launcher.log_files:words}")
        if launcher.engine:
            return sh(t"{launcher.engine:raw} logs --tail 50 {facts.unit.runtime.container}")
        return sh(t"journalctl -u {launcher.unit}") if launcher.unit else f"tail -n 50 {START_OUTPUT}"

    def force_path(self, facts: HostFacts) -> str:
        return ""


@dataclass(frozen=True)
class DataOnlyProgram(HostProgram, DataOnly):
    def remove_tools(self, facts: HostFacts) -> list[Change]:
        return [RemoveFile(facts.name, _STOPPED_NOTE)]

    def program_advice(self, facts: HostFacts) -> ProgramAdvice:
        install = "Put the programs of etcd's release on the host, and set `etcd.bin_dir` to their directory."
        return ProgramAdvice(install, install, install, absence="was not found, or does not run")


@dataclass(frozen=True)
class DataOnlyContainer(DataOnly):
    def extract_tools(self, facts: HostFacts) -> ScriptChange | None:
        return ExtractTools(facts.name, facts.image, _launcher(facts).engine or "docker")

    def remove_tools(self, facts: HostFacts) -> list[Change]:
        return [*super().remove_tools(facts), RemoveFile(facts.name, _STOPPED_NOTE)]

    def container_user(self, facts: HostFacts) -> tuple[str, set[str]]:
        user, _, group = _source(facts).user.partition(":")
        return numeric_user(user, group)


@dataclass(frozen=True)
class _SaveSettings(WriteFile):
    def describe(self) -> str:
        return f"save the observed settings in {self.path}"

    def plan_values(self) -> dict[str, object]:
        return {"path": self.path, "mode": self.mode}


def _source(facts: HostFacts) -> ObservedSource:
    return cast("ObservedSource", facts.conf.source)


def _launcher(facts: HostFacts) -> Launcher:
    return _source(facts).launcher


def _fence_command(facts: HostFacts) -> str:
    touch = sh(t"touch {facts.unit.runtime.fence}")
    if facts.machine.data_exists:
        return touch
    create = CreateDataDir(facts.name, facts.conf.data_dir, facts.advisor.owner(facts) or "root")
    return f"{create.describe()} && {touch}"


def _check_version(facts: HostFacts) -> list[Problem]:
    """A joiner needs its ID before it starts. As a voter, it would cost the quorum until then."""
    version = facts.machine.etcd_version
    if not version or capabilities(version).forces_with_learner:
        return []
    summary = f"A recovery through {_launcher(facts).name} needs etcd 3.4.14 or later, but this host has {version}."
    remedy = f"Follow {ETCD_GUIDE}.\n{advise_salvage(facts.conf.data_dir)}"
    return [Problem("runtime-unsupported", facts.name, summary, remedy)]


def _check_outlasts_stop(facts: HostFacts) -> list[Problem]:
    launcher = _launcher(facts)
    if not launcher.is_lost_on_stop:
        return []
    summary = (
        f"The container {facts.unit.runtime.container} has --rm. A stop would remove it, and nothing creates it again."
    )
    remedy = (
        f"Do not stop it. In the inventory, set this host's `start_command` to the `{launcher.engine} run` command that "
        f"created it, and its `stop_command` to `{launcher.stop}`. Then rerun."
    )
    return [Problem("container-removed-on-stop", facts.name, summary, remedy)]


def _check_supervisor_running(facts: HostFacts) -> list[Problem]:
    """Its start is left to the operator, because it starts other services too."""
    runtime = facts.unit.runtime
    if runtime.is_supervisor_up:
        return []
    steps = [ManualStep(f"systemctl start {runtime.short}", "Starting it also starts its other services.")]
    if lacks_usable_data(facts) and not facts.unit.fenced:
        reason = "etcd has no usable data here and could bootstrap an empty cluster, so it is fenced first."
        steps.insert(0, ManualStep(_fence_command(facts), reason))
    summary = f"{runtime.unit} is not running, so etcd cannot be started through {_launcher(facts).name}."
    return [Problem("supervisor-not-running", facts.name, summary, format_steps(steps))]
