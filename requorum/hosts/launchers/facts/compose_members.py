"""Recognize a Compose project that runs several members on one host.

Requorum would fence only one of them. The project's files decide, because a failed member may have no container.
"""

import json
import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from urllib.parse import urlsplit

from requorum.common.parsing.urls import THIS_MACHINE
from requorum.common.problems import Problem
from requorum.common.shell import sh
from requorum.etcd.config.compose.project import Created, Project, Rendered, parse_rendered
from requorum.etcd.config.model import ConfigError, is_url
from requorum.hosts.launchers.containers.docker import Container, is_member_command, signs_of
from requorum.hosts.launchers.facts import container_engine
from requorum.hosts.launchers.facts.discovery import Discovered
from requorum.hosts.launchers.facts.discovery_errors import UnreadFileError
from requorum.hosts.launchers.facts.offline import (
    advise_while_serving,
    find_data_dir,
    find_inner_data_dir,
    salvage_command,
)
from requorum.remote.probes.files import Files

GUIDE = "docs/guides/compose.md"
_PEER_URL = re.compile(r"""initial[-_]advertise[-_]peer[-_]urls[= ]+["']?([^\s,"']+)""", re.IGNORECASE)
_HAS_PEERS = re.compile(r"initial[-_]cluster[= ]+\S+,|config[-_]file|discovery", re.IGNORECASE)
"""Matches settings that list several members, or that keep the list elsewhere."""


@dataclass(frozen=True, slots=True)
class _Service:
    name: str
    rendered: Rendered
    network_names: frozenset[str]
    """The names and fixed addresses that it has in Docker's networks."""
    has_profile: bool

    @property
    def container(self) -> Container:
        """The container that Compose would create, without the defaults of its image."""
        rendered = self.rendered
        created = Created(
            image=rendered.image,
            entrypoint=rendered.entrypoint or (),
            command=rendered.command or (),
            environment=rendered.environment,
            directory=rendered.directory,
            mounts=tuple((mount.source, mount.target) for mount in rendered.mounts if mount.source),
        )
        return Container(rendered.container, rendered.container, "absent", created=created)

    @property
    def settings(self) -> str:
        """Its command and its variables, as one text."""
        variables = map("=".join, self.rendered.environment.items())
        return " ".join((*self.container.created.words, *variables))

    @property
    def peer_url(self) -> str:
        """The first advertised peer URL; empty if the command and the variables do not show it."""
        match = _PEER_URL.search(self.settings)
        return match[1] if match and is_url(match[1]) else ""

    @property
    def published_ports(self) -> set[int]:
        return {port.published for port in self.rendered.ports}


def check_single_member(host: str, discovered: Discovered, project: Project) -> Problem | None:
    """Return the refusal if the project has another member on this host than `project.service`. Raises UnreadFileError."""
    containers = {}
    for container in discovered.member_containers:
        if container.project and container.project.name == project.name:
            containers[container.project.service] = container

    services = {service.name: service for service in _read_services(project, discovered.files)}
    if project.service in services:
        started = {name for name, container in containers.items() if container.status != "created"}
        names = _members_on_host(services[project.service], list(services.values()), started)
    else:  # Compose cannot read the whole project, for example because a file of another service is missing.
        names = sorted(containers)
    if len(names) < 2:
        return None

    for name in names:
        if name not in containers:
            volumes = [mount.volume for mount in services[name].rendered.mounts if mount.volume]
            container_engine.ask_volumes("docker", volumes, discovered.files)
            containers[name] = services[name].container
    return _refusal(host, project, {name: containers[name].created for name in names})


