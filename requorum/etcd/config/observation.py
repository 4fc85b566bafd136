"""What a source shows about a member's settings, and how several sources combine. No I/O.

Invariant: a setting has its default only if some source shows that it is not set. Otherwise it is unknown.
Hosts and StatefulSets both use this model. Each has its own sources, and ranks them.
"""

import posixpath
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace

from requorum.etcd.config import traced
from requorum.etcd.config.command import Command, Files
from requorum.etcd.config.model import FORCE_FLAG, ConfigError, MissingFileError, Setting, printable
from requorum.etcd.config.resolve import drop_computed, read_start
from requorum.etcd.config.traced import UNKNOWN, plain
from requorum.etcd.config.values import is_off, is_true

PROGRAM = "program"
USER = "user"
DIRECTORY = "working-directory"
OF_THE_PROCESS = (PROGRAM, USER, DIRECTORY)
"""These are observed like settings, and the inventory can give them, although etcd has no such flags."""


@dataclass(frozen=True)
class Observation:
    origin: str = ""
    """A phrase for the report, such as `etcd's process`."""
    settings: Mapping[str, Setting] = field(default_factory=dict, repr=False)
    """An empty value is known not to be set. One that contains `UNKNOWN` is computed."""
    is_whole: bool = False
    """Whether etcd's other settings are known not to be set."""

    @property
    def values(self) -> dict[str, str]:
        return {name: setting.value for name, setting in self.settings.items()}

    def written(self, name: str) -> str:
        """Return a value with `UNKNOWN` for whatever is not shown. It is empty only if it is known not to be set."""
        if name in self.settings:
            return self.settings[name].value
        return "" if self.is_whole and name not in OF_THE_PROCESS else UNKNOWN

    def get(self, name: str, default: str = "") -> str:
        """Return a value, or `default` if it is not set. It is empty if it is unknown."""
        value = self.written(name) or default
        return "" if UNKNOWN in value else value

    def is_known(self, name: str) -> bool:
        return UNKNOWN not in self.written(name)

    def is_on(self, name: str) -> bool:
        return is_true(self.get(name))

    @property
    def is_forced(self) -> bool:
        """`force-new-cluster` is true, or has a value with which etcd does not start."""
        return not is_off(self.get(FORCE_FLAG))

    def resolve(self, name: str, directory: str = "") -> str:
        """Return the absolute path in a setting; empty if it is not set or unknown."""
        path = posixpath.join(self.get(DIRECTORY) or directory, self.get(name))
        return posixpath.normpath(path) if self.get(name) and path.startswith("/") else ""

    def select(self, *names: str) -> Observation:
        """Return only the values that are set among these."""
        return Observation(self.origin, {name: self.settings[name] for name in names if self.get(name)})

    def adding(self, values: Mapping[str, str]) -> Observation:
        added = {name: Setting(value, self.origin, 0) for name, value in values.items()}
        return replace(self, settings={**self.settings, **added})


def read_command(command: Command, files: Files, origin: str = "") -> Observation:
    """Return the settings of a command of etcd itself. A YAML file that is missing is added to `files.absent`."""
    words = (command.words[0], *drop_computed(command.words[1:]))
    try:
        start = read_start(replace(command, words=words, container=None), files)
    except MissingFileError as error:
        files.absent.append(error.path)
        return Observation(origin)
    except ConfigError:
        return Observation(origin)
    settings = {}
    for name, value in start.settings.items():
        setting = Setting(printable(plain(value.text)), origin, 0, value.spelling)
        if span := traced.origin(value.text) or traced.origin(value.word):
            setting = replace(setting, path=span.path, line=traced.line_of(span, files.texts))
        settings[name] = setting
    if start.config_file:
        settings["config-file"] = Setting(start.config_file, origin, 0)
    return Observation(origin, settings, is_whole=bool(start.config_file) or words == command.words)


def combine(ranked: Sequence[Observation]) -> Observation:
    """Take each setting from the first observation that shows it, or else from the first that shows a part of it.

    Its place is a line of a file, if one has that value.
    """
    settings = {}
    origins = set()
    for name in sorted({name for observation in ranked for name in observation.settings}):
        showing = [observation for observation in ranked if observation.is_known(name)]
        if not showing:
            computed = [other.settings[name] for other in ranked if name in other.settings]
            settings[name] = max(computed, key=lambda setting: setting.value != UNKNOWN)
        elif value := showing[0].get(name):
            agreeing = [other.settings[name] for other in showing if other.get(name) == value]
            settings[name] = max(agreeing, key=lambda setting: (bool(setting.line), bool(setting.spelling)))
            origins.add(showing[0].origin)
        else:
            settings[name] = Setting("", showing[0].origin, 0)
    used = dict.fromkeys(observation.origin for observation in ranked if observation.origin in origins)
    return Observation(", ".join(used), settings, any(observation.is_whole for observation in ranked))


def agree(branches: Sequence[Observation]) -> Observation:
    """Return what holds for every way in which a script may start etcd. One forced start counts for all."""
    settings = dict(combine(branches).settings)
    for name in settings:
        if len({branch.written(name) for branch in branches}) > 1:
            settings[name] = Setting(UNKNOWN, "", 0)
    for branch in branches:
        if branch.is_forced:
            settings[FORCE_FLAG] = branch.settings[FORCE_FLAG]
    return Observation(branches[0].origin, settings, all(branch.is_whole for branch in branches))
