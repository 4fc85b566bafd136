"""etcd as a service of a Docker Compose project, which Docker restarts without a systemd unit of its own."""

from dataclasses import dataclass
from typing import cast

from requorum.common.parsing.env_file import Dialect
from requorum.common.problems import Problem
from requorum.common.shell import sh
from requorum.etcd.config import bitnami
from requorum.etcd.config.compose.source import ComposeSource
from requorum.etcd.config.model import ConfigError
from requorum.hosts.changes.backup import SavePodLog
from requorum.hosts.changes.base import ScriptChange
from requorum.hosts.changes.service import EnableEtcd
from requorum.hosts.diagnosis.advice import advise_change
from requorum.hosts.diagnosis.preflight.start_failures import lacks_usable_data
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.launchers.containers.docker import DOCKER, FORCE
from requorum.hosts.launchers.facts.advisor import ManualStep
from requorum.hosts.launchers.facts.compose_settings import not_applied
from requorum.hosts.runtimes.base import (
    Runtime,
    check_no_conflicts,
    check_unit_enabled,
    format_steps,
    kill_if_hung,
    numeric_user,
)
from requorum.hosts.runtimes.compose.changes import (
    FenceService,
    RemoveForce,
    StartService,
    StopService,
    UnfenceService,
    force_changes,
)
from requorum.run.change import Change
from requorum.run.unknown import MissingFactError

_UP = "up -d --no-deps --force-recreate"
_NO_POLICY = r"""sed -i -E 's/("RestartPolicy":)\{[^}]*\}/\1{"Name":"no"}/'"""


@dataclass(frozen=True)
class SaveContainerLog(SavePodLog):
    """Save the log that Docker deletes together with the container."""

    def describe(self) -> str:
        return sh(t"save the container's log to {self.to}/etcd.log")


