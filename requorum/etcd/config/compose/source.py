"""The settings of a Compose service: its command, its variables, and those of its image."""

import json
import re
from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace
from typing import Literal

from requorum.common.parsing.env_file import Dialect
from requorum.common.parsing.secrets import HARMLESS_SETTINGS
from requorum.common.problems import Problem
from requorum.etcd.config import traced, yaml_file
from requorum.etcd.config.command import Command, Container, Files, Slot, Value
from requorum.etcd.config.compose.project import Created, Difference, Project, Rendered
from requorum.etcd.config.compose.services import Services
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
from requorum.etcd.config.resolve import Start, follow
from requorum.etcd.config.traced import UNKNOWN, Splice, Traced, given, plain
from requorum.etcd.config.unit_edit import splices_for
from requorum.etcd.versions import capabilities

_ANONYMOUS = re.compile(r"/volumes/[0-9a-f]{64}/_data$")
_IDENTITY = ("name", "data-dir", *URL_SETTINGS)
"""The settings in which a variable without a value cannot be intended."""


@dataclass(frozen=True, slots=True)
class ComposeSource(ConfigSource):
    """One service of a Compose project. An edit takes effect when the container is re-created.

    `parse` may be given more files than it needs. The `source` of its result knows which of them are used.
    """

    project: Project
    rendered: Rendered
    image: Created = field(default_factory=Created, compare=False)
    """The defaults of the service's image."""
    mounts: tuple[tuple[str, str], ...] = field(default=(), compare=False)
    """The mounts of the existing container, from which the next one inherits the anonymous volumes."""
    home: str = "/root"
    """The home directory of the user who runs Compose."""
    version: str = field(default="", compare=False)
    """etcd's version; empty if it is unknown."""
    named_volumes: Mapping[str, Volume] = field(default_factory=dict, kw_only=True, compare=False)
    """What Docker has reported about the service's named volumes."""
    image_problems: tuple[Problem, ...] = field(default=(), kw_only=True, compare=False)
    """Set by discovery: why the next container would have another image than the existing one."""
    differences: tuple[Difference, ...] = field(default=(), kw_only=True, compare=False)
    """Set by discovery: what else would differ between the two."""
    confirmed: str = field(default="", kw_only=True, compare=False, repr=False)
    """The checksum of the files from which Compose made `rendered`."""
    used: tuple[str, ...] = field(default=(), kw_only=True)
    """Set by `parse`: the files that it read, with the main one first."""
    absent: tuple[str, ...] = field(default=(), kw_only=True)
    """Set by `parse`: the files that would count if they existed."""
    style: Literal["variable", "flag", "yaml"] = field(default="variable", kw_only=True, compare=False)
    """Set by `parse`: how most settings are written."""

    @property
    def paths(self) -> tuple[str, ...]:
        return self.used or self.required

    @property
    def required(self) -> tuple[str, ...]:
        return (*self.project.files, *self.project.env_files)

    @property
    def volumes(self) -> tuple[tuple[str, str], ...]:
        """The mounts of the next container, as pairs of host path and container path."""
        host_paths = {to: path for path, to in self.mounts if self.rendered.has_volumes_from or _ANONYMOUS.search(path)}
        host_paths |= {mount.target: mount.source for mount in self.rendered.mounts if not mount.is_anonymous}
        return tuple((source, target) for target, source in host_paths.items() if source)

    def as_read_by(self, version: str, dialect: Dialect) -> ComposeSource:
        """Return this source with the version. Compose has only one syntax."""
        return replace(self, version=version)

    def spell(self, setting: str) -> str:
        return {"yaml": yaml_file.key_of(setting), "flag": f"--{setting}"}.get(self.style, variable_of(setting))

    def parse(self, texts: Mapping[str, str]) -> EtcdConfig:
        """Return the effective settings. Raises ConfigError, or its kinds MissingFileError and NotEtcdError."""
        services, start = self._resolve(Files(texts))
        settings = dict(self._settings(start, services))
        used = tuple(dict.fromkeys((start.config_file or self.project.files[0], *start.files.used)))
        forms = Counter(setting.spelling.startswith("-") for setting in settings.values())
        source = replace(
            self,
            used=used,
            absent=tuple(dict.fromkeys(start.files.absent)),
            style="yaml" if start.config_file else "flag" if forms[True] > forms[False] else "variable",
        )
        launch = Launch(
            plain(start.command.words[0]),
            frozenset(start.flags),
            image=self.rendered.image,
            container=self.rendered.container,
            volumes=self.volumes,
            config_file=start.config_file,
            conflicts=start.shadowed if capabilities(self.version).refuses_flag_with_variable else (),
            ports=self.rendered.ports,
            hosts=self.rendered.hosts,
            is_isolated=self.rendered.is_isolated,
        )
        variables = {key: printable(plain(value.text)) for key, value in start.command.environment.items()}
        config = EtcdConfig(
            source,
            {path: texts[path] for path in used},
            settings,
            {key: value for key, value in variables.items() if UNKNOWN not in value},
            working_directory="" if UNKNOWN in start.command.directory else start.command.directory,
            launch=launch,
        )
        require_valid_urls(config)
        return replace(config, defaults=defaults_of(config))

    def wanted(self, texts: Mapping[str, str]) -> list[str]:
        """Return the optional files that `parse` would look for in vain, also if it would then fail."""
        files = Files(texts)
        with suppress(ConfigError):
            self._resolve(files)
        return files.absent

    def confirm(self, texts: Mapping[str, str]) -> None:
        """Raise ConfigError unless the settings in these files are those that Compose has reported."""
        own, theirs = self.resolve(texts).values, self.start_of(self.rendered, texts).values
        if differing := [name for name in own | theirs if own.get(name, "") != theirs.get(name, "")]:
            raise ConfigError(
                f"Compose reports another value of {', '.join(map(self.spell, differing))} than Requorum finds in "
                f"{', '.join(self.paths)}. Write the value itself in the service's `command` or `environment`."
            )

    def resolve(self, texts: Mapping[str, str]) -> Start:
        """Return how etcd starts according to these files. Raises ConfigError."""
        return self._resolve(Files(texts))[1]

    def start_of(self, described: Rendered | Created, texts: Mapping[str, str]) -> Start:
        """Return how etcd starts according to Compose, or in an existing container. Raises ConfigError."""
        entrypoint, command = (
            None if words is None else list(map(given, words)) for words in (described.entrypoint, described.command)
        )
        environment = {key: Value(given(value)) for key, value in described.environment.items()}
        return self._follow(entrypoint, command, environment, Files(texts))

    def edit(self, texts: Mapping[str, str], settings: Mapping[str, str]) -> dict[str, str]:
        """Change each setting in the innermost place that affects no other setting or service. Raises ConfigError."""
        edited, rest = dict(texts), self._resolve(Files(texts))[0].rest()

        def resolve(attempt: Mapping[str, str]) -> Start:
            services, start = self._resolve(Files(attempt))
            if services.rest() != rest:
                raise ConfigError("The edit changes more than etcd's settings.")
            return start

        for setting, value in settings.items():
            services, old = self._resolve(Files(edited))
            rewrites = list(_rewrites(services, old.settings.get(setting), value))
            edited = traced.spliced(edited, splices_for(old, setting, value, resolve, rewrites))
        return edited

    def _resolve(self, files: Files) -> tuple[Services, Start]:
        project = self.project
        variables = {"HOME": self.home, "PWD": project.directory, "COMPOSE_PROJECT_NAME": project.name}
        try:
            services = Services(project, variables, files)
            start = self._follow(services.words("entrypoint"), services.words("command"), services.environment(), files)
            services.rest()  # reads the files that other services extend
        except RecursionError:
            raise ConfigError(f"{project.files[0]}: the project's variables or files are nested too deeply.") from None
        files.slots[:0] = [flag.slot for flag in start.flags.values() if flag.slot][-1:]
        flags = {name: flag._replace(slot=_slot_for_flag(flag, services)) for name, flag in start.flags.items()}
        return services, replace(start, flags=flags)

    def _follow(
        self,
        entrypoint: Sequence[Traced] | None,
        command: Sequence[Traced] | None,
        environment: Mapping[str, Value],
        files: Files,
    ) -> Start:
        """Apply the image's defaults as Docker does: a service with an entrypoint does not get the image's command."""
        image, rendered = self.image, self.rendered
        words = list(map(given, image.entrypoint) if entrypoint is None else entrypoint)
        words += command or (() if entrypoint else map(given, image.command))
        if not words or plain(words[0]).startswith("-"):  # The image is not on the host.
            words.insert(0, given(""))
        variables = {**{key: Value(given(value)) for key, value in image.environment.items()}, **environment}
        container = Container(rendered.image, rendered.container, self.volumes, (), rendered.restart != "no", None)
        directory = rendered.directory or image.directory or ("/" if image.image else UNKNOWN)
        files.hostname = rendered.hostname
        start = Command(tuple(words), variables, directory, container)
        return follow([start], files, self.version, f"the service {self.project.service}", "command")

    def _settings(self, start: Start, services: Services) -> Iterator[tuple[str, Setting]]:
        for name, value in start.settings.items():
            text, place = plain(value.text), traced.origin(value.text) or traced.origin(value.word)
            unset = [span for char in (*value.word, *value.text) for span in char.trail if span in services.unset]
            if unset and name in _IDENTITY:
                env_file = (f"{self.project.directory}/.env", *self.project.env_files)[-1]
                raise ConfigError(
                    f"{unset[0].path}, line {traced.line_of(unset[0], start.files.texts)}: {value.spelling} needs the "
                    f"variable {services.unset[unset[0]]}, which no file sets. If it came from the shell that ran "
                    f"Compose, add it to {env_file}."
                )
            if UNKNOWN in text and name in HARMLESS_SETTINGS:
                raise start.files.computed(value.text, value.spelling)
            if UNKNOWN not in text:  # A setting of the image is in no file.
                path = place.path if place else self.project.files[0]
                line = traced.line_of(place, start.files.texts) if place else 0
                yield name, Setting(printable(text), path, line, value.spelling)


def _slot_for_flag(flag: Value, services: Services) -> Slot | None:
    """Return the place for a flag next to this one: a new list item, a new line of a folded string, or a new word."""
    if flag.word in services.after_word:
        return services.after_word.get(flag.text) or services.after_word[flag.word]
    if flag.slot is None or not flag.slot.template.endswith("} "):
        return flag.slot
    span, template = flag.slot
    gap = re.search(r"\r?\n +\Z", services.files.texts[span.path][: span.start])
    return Slot(span, template.rstrip() + gap[0]) if gap else flag.slot


def _rewrites(services: Services, current: Value | None, value: str) -> Iterator[list[Splice]]:
    """Yield the ways to replace the whole scalar that ends with a value. It may be an alias, or need quotes now."""
    for span, text in services.scalars.items():
        if current and current.text and text[-len(current.text) :] == current.text:
            prefix = plain(text[: -len(current.text)])
            if re.fullmatch(r"([\w-]+=)?", prefix):
                yield [Splice(span, json.dumps(prefix + value))]
