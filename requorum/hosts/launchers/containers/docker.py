"""Find Docker's containers that run etcd, and the Compose projects that they belong to.

No `docker` command runs while Docker is stopped, because docker.socket would start it, and it would start etcd. The
containers are then read from Docker's own files.
"""

import base64
import json
import posixpath
import re
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from typing import Any

from requorum.common.shell import assign, shell_script
from requorum.etcd.config.compose.project import Created, Project
from requorum.etcd.config.model import EtcdConfig, Port, parse_hosts

DOCKER = "docker.service"
START_ALONE = f"systemctl start --job-mode=ignore-requirements {DOCKER}"
"""Starts Docker without the units that it wants, such as etcd's."""
FENCE = "/var/lib/requorum/fence"
"""Marks a fenced Compose service. Its last line is the restart policy that the container had."""
FORCE = "/run/requorum-force.yaml"
"""The Compose file that is merged last for a forced start. A reboot removes it."""
FORCE_CONFIG = "/run/requorum-force.d/etcd.yaml"
"""The copy of etcd's own YAML file for a forced start."""
FORCE_LABEL = "requorum.forced"
"""The label of a container that was created with `FORCE`."""

LABEL = "com.docker.compose"
_RUNS_ETCD = re.compile(r"""(^(\S*/)?|(\.sh |\bexec | -e?c | -- |[;&\n] *)(\S*/)?|\s\S*bin/)etcd(\s+[-\\$"]|\s*$)""")
"""Matches etcd as the program, and not as an argument: at the start, or after a wrapper or a shell's separator."""
_IS_PROXY = re.compile(r"\b(gateway|grpc-proxy)\s+start\b")
_MEMBER_VARIABLE = re.compile(r"\bETCD_(?:INITIAL|LISTEN|ADVERTISE|CONFIG)_\w+")

ENGINE = shell_script("hosts/launchers/containers/docker.sh") + assign(docker_service=DOCKER, compose_label=LABEL)
"""Shell: functions that reach Docker. A service has two containers only while Compose replaces one by the other."""

LIST = shell_script("hosts/launchers/containers/list_containers.sh")
"""Shell: `list_containers PATTERN` prints a line for `parse` per container. The lines contain secrets. Needs `ENGINE`."""


@dataclass(frozen=True, slots=True)
class Container:
    id: str
    name: str
    status: str
    """Docker's word, such as `running` or `exited`; `unknown` if Docker is stopped."""
    restart: str = "no"
    created: Created = field(default_factory=Created)
    """What it was created from, without what Requorum adds for a forced start."""
    labels: Mapping[str, str] = field(default_factory=dict, repr=False)
    engine: str = "docker"
    is_removed_on_stop: bool = False
    """It was created with `--rm`."""
    is_isolated: bool = False
    """It does not share the host's network."""
    is_member: bool = False
    """It is known to be the member's, although its command does not show that."""

    @property
    def is_running(self) -> bool:
        """Whether it has a process, or is about to get a new one."""
        return self.status in ("running", "restarting", "paused")

    @property
    def is_in_use(self) -> bool:
        return self.is_running or self.restart != "no"

    @property
    def stays_stopped(self) -> bool:
        """Whether only the operator can start it."""
        return not self.is_in_use or (self.status, self.restart) == ("exited", "unless-stopped")

    @property
    def project(self) -> Project | None:
        """The Compose service that it was created for; None if there is none."""
        name, service = self._label("project"), self._label("service")
        directory = self._label("project.working_dir")

        def paths(label: str) -> tuple[str, ...]:
            listed = self._label(label).split(",")
            return tuple(posixpath.join(directory, path) for path in listed if path not in ("", FORCE))

        if self.engine != "docker" or not (name and service and directory) or self._label("oneoff") == "True":
            return None
        return Project(name, service, directory, paths("project.config_files"), paths("project.environment_file"))

    def _label(self, name: str) -> str:
        return self.labels.get(f"{LABEL}.{name}", "")


def project_of(conf: EtcdConfig | None) -> Project | None:
    return getattr(conf.source, "project", None) if conf else None


def is_container_group(group: str) -> bool:
    """Return whether a cgroup belongs to a container of Docker, Podman or Kubernetes."""
    return bool(re.search(r"(/docker[-/]|/libpod-|kubepods)(?!.*\.service$)", group))


def is_member_command(image: str, words: Iterable[str]) -> bool:
    """Return whether a command starts an etcd member. In etcd's image, a script or the default command is assumed to."""
    line = " ".join(words)
    is_etcd_image = bool(re.match(r"etcd([-_]?\d*|-amd64|-arm64)([:@]|$)", image.rpartition("/")[2]))
    is_assumed = is_etcd_image and (not line or line.startswith("-") or bool(re.search(r"\.sh\b|entrypoint", line)))
    return not _IS_PROXY.search(line) and (bool(_RUNS_ETCD.search(line)) or (is_assumed and "etcdctl" not in line))


