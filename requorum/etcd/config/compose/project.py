"""The Compose project that describes a member, and the container that was created from it."""

from __future__ import annotations

import shlex
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import NamedTuple

from requorum.etcd.config.model import Port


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
        variables = f'PATH="$PATH" HOME="$HOME" PWD={shlex.quote(self.directory)}'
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

    @property
    def words(self) -> tuple[str, ...]:
        return (*self.entrypoint, *self.command)


class Difference(NamedTuple):
    """Something that re-creating a container would change."""

    text: str
    """A phrase that completes "would change". It contains no secret."""
    may_be_repair: bool = False
    """An unfinished repair may have made this edit."""
