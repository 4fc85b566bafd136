"""The settings of a member whose definition Requorum cannot edit, and the program that starts that member."""

import json
from collections.abc import Mapping
from dataclasses import asdict, dataclass, field, replace
from typing import Any

from requorum.common.parsing.env_file import Dialect
from requorum.common.parsing.secrets import HARMLESS_SETTINGS
from requorum.common.parsing.urls import without_credentials
from requorum.common.problems import Problem
from requorum.etcd.config.model import ConfigError, ConfigSource, EtcdConfig, Launch, Port, Setting, defaults_of

RECORD = "/var/lib/requorum/observed.json"
"""Where a recovery saves what it has observed before it stops etcd. A stopped etcd shows less."""
_RECORD_VERSION = 1
START_OUTPUT = "/var/log/requorum-start.log"
"""Receives the output of a start command. That includes etcd's log, unless the command sends it elsewhere."""


@dataclass(frozen=True, slots=True)
class Launcher:
    """What stops and starts a member."""

    kind: str
    """The name of its `LauncherKind`. Only that class may compare it."""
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
    reuses_container: bool = field(default=False, kw_only=True)
    """A start runs the existing container again, so another setting takes a new container."""
    log_files: tuple[str, ...] = ()
    """The files that etcd logs to. Without any, the log is the container's, or else the unit's."""
    files: tuple[str, ...] = ()
    """The files that are known to define how etcd starts. Backups include them."""
    # `RECORD` lacks the next two, because every discovery recognizes the launcher again.
    has_operators_commands: bool = field(default=False, compare=False, kw_only=True)
    """`start` and `stop` come from the inventory. They may contain secrets, and a stop has to show its effect."""
    has_own_unit: bool = field(default=False, compare=False, kw_only=True)
    """`start` starts `unit`. Otherwise that is a daemon's unit, which has to be running already."""

    def has_kind_of(self, other: Launcher) -> bool:
        return self.kind == other.kind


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
    origins: str = field(default="", compare=False)
    """The sources that have shown the settings, as a phrase for the report."""
    is_whole: bool = True
    """Whether every setting is known. Otherwise, only those in `settings` and `unset` are."""
    unset: tuple[str, ...] = ()
    embedded: Problem | None = field(default=None, compare=False, kw_only=True)
    """The refusal to stop or start the member, if it is embedded in another program."""

    @property
    def paths(self) -> tuple[str, ...]:
        return (RECORD,)

    @property
    def required(self) -> tuple[str, ...]:
        return ()

    @property
    def is_editable(self) -> bool:
        return False

    def place_of(self, setting: Setting | None) -> str:
        """The origin of a value, such as the log, is not where it can be edited."""
        if setting and setting.line:
            return setting.path
        return self.launch.config_file or f"etcd's definition ({self.launcher.name})"

    def as_read_by(self, version: str, dialect: Dialect) -> ConfigSource:
        return self

    def parse(self, texts: Mapping[str, str]) -> EtcdConfig:
        """The record counts as empty, so that a new observation is never taken for an edit."""
        conf = EtcdConfig(self, {RECORD: ""}, self.settings, working_directory=self.directory, launch=self.launch)
        defaults = defaults_of(conf)
        if not self.is_whole:
            defaults = {name: value for name, value in defaults.items() if name in self.unset}
        return replace(conf, defaults=defaults)

    def edit(self, texts: Mapping[str, str], settings: Mapping[str, str]) -> dict[str, str]:
        raise ConfigError(f"Requorum does not edit the settings of {self.launcher.name}.")

    def spell(self, setting: str) -> str:
        """Return the bare name. The launcher may set it as a flag or as a variable, and etcd refuses to start with both."""
        return setting

    def record(self) -> str:
        """Return the content of `RECORD`. Plans show it, so it has no tokens, and none of the operator's own commands."""
        launcher = self.launcher
        if launcher.has_operators_commands:
            launcher = replace(launcher, start="", stop="")
        settings = {}
        for name, setting in self.settings.items():
            if name in HARMLESS_SETTINGS or name.endswith(("-file", "-allowed-cn", "-allowed-hostname")):
                settings[name] = replace(setting, value=without_credentials(setting.value))
        launch = replace(self.launch, flags=self.launch.flags.intersection(settings))
        fields = asdict(replace(self, launcher=launcher, launch=launch, settings=settings, embedded=None))
        del fields["origins"], fields["embedded"]
        del fields["launcher"]["has_operators_commands"], fields["launcher"]["has_own_unit"]
        return json.dumps({"version": _RECORD_VERSION, **fields}, default=sorted, indent=2, sort_keys=True) + "\n"


def parse_record(text: str) -> ObservedSource | None:
    """Return the source in the content of `RECORD`; None if it is damaged or of an unknown version."""
    try:
        fields = json.loads(text, object_hook=lambda fields: {key: _freeze(value) for key, value in fields.items()})
        if fields.pop("version") != _RECORD_VERSION:
            return None
        launch = Launch(**fields.pop("launch"))
        launch = replace(launch, flags=frozenset(launch.flags), ports=tuple(Port(*port) for port in launch.ports))
        launcher = Launcher(**fields.pop("launcher"))
        settings = {name: Setting(**setting) for name, setting in fields.pop("settings").items()}
        return ObservedSource(launcher, launch, settings, **fields)
    except ValueError, KeyError, TypeError, AttributeError:
        return None


def _freeze(value: Any) -> Any:
    return tuple(map(_freeze, value)) if isinstance(value, list) else value


def launcher_of(conf: EtcdConfig | None) -> Launcher | None:
    """Return the launcher of a member whose settings were observed; None for any other member."""
    if conf is not None and isinstance(conf.source, ObservedSource):
        return conf.source.launcher
    return None


def describe_origins(conf: EtcdConfig) -> str:
    """Return where a member's settings were observed; empty if they were read from its definition."""
    source = conf.source
    if not isinstance(source, ObservedSource):
        return ""
    if source.is_whole:
        return source.origins
    return f"{source.origins}; the settings that these do not show are unknown"
