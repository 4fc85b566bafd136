"""Recognize a Compose project that runs several members on one host.

Requorum would fence only one of them. The project's files decide, because a failed member may have no container.
"""

from __future__ import annotations

import json
import re
import shlex
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from urllib.parse import urlsplit

from requorum.etcd.config.compose.project import Created, Project, Rendered, parse_rendered
from requorum.etcd.config.model import ConfigError, is_url
from requorum.facts.containers.docker import Container, is_member_command, members, signs_of
from requorum.facts.deployment import container_engine
from requorum.facts.deployment.config_files import Files
from requorum.facts.deployment.discovery import Discovered
from requorum.facts.deployment.discovery_errors import UnreadFileError
from requorum.facts.deployment.offline import find_data_dir, salvage_command
from requorum.parsing.urls import THIS_MACHINE
from requorum.problems import Problem

GUIDE = "docs/guides/compose.md"
_PEER_URL = re.compile(r"""initial[-_]advertise[-_]peer[-_]urls[= ]+["']?([^\s,"']+)""", re.IGNORECASE)


@dataclass(frozen=True, slots=True)
class _Service:
    name: str
    rendered: Rendered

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
    def peer_url(self) -> str:
        """The first advertised peer URL; empty if the command and the variables do not show it."""
        variables = map("=".join, self.rendered.environment.items())
        match = _PEER_URL.search(" ".join((*self.container.created.words, *variables)))
        return match[1] if match and is_url(match[1]) else ""

    @property
    def published_ports(self) -> set[int]:
        return {port.published for port in self.rendered.ports}


def check_single_member(host: str, found: Discovered, project: Project) -> Problem | None:
    """Return the refusal if the project has another member on this host than `project.service`. Raises UnreadFileError."""
    containers = {}
    for container in members(found.containers, found.processes.values()):
        if container.project and container.project.name == project.name:
            containers[container.project.service] = container

    services = {service.name: service for service in _read_services(project, found.files)}
    if project.service in services:
        names = _members_on_host(services[project.service], list(services.values()))
    else:  # Compose cannot read the whole project, for example because a file of another service is missing.
        names = sorted(containers)
    if len(names) < 2:
        return None

    data_dirs = []
    for name in names:
        if name not in containers:
            volumes = [mount.volume for mount in services[name].rendered.mounts if mount.volume]
            container_engine.ask_volumes("docker", volumes, found.files)
            containers[name] = services[name].container
        data_dirs.append(find_data_dir(containers[name].created))
    return _refusal(host, project, names, data_dirs)


def _read_services(project: Project, files: Files) -> Iterator[_Service]:
    """Yield the project's services as Compose reads them, if it can. Raises UnreadFileError."""
    if "services" not in files.answers:
        command = f"{project.command(is_offline=True)} --profile '*' config --format json"
        raise UnreadFileError(questions=f'answer services "$(timeout 25 {command} 2>/dev/null)"\n')
    output = files.answers["services"]
    volumes = container_engine.volumes_in(files)
    try:
        for name in sorted(json.loads(output)["services"]):
            yield _Service(name, parse_rendered(output, replace(project, service=name), volumes))
    except (ConfigError, ValueError, KeyError, TypeError):
        return


def _members_on_host(own: _Service, services: Sequence[_Service]) -> list[str]:
    """Return the names of the services that run a member on the host of `own`."""
    candidates = {}
    for service in services:
        created = service.container.created
        if service is own or (is_member_command(created.image, created.words) and not _is_elsewhere(service, own)):
            candidates[service.name] = signs_of(service.container, ())
    return [name for name, signs in candidates.items() if not any(map(signs.is_sidecar_of, candidates.values()))]


def _is_elsewhere(service: _Service, own: _Service) -> bool:
    """Return whether a service is meant for another host. Hosts may share one file, and each start one of its services."""
    if service.published_ports & own.published_ports:
        return True
    peer = urlsplit(service.peer_url)
    if not peer.hostname:
        return not service.rendered.is_isolated
    if peer.hostname in (*THIS_MACHINE, urlsplit(own.peer_url).hostname):
        return False
    if not service.rendered.is_isolated:
        return True
    # A name without a dot, or a port that is not published, belongs to Docker's network on this host.
    is_external = "." in peer.hostname or peer.hostname in dict(own.rendered.hosts)
    return is_external and peer.port in service.published_ports and not service.rendered.has_fixed_address


def _refusal(host: str, project: Project, services: Sequence[str], data_dirs: Sequence[str]) -> Problem:
    summary = (
        f"The Compose project {project.name} runs several members on this host: {', '.join(services)}. "
        "Requorum supports one member per host."
    )
    remedy = [
        "If the cluster has lost quorum, stop all its members and copy their data. Run this as root on the host:",
        f"  docker compose {project.options()} stop {shlex.join(services)}",
        "  mkdir -m 700 etcd-copies",
    ]
    for service, data_dir in zip(services, data_dirs, strict=True):
        copy = shlex.quote(f"etcd-copies/{service}")
        if data_dir:
            remedy.append(f"  cp -aT {shlex.quote(data_dir)} {copy}")
        else:
            remedy.append(f"  docker compose {project.options()} cp {shlex.quote(service)}:DATA_DIR {copy}")
    if not all(data_dirs):
        remedy.append(
            "DATA_DIR is etcd's data directory in that container. Do not remove the container before the copy."
        )
    remedy += [
        "Make a snapshot from the copies, on any machine that has Requorum:",
        f"  {salvage_command('etcd-copies')}",
        f"Then restore it for each member with `etcdutl snapshot restore`, following the steps in {GUIDE}.",
    ]
    return Problem("several-members-on-host", host, summary, "\n".join(remedy))
