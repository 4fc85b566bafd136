"""Settings of an etcd that a systemd unit starts, directly or in a container."""

import posixpath
from collections import Counter
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import dataclass, field, replace
from typing import Literal

from requorum.common.parsing.env_file import Dialect
from requorum.common.problems import Problem
from requorum.etcd.config import traced, yaml_file
from requorum.etcd.config.command import Files
from requorum.etcd.config.env_file import PATH, without_force
from requorum.etcd.config.model import (
    URL_SETTINGS,
    ConfigError,
    ConfigSource,
    EtcdConfig,
    Launch,
    Setting,
    Volume,
    defaults_of,
    printable,
    require_valid_urls,
    variable_of,
)
from requorum.etcd.config.quadlet import is_container_file
from requorum.etcd.config.resolve import Resolution, resolve
from requorum.etcd.config.systemd import Account, specifiers_of
from requorum.etcd.config.traced import UNKNOWN, plain
from requorum.etcd.config.unit_edit import splices_for
from requorum.etcd.versions import capabilities

_OWN_DROP_INS = ("requorum-fence.conf", "requorum-force.conf", "zzz-requorum-force.conf", "zz-requorum-start.conf")
_NEEDED = (
    "name",
    "data-dir",
    "wal-dir",
    "initial-cluster",
    "initial-cluster-state",
    "force-new-cluster",
    *URL_SETTINGS,
)
"""The settings without which Requorum cannot work, besides the certificates."""


