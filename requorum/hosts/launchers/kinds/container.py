"""A Docker or Podman container that nothing but its engine starts, as after `docker run`."""

from collections.abc import Sequence
from dataclasses import replace

from requorum.common.shell import sh
from requorum.etcd.config.model import EtcdConfig
from requorum.hosts.launchers.containers.docker import DOCKER, Container, is_member_command
from requorum.hosts.launchers.facts.discovery import Discovered
from requorum.hosts.launchers.facts.observed import Launcher
from requorum.hosts.launchers.facts.offline import find_data_dir
from requorum.hosts.launchers.facts.runtime import SERVICE
from requorum.hosts.launchers.kinds.base import LaunchedMember, LauncherKind
from requorum.hosts.launchers.kinds.search import Clues, Recognized, Search


class PlainContainer(LauncherKind):
    name = "container"

    def recognize(self, search: Search, choices: list[Recognized]) -> list[Recognized]:
        if search.container is None:
            return choices
        return _with_container(search.discovered, search.clues, choices, search.container)

    def find_rivals(self, discovered: Discovered, clues: Clues, unit: str, conf: EtcdConfig) -> dict[str, str]:
        if conf.launch and conf.launch.image:
            return {}  # The unit runs a container itself, so a container is no sign of a second etcd.
        rivals = {}
        for container in discovered.member_containers:
            if unit == SERVICE and not container.is_running:  # Beside the usual unit, that is most likely a leftover.
                continue
            # With the member's data directory, it is an earlier definition of the same member.
            has_other_data = find_data_dir(container.created) != conf.data_dir
            if has_other_data and not (container.stays_stopped or container.name.startswith("k8s_")):
                rivals[f"the Docker container {container.name}"] = DOCKER
        return rivals

    def quick_stop_command(self, launcher: Launcher, container: str) -> str:
        """A script often ignores SIGTERM."""
        return sh(t"{launcher.engine:raw} stop -t 0 {container}")

    def restart_command(self, launcher: Launcher, member: LaunchedMember) -> str:
        """Unlike a stop, this keeps a container that has --rm."""
        return sh(t"{launcher.engine:raw} restart {member.runtime.container}")

    def starts_with_unit(self, launcher: Launcher) -> bool:
        return launcher.restart_policy in ("always", "unless-stopped")


def _with_container(
    discovered: Discovered, clues: Clues, choices: Sequence[Recognized], container: Container
) -> list[Recognized]:
    """Give the container to the launchers that start it. If there is none, it may be a launcher itself."""
    groups = discovered.processes.values()
    runs_elsewhere = bool(groups) and not container.is_running
    is_only_etcd = bool(groups) and all(container.id in group for group in groups)
    was_in_container = any(launcher.engine for launcher in clues.earlier) and not runs_elsewhere
    result = []
    for choice in choices:
        is_opaque = choice.may_hide_container and not is_member_command("", [choice.text])
        is_inside = choice.uses_engine or (is_opaque and (is_only_etcd or was_in_container))
        result.append(_put_in_container(choice, container) if is_inside else choice)
    is_decided = (
        clues.given.start_command or clues.unit not in ("", DOCKER) or any(choice.container for choice in result)
    )
    # If the inventory names Docker, an etcd that runs outside it is another application's.
    is_leftover = container.stays_stopped and (choices or (runs_elsewhere and clues.unit != DOCKER))
    if is_decided or is_leftover:
        return result
    engine = container.engine
    start = sh(t"{engine:raw} start {container.name}")
    stop = sh(t"{engine:raw} stop {container.name}")
    phrase = f"the {engine.title()} container {container.name}"
    launcher = Launcher(PlainContainer.name, phrase, start, stop)
    return [*result, _put_in_container(Recognized(launcher), container)]


def _put_in_container(choice: Recognized, container: Container) -> Recognized:
    launcher = replace(
        choice.launcher,
        unit=choice.launcher.unit or (DOCKER if container.engine == "docker" else ""),
        engine=container.engine,
        restart_policy=container.restart,
        reuses_container=not choice.creates_container,
        is_lost_on_stop=container.is_removed_on_stop and not choice.creates_container,
    )
    return replace(choice, launcher=launcher, container=container)