def _read_services(project: Project, files: Files) -> Iterator[_Service]:
    """Yield the project's services as Compose reads them, if it can. Raises UnreadFileError."""
    if "services" not in files.answers:
        command = f"{project.command(is_offline=True)} --profile '*' config --format json"
        raise UnreadFileError(questions=f'answer services "$(timeout 25 {command} 2>/dev/null)"\n')
    output = files.answers["services"]
    volumes = container_engine.volumes_in(files)
    try:
        for name, definition in sorted(json.loads(output)["services"].items()):
            rendered = parse_rendered(output, replace(project, service=name), volumes)
            names = {name, rendered.container, rendered.hostname}
            for network in filter(None, (definition.get("networks") or {}).values()):
                names.update(network.get("aliases", ()), [network.get("ipv4_address", "")])
            yield _Service(name, rendered, frozenset(names), has_profile=bool(definition.get("profiles")))
    except ConfigError, ValueError, KeyError, TypeError, AttributeError:
        return


def _members_on_host(own: _Service, services: Sequence[_Service], started: set[str]) -> list[str]:
    """Return the services that run a member of the cluster of `own` on its host. Those in `started` have run there."""
    candidates = {}
    for service in services:
        is_here = service.name in started or not _is_elsewhere(service, own)
        if service is own or (is_here and _may_be_peer(service, own)):
            candidates[service.name] = signs_of(service.container, ())
    return [name for name, signs in candidates.items() if not any(map(signs.is_sidecar_of, candidates.values()))]


def _may_be_peer(service: _Service, own: _Service) -> bool:
    """Return whether a service may run a member of the same cluster, rather than a client or an etcd of its own."""
    created = service.container.created
    if not is_member_command(created.image, created.words):
        return False
    if _HAS_PEERS.search(service.settings):
        return True
    if service.peer_url:
        return service.peer_url in own.settings
    return created.image == own.rendered.image and ".sh" in " ".join(created.words)  # A script hides the settings.


def _is_elsewhere(service: _Service, own: _Service) -> bool:
    """Return whether a service is meant for another host. Hosts may share one file, and each start one of its services."""
    peer = urlsplit(service.peer_url)
    address = peer.hostname or ""
    if address in THIS_MACHINE or address.startswith("127.") or address == urlsplit(own.peer_url).hostname:
        return False
    if service.has_profile or not service.rendered.is_isolated or address in dict(own.rendered.hosts):
        return True
    if peer.port in service.published_ports and address not in service.network_names:
        return True
    on_all_addresses = {port.published for port in service.rendered.ports if port.address in ("", "0.0.0.0")}
    return bool(on_all_addresses & own.published_ports)


def _refusal(host: str, project: Project, services: Mapping[str, Created]) -> Problem:
    summary = (
        f"The Compose project {project.name} runs several members on this host: {', '.join(services)}. "
        "Requorum supports one member per host."
    )
    commands = [
        "  mkdir -m 700 etcd-copies",  # It fails if there are earlier copies, which must not be mixed with these.
        sh(t"  docker compose {project.options():raw} stop {services:words}"),
    ]
    has_placeholder = False
    for service, created in services.items():
        copy = f"etcd-copies/{service}"
        if data_dir := find_data_dir(created):
            commands.append(sh(t"  cp -aT {data_dir} {copy}"))
            continue
        inner = find_inner_data_dir(created)
        has_placeholder |= not inner
        source = f"{service}:{inner or 'DATA_DIR'}"
        commands.append(sh(t"  docker compose {project.options():raw} cp {source} {copy}"))
    remedy = [
        advise_while_serving(),
        "If quorum is lost for good, stop all members and copy their data. "
        "Leave out the copy of a member whose data is gone, and run these lines together, as root on the host:",
        " &&\n".join(commands),
    ]
    if has_placeholder:
        remedy.append("DATA_DIR is etcd's data directory in that container.")
    if not all(map(find_data_dir, services.values())):
        remedy.append("Do not remove a container before its data is copied.")
    remedy += [
        "Make a snapshot from the copies, on any machine that has Requorum:",
        f"  {salvage_command('etcd-copies')}",
        f"Then restore it for each member with `etcdutl snapshot restore`, following the steps in {GUIDE}. "
        "That loses every write that the copies lack.",
    ]
    return Problem("several-members-on-host", host, summary, "\n".join(remedy))