@dataclass(frozen=True, slots=True)
class UnitSource(ConfigSource):
    """Any mixture of environment files, Environment=, flags, drop-ins, a wrapper script and YAML.

    `parse` may be given more files than it needs. The `source` of its result knows which of them are used.
    """

    unit: str
    """The unit's full name, such as `etcd.service`."""
    unit_files: tuple[str, ...]
    """FragmentPath, then DropInPaths, in systemd's order. Requorum's fence and force drop-ins are ignored.

    If Quadlet has generated the unit, the `.container` file and its drop-ins come between the two.
    """
    specifiers: Mapping[str, str] = field(default_factory=dict)
    """The specifiers that depend on the host, by letter: `H` and `m`. Those of the unit's name are derived."""
    version: str = field(default="", compare=False)
    """etcd's version; empty if it is unknown."""
    accounts: tuple[Account, ...] = field(default=(), kw_only=True, compare=False)
    """The users that the host's units name, for `$HOME`."""
    volumes: Mapping[str, Volume] = field(default_factory=dict, kw_only=True, compare=False)
    """What the container engine has reported about the unit's named volumes."""
    image_problems: tuple[Problem, ...] = field(default=(), kw_only=True, compare=False)
    """Set by discovery: why the next container would have another image than the existing one."""
    used: tuple[str, ...] = field(default=(), kw_only=True)
    """Set by `parse`: the files that it read, with the main one first."""
    absent: tuple[str, ...] = field(default=(), kw_only=True)
    """Set by `parse`: the files to read besides `paths`: those that would count if they existed, and `generated`."""
    style: Literal["variable", "flag", "yaml"] = field(default="variable", kw_only=True, compare=False)
    """Set by `parse`: how most settings are written."""
    generated: Mapping[str, str] = field(default_factory=dict, kw_only=True, compare=False, repr=False)
    """Set by `parse`: the unit that Quadlet has generated, by path. It is never edited, backed up or restored."""

    @property
    def quadlet(self) -> str:
        """The `.container` file from which the unit is generated; empty for an ordinary unit."""
        return next(filter(is_container_file, self.unit_files), "")

    def as_generated(self) -> UnitSource:
        """Return the source of the files that systemd itself reads. Its texts must include `generated`."""
        own = (path for path in self.unit_files if not is_container_file(path) and "container.d/" not in path)
        return replace(self, unit_files=tuple(own)) if self.quadlet else self

    @property
    def paths(self) -> tuple[str, ...]:
        return self.used or self.operator_files

    @property
    def operator_files(self) -> tuple[str, ...]:
        """The unit file and the drop-ins that are neither Requorum's nor generated."""
        written = self.unit_files[1:] if self.quadlet else self.unit_files
        return tuple(path for path in written if posixpath.basename(path) not in _OWN_DROP_INS)

    required = ()  # `parse` finds out which files the unit needs

    def as_read_by(self, version: str, dialect: Dialect) -> UnitSource:
        """Return this source with the version. The unit's command decides each file's syntax."""
        return replace(self, version=version)

    def resolve(self, texts: Mapping[str, str], last_drop_ins: tuple[str, ...] = ()) -> Resolution:
        """Return how the unit starts etcd, possibly with further drop-ins. Raises ConfigError."""
        return self._resolve(self._files(texts), last_drop_ins)

    def named_volumes(self, texts: Mapping[str, str]) -> dict[str, str]:
        """Return the engine of each named volume, even if `parse` would fail for lack of a file in one of them."""
        files = self._files(texts)
        with suppress(ConfigError):
            self._resolve(files)
        return files.named_volumes

    def _files(self, texts: Mapping[str, str]) -> Files:
        return Files(texts, self.specifiers.get("H", ""), self.volumes)

    def _resolve(self, files: Files, last_drop_ins: tuple[str, ...] = ()) -> Resolution:
        paths = (*self.operator_files, *last_drop_ins)
        return resolve(self.unit, paths, specifiers_of(self.unit, self.specifiers), self.version, files, self.accounts)

    def parse(self, texts: Mapping[str, str]) -> EtcdConfig:
        """Return the effective settings. Raises ConfigError, or its kinds MissingFileError and NotEtcdError."""
        unforced = {path: without_force(text) if path == PATH else text for path, text in texts.items()}
        resolution = self.resolve(unforced)
        settings, files = _settings(resolution), resolution.files
        used = tuple(dict.fromkeys((_main_file(resolution, settings), *files.used)))
        flags = sum(setting.spelling.startswith("-") for setting in settings.values())
        generated = self.unit_files[:1] if self.quadlet else ()
        source = replace(
            self,
            unit_files=(*generated, *self.operator_files),
            generated={**self.generated, **{path: texts[path] for path in generated if path in texts}},
            used=used,
            absent=tuple(dict.fromkeys((*files.absent, *generated))),
            style="yaml" if resolution.config_file else "flag" if flags * 2 > len(settings) else "variable",
        )
        directory = resolution.command.directory
        config = EtcdConfig(
            source,
            {path: unforced[path] for path in used},
            settings,
            {
                key: printable(plain(value.text))
                for key, value in resolution.command.environment.items()
                if value.text != traced.given(UNKNOWN)
            },
            forced=PATH in used and texts[PATH] != unforced[PATH],
            working_directory="" if UNKNOWN in directory else posixpath.normpath(directory),
            launch=self._launch(resolution),
        )
        require_valid_urls(config)
        config = replace(config, defaults=defaults_of(config))
        if container := resolution.command.container:
            for name in ("data-dir", "wal-dir", *(name for name in settings if name.endswith("-file"))):
                container.require_on_host(config.file_for_etcd(name))
        if UNKNOWN in "".join((config.data_dir, config.wal_dir, *config.referenced_files)):
            raise files.computed(resolution.command.words[0], "the host path of a volume")
        return config

    def edit(self, texts: Mapping[str, str], settings: Mapping[str, str]) -> dict[str, str]:
        """Change each setting where it is written, and add one that is not set next to the others. Raises ConfigError."""
        edited = dict(texts)
        for setting, value in settings.items():
            edited = traced.spliced(edited, splices_for(self.resolve(edited), setting, value, self.resolve))
        return edited

    def needs_reload(self, path: str) -> bool:
        return path in self.unit_files

    def spell(self, setting: str) -> str:
        if self.style == "yaml":
            return yaml_file.key_of(setting)
        return f"--{setting}" if self.style == "flag" else variable_of(setting)

    def _launch(self, resolution: Resolution) -> Launch:
        program, container = plain(resolution.command.words[0]), resolution.command.container
        launch = Launch(
            resolution.command.resolve(program) if "/" in program and not container else program,
            frozenset(resolution.flags),
            resolution.service.value("Type") or "simple",
            config_file=resolution.config_file,
            credentials=tuple((source, path) for path, source in resolution.service.credentials().items()),
            conflicts=resolution.shadowed if capabilities(self.version).refuses_flag_with_variable else (),
        )
        if UNKNOWN in launch.executable:
            raise resolution.files.computed(resolution.command.words[0], "the path of etcd")
        if container is None:
            return launch
        return replace(
            launch,
            image=container.image,
            container=container.name,
            volumes=container.volumes,
            env_files=container.env_files,
            ports=container.ports,
            hosts=container.hosts,
        )


def _settings(resolution: Resolution) -> dict[str, Setting]:
    """Return the settings with their origins. A flag that a variable feeds is located at that variable."""
    settings = {}
    for name, value in resolution.settings.items():
        text, place = plain(value.text), traced.origin(value.text) or traced.origin(value.word)
        if UNKNOWN in text and (name in _NEEDED or name.endswith("-file")):
            raise resolution.files.computed(value.text, value.spelling)
        if UNKNOWN in text or place is None:
            continue
        feeding = (
            key for key, variable in resolution.command.environment.items() if traced.origin(variable.text) == place
        )
        spelling = next(feeding, value.spelling) if value.word else value.spelling
        line = traced.line_of(place, resolution.files.texts)
        settings[name] = Setting(printable(text), place.path, line, spelling)
    return settings


def _main_file(resolution: Resolution, settings: Mapping[str, Setting]) -> str:
    if resolution.config_file:
        return resolution.config_file
    if PATH in resolution.files.used:  # markers of earlier releases have the checksum of this file alone
        return PATH
    counts = Counter(setting.path for setting in settings.values())
    return max(resolution.files.used, key=lambda path: counts[path])