@dataclass(frozen=True, slots=True)
class Signs:
    """What shows whether a container, for which `is_member_command` holds, really starts a member."""

    command: str = field(repr=False)
    environment: str = field(repr=False)
    """Any text that contains the names of its variables."""
    has_process: bool = False

    @property
    def is_certain(self) -> bool:
        """Whether etcd runs in it, or its command is etcd or the image's own."""
        is_default = self.command[:1] in ("", "-") or "/scripts/etcd/run.sh" in self.command
        return self.has_process or is_default or bool(_RUNS_ETCD.search(self.command))

    def is_sidecar_of(self, other: Signs) -> bool:
        """Return whether this is another script, such as a backup, next to the container that has the member."""
        if self.is_certain or re.sub(r"\d", "", self.command) == re.sub(r"\d", "", other.command):
            return False
        own, others = (set(_MEMBER_VARIABLE.findall(signs.environment)) for signs in (self, other))
        return own <= others if other.is_certain else bool(others and not own)  # the two may share an env_file


def signs_of(container: Container, groups: Iterable[str]) -> Signs:
    """Return the signs of a member in a container. `groups` are the cgroups of the host's etcd processes."""
    created = container.created
    has_process = container.is_member or container.id in " ".join(groups)
    return Signs(" ".join(created.words), " ".join(created.environment), has_process)


def members(containers: Iterable[Container], groups: Iterable[str] = ()) -> list[Container]:
    """Return the containers that run an etcd member, or would. `groups` are the cgroups of the host's etcd processes."""
    running = " ".join(groups)
    candidates = [
        (container, signs_of(container, [running]))
        for container in containers
        if container.is_member
        or container.id in running
        or is_member_command(container.created.image, container.created.words)
    ]
    return [
        container
        for container, signs in candidates
        if not any(signs.is_sidecar_of(theirs) for other, theirs in candidates if _may_assist(container, other))
    ]


def _may_assist(container: Container, other: Container) -> bool:
    """Return whether a container may be the other's sidecar. A stopped one of another project may be a member."""
    return container.status == "running" or bool(
        container.project and other.project and container.project.name == other.project.name
    )


def parse(value: str) -> Container | None:
    """Parse what `LIST` prints after `container=`. Return None for a damaged file, which Docker ignores too."""
    try:
        return _container(*(json.loads(base64.b64decode(word)) for word in value.split()))
    except ValueError, KeyError, TypeError, AttributeError:
        return None


def _container(inspected: dict[str, Any], host_config: dict[str, Any] | None = None) -> Container:
    config, host_config = inspected["Config"], host_config or inspected["HostConfig"]
    labels = config.get("Labels") or {}
    environment = dict(pair.partition("=")[::2] for pair in config.get("Env") or ())
    if FORCE_LABEL in labels:
        environment.pop("ETCD_FORCE_NEW_CLUSTER", None)
    # Docker's files leave out the path of a volume. It is next to the containers' directory.
    root = (inspected.get("HostnamePath") or "/var/lib/docker").rsplit("/containers/", 1)[0]
    listed = inspected.get("Mounts") or (inspected.get("MountPoints") or {}).values()
    mounts = [
        (mount.get("Source") or f"{root}/volumes/{mount['Name']}/_data", mount["Destination"])
        for mount in listed
        if mount.get("Type") in ("bind", "volume") and mount.get("Source") not in (FORCE, FORCE_CONFIG)
    ]
    tmpfs = [mount["Destination"] for mount in listed if mount.get("Type") == "tmpfs"]
    tmpfs += host_config.get("Tmpfs") or ()
    entrypoint = config.get("Entrypoint") or ()
    if isinstance(entrypoint, str):  # Podman 4 joins the words.
        entrypoint = entrypoint.split()
    return Container(
        id=inspected.get("Id") or inspected["ID"],
        name=inspected["Name"].removeprefix("/"),
        status=inspected["State"].get("Status", "unknown"),
        restart=host_config["RestartPolicy"]["Name"] or "no",
        created=Created(
            image=config["Image"],
            entrypoint=tuple(entrypoint),
            command=tuple(config.get("Cmd") or ()),
            environment=environment,
            directory=config.get("WorkingDir", ""),
            mounts=tuple(sorted(mounts)),
            image_id=inspected.get("Image", ""),
            volume_names=tuple(sorted((mount["Destination"], mount["Name"]) for mount in listed if mount.get("Name"))),
            user=config.get("User", ""),
            ports=tuple(
                Port(binding["HostIp"], int(binding["HostPort"]), int(port.removesuffix("/tcp")))
                for port, bindings in (host_config.get("PortBindings") or {}).items()
                for binding in bindings or ()
                if port.endswith("/tcp") and binding["HostPort"].isdecimal()
            ),
            hosts=parse_hosts(host_config.get("ExtraHosts") or ()),
            tmpfs=tuple(tmpfs),
        ),
        labels=labels,
        is_isolated=host_config.get("NetworkMode") != "host",
        is_removed_on_stop=bool(host_config.get("AutoRemove")),
    )
