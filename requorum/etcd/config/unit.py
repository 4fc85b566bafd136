"""Settings of an etcd that a systemd unit starts, directly or with `docker run`."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field

from requorum.etcd.config.model import EtcdConfig, variable_of


@dataclass(frozen=True, slots=True)
class UnitSource:
    """A `ConfigSource`: any mixture of environment files, Environment=, flags, drop-ins, a wrapper script and YAML.

    `parse` may be given more files than it needs. The `source` of its result knows which of them are used.
    """

    unit: str
    """The unit's full name, such as `etcd.service`."""
    unit_files: tuple[str, ...]
    """FragmentPath, then DropInPaths, in systemd's order. Requorum's fence and force drop-ins are ignored."""
    specifiers: Mapping[str, str] = field(default_factory=dict)
    """The specifiers that depend on the host, by letter: `H` and `m`. Those of the unit's name are derived."""
    version: str = field(default="", compare=False)
    """etcd's version; empty if it is unknown."""
    used: tuple[str, ...] = field(default=(), kw_only=True)
    """Set by `parse`: the files that it read, with the main one first."""
    absent: tuple[str, ...] = field(default=(), kw_only=True)
    """Set by `parse`: the files that would count if they existed. Read them along with `paths` for the next `parse`."""

    @property
    def paths(self) -> tuple[str, ...]:
        """The unit's files and the files that they load."""
        return self.used or self.unit_files

    def parse(self, texts: Mapping[str, str]) -> EtcdConfig:
        """Return the effective settings. Raises ConfigError, or MissingFileError for a required file."""
        raise NotImplementedError

    def edit(self, texts: Mapping[str, str], settings: Mapping[str, str]) -> dict[str, str]:
        """Change each setting where it is written. Raises ConfigError."""
        raise NotImplementedError

    def needs_reload(self, path: str) -> bool:
        """Return whether a file is the unit file or a drop-in."""
        return path in self.unit_files or f"/{self.unit}.d/" in path

    def spell(self, setting: str) -> str:
        """Return the name that a setting would have next to the others."""
        return variable_of(setting)
