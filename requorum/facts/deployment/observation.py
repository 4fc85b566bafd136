"""What one source shows about a member's settings, and how several sources combine. No I/O.

Invariant: a setting has its default only if some source shows that it is not set. Otherwise it is unknown.
"""

from __future__ import annotations

import posixpath
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace

from requorum.etcd.config import traced
from requorum.etcd.config.model import FORCE_FLAG, URL_SETTINGS, Setting, printable
from requorum.etcd.config.resolve import Start
from requorum.etcd.config.traced import UNKNOWN, plain
from requorum.etcd.config.values import is_true

PROGRAM = "program"
USER = "user"
DIRECTORY = "working-directory"
OF_THE_PROCESS = (PROGRAM, USER, DIRECTORY)
"""These are observed like settings, and the inventory can give them, although etcd has no such flags."""
LAST_START = "etcd's last start"
"""The place of a setting from the process or the log. Which of the two shows it changes while etcd keeps crashing."""
TLS_FILES = ("cert-file", "key-file", "trusted-ca-file")


@dataclass(frozen=True)
class Observation:
    origin: str = ""
    """A phrase for the report, such as `etcd's process`."""
    settings: Mapping[str, Setting] = field(default_factory=dict, repr=False)
    """An empty value is known not to be set. One that contains `UNKNOWN` is computed."""
    is_whole: bool = False
    """Whether etcd's other settings are known not to be set."""

    def get(self, name: str) -> str:
        """Return a value; empty if it is not set or unknown."""
        return self.settings[name].value if name in self.settings and self.shows(name) else ""

    def shows(self, name: str) -> bool:
        if name in self.settings:
            return UNKNOWN not in self.settings[name].value
        return self.is_whole and name not in OF_THE_PROCESS

    def resolve(self, name: str, directory: str = "") -> str:
        """Return the absolute path in a setting; empty if it is not set or unknown."""
        path = posixpath.join(self.get(DIRECTORY) or directory, self.get(name))
        return posixpath.normpath(path) if self.get(name) and path.startswith("/") else ""

    def select(self, *names: str) -> Observation:
        """Return only the values that are set among these."""
        return Observation(self.origin, {name: self.settings[name] for name in names if self.get(name)})

    def adding(self, values: Mapping[str, str], place: str = "") -> Observation:
        added = {name: Setting(value, place or self.origin, 0) for name, value in values.items()}
        return replace(self, settings={**self.settings, **added})

    @property
    def is_forced(self) -> bool:
        return is_true(self.get(FORCE_FLAG))


def read_settings(start: Start, place: str) -> dict[str, Setting]:
    """Return the settings of a start. `place` is for those that are written in no file."""
    settings = {}
    for name, value in start.settings.items():
        setting = Setting(printable(plain(value.text)), place, 0, value.spelling)
        if span := traced.origin(value.text) or traced.origin(value.word):
            setting = replace(setting, path=span.path, line=traced.line_of(span, start.files.texts))
        settings[name] = setting
    if start.config_file:
        settings["config-file"] = Setting(start.config_file, place, 0)
    return settings


def combine(ranked: Sequence[Observation]) -> Observation:
    """Take each setting from the first observation that shows it. Its place is a line of a file, if one has that value."""
    settings = {}
    origins = set()
    for name in sorted({name for observation in ranked for name in observation.settings}):
        showing = [observation for observation in ranked if observation.shows(name)]
        if not showing:
            settings[name] = next(other.settings[name] for other in ranked if name in other.settings)
            continue
        value = showing[0].get(name)
        agreeing = [other.settings[name] for other in showing if value and other.get(name) == value]
        settings[name] = max(agreeing, key=_precision, default=Setting("", "", 0))
        if value:
            origins.add(showing[0].origin)
    used = dict.fromkeys(observation.origin for observation in ranked if observation.origin in origins)
    return Observation(", ".join(used), settings, any(observation.is_whole for observation in ranked))


def _precision(setting: Setting) -> tuple[bool, bool]:
    return bool(setting.line), bool(setting.spelling)


def agree(branches: Sequence[Observation]) -> Observation:
    """Return what holds for every way in which a script may start etcd. One forced start counts for all."""
    settings = dict(combine(branches).settings)
    for name in settings:
        if len({(branch.shows(name), branch.get(name)) for branch in branches}) > 1:
            settings[name] = Setting(UNKNOWN, "", 0)
    for branch in branches:
        if branch.is_forced:
            settings[FORCE_FLAG] = branch.settings[FORCE_FLAG]
    return Observation(branches[0].origin, settings, all(branch.is_whole for branch in branches))


def list_unknown(known: Observation, *, is_container: bool) -> list[str]:
    """Return the settings that a run needs and that nothing shows."""
    paths = ["data-dir", "wal-dir"]
    if "https:" in known.get("listen-client-urls") + known.get("advertise-client-urls"):
        paths += TLS_FILES
    if "https:" in known.get("listen-peer-urls") + known.get("initial-advertise-peer-urls"):
        paths += [f"peer-{name}" for name in TLS_FILES]
    needed = ["name", *paths, *URL_SETTINGS, FORCE_FLAG]
    if known.shows("data-dir"):  # Until then, the data cannot show its owner.
        needed.append(USER)
        if not known.get("data-dir") or any(known.get(name) and not known.resolve(name) for name in paths):
            needed.append(DIRECTORY)
    if not is_container:
        needed.append(PROGRAM)
    return [name for name in needed if not known.shows(name)]
