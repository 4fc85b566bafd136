"""The Compose project that describes a member, the container that was created from it, and what Compose reports about it."""

import json
import posixpath
import shlex
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from typing import Any, NamedTuple

from requorum.common.shell import sh
from requorum.etcd.config.model import ConfigError, Port, Volume, directory_of, parse_hosts


@dataclass(frozen=True, slots=True)
class Project:
    """One service of a Compose project, as the labels of its container name it."""

    name: str
    service: str
    directory: str
    files: tuple[str, ...]
    """The operator's Compose files, in the order in which they are merged."""
    env_files: tuple[str, ...] = ()
    """The files of `--env-file`. Without any, Compose reads `.env` in the project's directory."""

    def options(self, *overrides: str) -> str:
        """Return the options of `docker compose` that select this project, with further files to merge last."""
        words = ["-p", self.name, "--project-directory", self.directory]
        words += [word for path in (*self.files, *overrides) for word in ("-f", path)]
        words += [word for path in self.env_files for word in ("--env-file", path)]
        return shlex.join(words)

    def command(self, *overrides: str, is_offline: bool = False) -> str:
        """Return the shell words that run Compose on this project. The caller appends the subcommand.

        Compose prefers its own environment to `.env`, so it gets none of the login's variables but PATH and HOME.
        With `is_offline`, it cannot reach Docker.
        """
        variables = sh(t'PATH="$PATH" HOME="$HOME" PWD={self.directory}')
        variables += " DOCKER_HOST=unix:///dev/null" if is_offline else ""
        return f"env -i {variables} docker compose {self.options(*overrides)}"


@dataclass(frozen=True, slots=True)
class Created:
    """The `Config` of an existing container or of an image."""

    image: str = ""
    """The image's name as it was given to Docker."""
    entrypoint: tuple[str, ...] = field(default=(), repr=False)
    command: tuple[str, ...] = field(default=(), repr=False)
    environment: Mapping[str, str] = field(default_factory=dict, repr=False)
    directory: str = ""
    mounts: tuple[tuple[str, str], ...] = ()
    """A container's bind mounts and volumes, as pairs of host path and container path."""
    image_id: str = ""
    """Docker's ID of the image; empty if it is unknown."""
    volume_names: tuple[tuple[str, str], ...] = ()
    """The container path and the name of each volume among `mounts`."""
    user: str = ""
    ports: tuple[Port, ...] = ()
    hosts: tuple[tuple[str, str], ...] = ()
    """The pairs of name and address that were added to its /etc/hosts."""
    tmpfs: tuple[str, ...] = ()
    """The container paths at which a tmpfs is mounted."""

    @property
    def words(self) -> tuple[str, ...]:
        return (*self.entrypoint, *self.command)


class Difference(NamedTuple):
    """Something that re-creating a container would change."""

    text: str
    """A phrase that completes "would change". It contains no secret."""
    may_be_repair: bool = False
    """An unfinished repair may have made this edit."""


class Mount(NamedTuple):
    target: str
    source: str = ""
    """The path on the host; empty if there is none that outlasts the container."""
    volume: str = ""
    """Docker's name of a named volume."""
    is_anonymous: bool = False


@dataclass(frozen=True, slots=True)
class Rendered:
    """A service after Compose has merged and interpolated its files."""

    image: str
    container: str
    restart: str = "no"
    user: str = ""
    directory: str = ""
    hostname: str = ""
    mounts: tuple[Mount, ...] = ()
    has_volumes_from: bool = False
    ports: tuple[Port, ...] = ()
    is_isolated: bool = False
    """It does not share the host's network."""
    hosts: tuple[tuple[str, str], ...] = ()
    """The pairs of name and address in `extra_hosts`."""
    entrypoint: tuple[str, ...] | None = field(default=None, repr=False, compare=False)
    command: tuple[str, ...] | None = field(default=None, repr=False, compare=False)
    environment: Mapping[str, str] = field(default_factory=dict, repr=False, compare=False)


def parse_rendered(output: str, project: Project, volumes: Mapping[str, Volume]) -> Rendered:
    """Parse the output of `docker compose config --format json`, given what Docker reports about volumes. Raises ConfigError."""
    try:
        return _service(json.loads(output.replace("$$", "$")), project, volumes)
    except ValueError, KeyError, TypeError, AttributeError:
        raise ConfigError(f"`docker compose config` did not describe the service {project.service} in JSON.") from None


def _service(whole: dict[str, Any], project: Project, volumes: Mapping[str, Volume]) -> Rendered:
    service, name = whole["services"][project.service], f"{project.name}-{project.service}"
    mode, hosts = service.get("network_mode", "bridge"), service.get("extra_hosts") or ()
    networks = [(whole.get("networks") or {}).get(network) or {} for network in service.get("networks") or ()]
    entries = [f"{host}={address}" for host, address in hosts.items()] if isinstance(hosts, dict) else hosts
    can_publish = mode != "host" and any(
        network.get("driver") not in ("macvlan", "ipvlan") for network in networks or [{}]
    )
    return Rendered(
        image=service.get("image") or name,
        container=service.get("container_name") or f"{name}-1",
        restart=service.get("restart") or "no",
        user=service.get("user", ""),
        directory=service.get("working_dir", ""),
        hostname=service.get("hostname", ""),
        mounts=tuple(_mounts(service, whole, volumes)),
        has_volumes_from=bool(service.get("volumes_from")),
        ports=tuple(
            Port(port.get("host_ip", ""), int(port["published"]), int(port["target"]))
            for port in service.get("ports") or ()
            if can_publish and port.get("protocol", "tcp") == "tcp" and str(port.get("published")).isdecimal()
        ),
        is_isolated=mode != "host",
        hosts=tuple(sorted(parse_hosts(entries))),
        entrypoint=None if service.get("entrypoint") is None else tuple(service["entrypoint"]),
        command=None if service.get("command") is None else tuple(service["command"]),
        environment={key: value for key, value in (service.get("environment") or {}).items() if value is not None},
    )


def _mounts(service: dict[str, Any], whole: dict[str, Any], volumes: Mapping[str, Volume]) -> Iterator[Mount]:
    for mount in service.get("volumes") or ():
        target = posixpath.normpath(mount["target"])
        if mount["type"] == "bind":
            yield Mount(target, posixpath.normpath(mount["source"]))
        elif mount["type"] == "volume" and mount.get("source"):
            volume = whole["volumes"][mount["source"]]
            source, exists = volumes.get(volume["name"], Volume(""))
            if not exists:  # The options in the file count only when Compose creates the volume.
                source = directory_of(source, volume.get("driver", "local"), volume.get("driver_opts") or {})
            subpath = (mount.get("volume") or {}).get("subpath", "")
            yield Mount(target, source and posixpath.normpath(f"{source}/{subpath}"), volume["name"])
        else:
            yield Mount(target, is_anonymous=mount["type"] == "volume")
    for tmpfs in service.get("tmpfs") or ():
        yield Mount(tmpfs.partition(":")[0])
    for kind, directory in (("secrets", "/run/secrets"), ("configs", "/")):
        for reference in service.get(kind) or ():
            target = posixpath.join(directory, reference.get("target") or reference["source"])
            yield Mount(target, whole[kind][reference["source"]].get("file", ""))
