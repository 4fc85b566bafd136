"""The settings of a member whose definition Requorum cannot edit, and the program that starts that member."""

from __future__ import annotations

import json
from collections.abc import Mapping
from dataclasses import asdict, dataclass, field, replace
from typing import Literal

from requorum.etcd.config.model import ConfigError, ConfigSource, EtcdConfig, Launch, Setting, defaults_of
from requorum.parsing.env_file import Dialect

RECORD = "/var/lib/requorum/observed.json"
"""Where a recovery saves what it has observed before it stops etcd. A stopped etcd shows less."""
FENCE_NAME = "proxy"
"""The plain file in a data directory with which etcd exits before it opens a port or its data."""
START_OUTPUT = "/var/log/requorum-start.log"
"""Receives the output of a start command. That includes etcd's log, unless the command sends it elsewhere."""


@dataclass(frozen=True, slots=True)
class Launcher:
    """What stops and starts a member."""

    kind: Literal["container", "unit", "supervisord", "commands"]
    name: str
    """A phrase for messages, such as `the Docker container etcd`."""
    start: str
    """A shell command. It may return at once, or keep running with etcd."""
    stop: str
    unit: str = ""
    """The systemd unit that starts etcd or its supervisor at boot; empty if it is unknown."""
    engine: str = ""
    """`docker` or `podman`, if etcd runs in the container that `Launch` names."""
    restart_policy: str = ""
    """That container's policy."""
    is_lost_on_stop: bool = False
    """The container has `--rm`, and nothing is known to create it again."""
    log_files: tuple[str, ...] = ()
    """The files that etcd logs to. Without any, the log is the container's, or else the unit's."""
    files: tuple[str, ...] = ()
    """The files that are known to define how etcd starts. Backups include them."""


@dataclass(frozen=True)
class ObservedSource(ConfigSource):
    """Settings that were observed during discovery. No file is read again for them, and none is edited."""

    launcher: Launcher
    launch: Launch
    settings: Mapping[str, Setting] = field(repr=False)
    """The `path` of each names its origin, such as `the command of the container etcd`."""
    user: str = ""
    """The name or ID of etcd's user on the host; empty if it is unknown."""
    directory: str = ""
    """etcd's working directory."""

    @property
    def paths(self) -> tuple[str, ...]:
        return (RECORD,)

    @property
    def required(self) -> tuple[str, ...]:
        return ()

    def place_of(self, setting: Setting | None) -> str:
        """The origin of a value, such as the log, is not where it can be edited."""
        return self.launch.config_file or f"etcd's definition ({self.launcher.name})"

    def as_read_by(self, version: str, dialect: Dialect) -> ConfigSource:
        return self

    def parse(self, texts: Mapping[str, str]) -> EtcdConfig:
        """The record counts as empty, so that a new observation is never taken for an edit."""
        conf = EtcdConfig(self, {RECORD: ""}, self.settings, working_directory=self.directory, launch=self.launch)
        return replace(conf, defaults=defaults_of(conf))

    def edit(self, texts: Mapping[str, str], settings: Mapping[str, str]) -> dict[str, str]:
        raise ConfigError(f"Requorum does not edit the settings of {self.launcher.name}.")

    def spell(self, setting: str) -> str:
        return f"--{setting}"

    def record(self) -> str:
        """Return the content of `RECORD`."""
        return json.dumps(asdict(self), default=sorted, indent=2) + "\n"


def launcher_of(conf: EtcdConfig | None) -> Launcher | None:
    """Return the launcher of a member whose settings were observed; None for any other member."""
    if conf is not None and isinstance(conf.source, ObservedSource):
        return conf.source.launcher
    return None
