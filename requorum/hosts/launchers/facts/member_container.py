"""Find the member's container when its command does not show etcd, for example because it also runs Patroni. No I/O.

Invariant: a mere likeness never outweighs an etcd process, and never chooses between two containers.
"""

import re
from collections.abc import Sequence
from dataclasses import replace

from requorum.etcd.config.model import Launch
from requorum.hosts.launchers.containers.docker import Container, is_member_command
from requorum.hosts.launchers.facts import foreign
from requorum.hosts.launchers.facts.compose_settings import member_services
from requorum.hosts.launchers.facts.discovery import Discovered
from requorum.hosts.launchers.facts.discovery_errors import UnreadFileError
from requorum.hosts.launchers.facts.observed import RECORD, parse_record
from requorum.hosts.launchers.facts.offline import find_data_dir

_STOP = re.compile(r"\b(?:docker|podman) +(?:container +)?(?:stop|kill|rm) ([^;&|\n]+)")


def with_members(discovered: Discovered, containers: Sequence[Container]) -> Discovered:
    """Return the discovery with these containers counted as members."""
    known = {container.id for container in foreign.likely_members(discovered)}
    added = {container.id: replace(container, is_member=True) for container in containers if container.id not in known}
    others = [container for container in discovered.containers if container.id not in added]
    return replace(discovered, containers=(*added.values(), *others))


def identify(discovered: Discovered, containers: Sequence[Container], stop_command: str) -> list[Container]:
    """Return the containers that the inventory's stop command, an etcd process or a recovery's record points to."""
    words = re.findall(r"[\w.-]+", " ".join(_STOP.findall(stop_command)))
    named = [container for container in containers if container.name in words]
    groups = " ".join(discovered.processes.values())
    running = [container for container in containers if container.id in groups]
    if len(set(words) & {container.name for container in running}) == 1:
        return [container for container in running if container in named]
    if running or any(container.is_in_use for container in foreign.likely_members(discovered)):
        return running
    if record := parse_record(discovered.files.texts.get(RECORD, "")):
        recorded = (record.launcher.engine, record.launch.container)
        return [container for container in named or containers if (container.engine, container.name) == recorded]
    # A command that stops several containers may name a client, and a member that was removed.
    names = {word for word in words if re.match(r"[A-Za-z]", word) and word not in ("dev", "null")}
    return named if len(names) == 1 else []


def find_alike(discovered: Discovered, containers: Sequence[Container], peers: Sequence[Launch]) -> Container | None:
    """Return the only container with a peer's name, a member's variables or a peer's image. Raises UnreadFileError."""
    if discovered.processes or foreign.likely_members(discovered):
        return None
    possible = [container for container in containers if container.created.mounts and not foreign.is_client(container)]
    peer_names = {peer.container for peer in peers}
    by_name = [container for container in possible if container.name in peer_names]
    by_variables = list(filter(foreign.has_member_variables, possible))
    by_image = [container for container in possible if any(_has_same_image(container, peer) for peer in peers)]
    alike = by_name or by_variables or by_image
    if len(alike) != 1 or _has_member_beside(discovered, alike[0]):
        return None
    return alike[0]


def find_by_data(discovered: Discovered, containers: Sequence[Container]) -> Container | None:
    """Return the only container with a mounted data directory, if nothing else shows a member. Raises UnreadFileError.

    It may embed etcd, but it may also only back it up. The caller needs more evidence.
    """
    if discovered.processes or discovered.data or foreign.likely_members(discovered):
        return None
    possible = []
    for container in containers:
        created = container.created
        if "ETCD_DATA_DIR" in created.environment and find_data_dir(created) and not foreign.is_client(container):
            possible.append(container)
    if len(possible) != 1 or _has_member_beside(discovered, possible[0]):
        return None
    return possible[0]


def _has_same_image(container: Container, peer: Launch) -> bool:
    """A client may have the image too, but not the member's mounts. In etcd's own image, the command would show a member."""
    created = container.created
    has_mounts = {target for _, target in peer.volumes} <= {target for _, target in created.mounts}
    return created.image == peer.image and has_mounts and not is_member_command(created.image, ())


def _has_member_beside(discovered: Discovered, container: Container) -> bool:
    """Return whether another service of its Compose project is etcd. The two may share a file of variables."""
    project = container.project
    if project is None:
        return False
    if unread := [path for path in project.files if path not in discovered.files]:
        raise UnreadFileError(*unread)
    return discovered.has_compose_fence or bool(
        member_services(project.files, discovered.files.texts.get) - {project.service}
    )