@dataclass(frozen=True)
class Compose(Runtime):
    name = "compose"
    env_dialect = Dialect.DOCKER
    has_own_unit = False
    keeps_old_settings = True

    def stop(self, facts: HostFacts) -> list[ScriptChange]:
        container = facts.unit.runtime.container
        return [*kill_if_hung(facts, "docker", "unpause", container), StopService(facts.name, container=container)]

    def start(self, facts: HostFacts, loading: int) -> list[Change]:
        return [StartService(facts.name, _source(facts).project, StartService.patience + loading)]

    def run(self, facts: HostFacts) -> list[Change]:
        return [StartService(facts.name, _source(facts).project, serves=False)]

    def start_at_boot(self, facts: HostFacts) -> list[Change]:
        """Enable Docker. The restart policy is the operator's, and comes with each start."""
        return [EnableEtcd(facts.name, DOCKER)]

    def force(self, facts: HostFacts, *, leads_joins: bool = False) -> list[Change]:
        try:
            return force_changes(facts, _source(facts).project.service)
        except ConfigError as error:
            raise MissingFactError(facts.name, "a service that can be forced", str(error)) from None

    def unforce(self, facts: HostFacts) -> list[Change]:
        return [RemoveForce(facts.name, _source(facts).project)]

    def fence(self, facts: HostFacts) -> list[Change]:
        return [FenceService(facts.name, facts.unit.runtime.container), *self.stop(facts)]

    def unfence(self, facts: HostFacts) -> list[Change]:
        return [UnfenceService(facts.name, facts.unit.runtime.container)]

    def unfence_only(self, facts: HostFacts) -> list[Change]:
        return [UnfenceService(facts.name, facts.unit.runtime.container, stays_stopped=True)]

    def save_log(self, facts: HostFacts, directory: str) -> list[Change]:
        return [SaveContainerLog(facts.name, directory)]

    def evidence(self, facts: HostFacts) -> str:
        project = _source(facts).project
        return f"it is the service {project.service} of the Compose project in {project.directory}"

    def definition_files(self, facts: HostFacts) -> tuple[str, ...]:
        project = _source(facts).project
        return *project.files, *project.env_files

    def container_user(self, facts: HostFacts) -> tuple[str, set[str]]:
        source = _source(facts)
        user, _, group = (source.rendered.user or source.image.user).partition(":")
        if not group and bitnami.ENTRY_SCRIPT in source.image.entrypoint:
            group = "0"  # Docker gives this group to a user who is not in the image's /etc/passwd.
        return numeric_user(user, group)

    def obstacles(self, facts: HostFacts) -> list[Problem]:
        problems = [*self.abort_obstacles(facts), *_check_no_launcher(facts), *self.config_problems(facts)]
        try:
            force_changes(facts, _source(facts).project.service)
        except ConfigError as error:
            remedy = advise_change(facts, "Remove that setting.", facts.conf.path, needs_restart=False)
            problems.append(Problem("config-sets-force", facts.name, str(error), remedy))
        return problems + self.restart_obstacles(facts)

    def image_problems(self, facts: HostFacts) -> list[Problem]:
        return list(_source(facts).image_problems)

    def restart_obstacles(self, facts: HostFacts) -> list[Problem]:
        source, problems = _source(facts), self.image_problems(facts)
        if differences := [change for change in source.differences if not (change.may_be_repair and facts.marker)]:
            problems.append(not_applied(facts.name, source, differences, starts=facts.api.is_healthy))
        return problems

    def abort_obstacles(self, facts: HostFacts) -> list[Problem]:
        """Return a problem if Docker is not up. Its start is left to the operator, because it starts other services."""
        if facts.unit.runtime.compose.is_engine_up:
            return []
        reason = "Start Docker, which also starts its other containers."
        if facts.api.is_healthy:
            reason = "Restart Docker. That restarts etcd, which is serving, so take one host at a time."
        steps = [ManualStep("systemctl restart docker", reason)]
        if lacks_usable_data(facts) and not self.is_disabled(facts):
            reason = "etcd has no usable data here and could bootstrap an empty cluster, so it must not start."
            steps.insert(0, ManualStep(self.keep_stopped_command(facts), reason))
        summary = "Docker is stopped or does not respond, so etcd's container can be neither fenced nor started."
        return [Problem("docker-not-running", facts.name, summary, format_steps(steps))]

    def config_problems(self, facts: HostFacts) -> list[Problem]:
        return check_no_conflicts(facts)

    def boot_problems(self, facts: HostFacts) -> list[Problem]:
        return check_unit_enabled(facts)

    def boot_note(self, facts: HostFacts) -> str:
        state = facts.unit.runtime.compose
        if state.restart in ("always", "unless-stopped") or state.launchers:
            return ""
        update = sh(t"docker update --restart=always {facts.unit.runtime.container}")
        return (
            f"Docker does not start etcd at boot, because its container's restart policy is `{state.restart}`. Unless "
            f"something else starts it, give the service `restart: always` and run `{update}`, which restarts nothing."
        )

    def is_disabled(self, facts: HostFacts) -> bool:
        state = facts.unit.runtime.compose
        return state.restart == "no" and not state.launchers

    def keep_stopped_command(self, facts: HostFacts) -> str:
        state = facts.unit.runtime.compose
        name = facts.unit.runtime.container
        disable = sh(t"systemctl disable {state.launchers:words} && ") if state.launchers else ""
        if state.policy_files:  # `docker update` needs the daemon, which would start etcd first
            return sh(t"{disable:raw}systemctl stop docker && {_NO_POLICY:raw} {state.policy_files:words}")
        return sh(t"{disable:raw}docker update --restart=no {name} && docker stop {name}")

    def restart_command(self, facts: HostFacts) -> str:
        return _command(facts, _UP)

    def reload_command(self, facts: HostFacts) -> str:
        return _command(facts, "up --no-start --no-deps --force-recreate")

    def definition_command(self, facts: HostFacts) -> str:
        return _command(facts, "config")

    def log_command(self, facts: HostFacts) -> str:
        return sh(t"docker logs --tail 50 {facts.unit.runtime.container}")

    def force_path(self, facts: HostFacts) -> str:
        return FORCE


def _source(facts: HostFacts) -> ComposeSource:
    return cast("ComposeSource", facts.conf.source)


def _command(facts: HostFacts, subcommand: str) -> str:
    """Return a Compose command on etcd's service that the operator can run in any directory."""
    project = _source(facts).project
    return sh(t"docker compose {project.options():raw} {subcommand:raw} {project.service}")


def _check_no_launcher(facts: HostFacts) -> list[Problem]:
    """Return a problem for each unit that would start the container in spite of a fence.

    Requorum does not fence such a unit, because it also runs the project's other services.
    """
    state, problems = facts.unit.runtime.compose, []
    for unit in dict.fromkeys((*state.launchers, *state.attached)):
        when = "Leave it while the cluster serves. Before a recovery," if facts.api.is_healthy else "For the recovery,"
        if unit in state.attached:
            remedy = f"{when} stop and disable it, which stops all its services:\n  systemctl disable --now {unit}"
        else:
            remedy = f"{when} disable it, which stops nothing:\n  systemctl disable {unit}"
        summary = f"{unit} runs Compose on etcd's project, and would start etcd in spite of a fence."
        remedy += f"\nAfter the recovery, run `systemctl enable --now {unit}` on one host at a time."
        problems.append(Problem("compose-started-by-unit", facts.name, summary, remedy))
    return problems
