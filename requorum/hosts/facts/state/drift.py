"""Work out what has changed since a member last served: its files, its settings and its version. No I/O.

Invariant: these are observations. A setting whose earlier value is unknown is left out, and no secret is kept.
"""

import re
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from datetime import datetime

from requorum.common.parsing.secrets import HARMLESS_SETTINGS, redact_value
from requorum.common.parsing.urls import HIDDEN
from requorum.etcd.config.model import FORCE_FLAG, EtcdConfig, printable, setting_of
from requorum.etcd.config.start_log import LoggedStart
from requorum.etcd.config.values import is_off, is_true, split_urls
from requorum.hosts.facts.state.last_start import LastStart

_NOT_COMPARED = re.compile(rf"initial-cluster.*|discovery.*|config-file|{FORCE_FLAG}")
"""etcd ignores its bootstrap settings once it has data. The force flag is left out, so that no undo sets it again."""
_DIRECTORIES = ("data-dir", "wal-dir")
_SLACK_SECONDS = 1
"""The log and the files have their times in whole seconds."""
_RECENT_SECONDS = 24 * 3600


@dataclass(frozen=True, slots=True)
class ChangedFile:
    path: str
    at: float
    """Unix time, by the host's clock."""


@dataclass(frozen=True, slots=True)
class ChangedSetting:
    """A value is empty if the setting is not set, and `HIDDEN` if it may be a secret."""

    name: str
    old: str
    new: str
    is_logged: bool = True
    """etcd has served with the old value. Otherwise that value is only in a backup."""

    @property
    def can_be_undone(self) -> bool:
        return self.is_logged and HIDDEN not in self.old

    def is_named_in(self, error: str) -> bool:
        """Return whether an error of etcd has the name of this setting, or an address or path from its new value."""
        if self.name in error.lower().replace("_", "-") and self.name != "name":  # That word is too common.
            return True
        parts = [part.rpartition("://")[2] for part in split_urls(self.new)]
        return any(part in error for part in parts if "/" in part or ":" in part)


@dataclass(frozen=True, slots=True)
class Drift:
    """What has changed on a host whose member does not serve. It is false if nothing is known to have changed."""

    started_at: float = 0
    """The last start after which the member served; 0 if its log has none. `files` are then the recent changes."""
    files: tuple[ChangedFile, ...] = ()
    settings: tuple[ChangedSetting, ...] = ()
    old_version: str = ""
    """The version of etcd at that start, if it has another one now."""
    backup_at: datetime | None = None
    """When the backup was taken that has the old values which are not logged."""

    def __bool__(self) -> bool:
        return bool(self.files or self.settings or self.old_version)

    @property
    def undo(self) -> dict[str, str | None]:
        """The edit that gives etcd the settings with which it last served, as far as they are known."""
        return {setting.name: setting.old or None for setting in self.settings if setting.can_be_undone}

    @property
    def undo_of_directories(self) -> dict[str, str | None]:
        return {name: value for name, value in self.undo.items() if name in _DIRECTORIES}


@dataclass(frozen=True)
class SavedSettings:
    """A member's settings in a backup."""

    conf: EtcdConfig
    taken_at: datetime


def find_drift(
    start: LastStart, conf: EtcdConfig, version: str, flags: Iterable[str], saved: SavedSettings | None
) -> Drift:
    """Compare a member with its last good start and with a backup.

    Args:
        version: The version of the etcd that would start now; empty if it is unknown.
        flags: The settings that are on etcd's command line now.
    """
    files = list_changed_files(start)
    logged = _read_given_values(start.logged, conf, set(flags))
    # etcd logs its effective settings in its own form, so a difference counts only if a file has really changed.
    if any(file.path in conf.texts for file in files):
        logged = _read_effective_values(start.logged, conf) | logged
    settings = _compare(logged, conf, is_logged=True)
    if saved:
        names = {*saved.conf.settings, *conf.settings} - logged.keys()
        settings += _compare({name: saved.conf.get(name) for name in names}, conf, is_logged=False)
    old_version = start.logged.version if version and version != start.logged.version else ""
    return Drift(start.at, files, tuple(settings), old_version, saved.taken_at if saved else None)


def list_changed_files(start: LastStart) -> tuple[ChangedFile, ...]:
    """Return the files that have changed since the start, sorted by path."""
    if start.at:
        since = start.at
    elif start.wal_written_at:
        # A file is usually edited shortly before the restart that ends a member's writes.
        since = max(start.data_created_at, start.wal_written_at - _RECENT_SECONDS)
    else:
        return ()
    changed = [ChangedFile(path, at) for path, at in start.changed_at.items() if at > since + _SLACK_SECONDS]
    return tuple(sorted(changed, key=lambda file: file.path))


def _read_given_values(logged: LoggedStart, conf: EtcdConfig, flags: set[str]) -> dict[str, str]:
    """Return the flags and variables of a start. A setting that is known to have been unset is empty."""
    if logged.has_config_file or (conf.launch and conf.launch.config_file):
        return {}  # etcd ignores both if it has such a file.
    if not logged.arguments and not logged.variables:
        return {}
    values = dict.fromkeys(conf.settings, "")
    values |= {setting_of(variable): value for variable, value in logged.variables.items()}
    values |= logged.flags
    # Before 3.5, etcd does not log its flags. The present ones are unknown if the settings lack the command line.
    unknown = flags if not logged.arguments or conf.launch is None else set()
    if not conf.source.is_editable:
        unknown = unknown | (values.keys() - conf.settings.keys())  # A setting that was not observed may be set.
    return {name: value for name, value in values.items() if name not in unknown}


def _read_effective_values(logged: LoggedStart, conf: EtcdConfig) -> dict[str, str]:
    """Return the effective values that etcd logged. Each may be a default, so it counts only if it is set now."""
    values = {name: value for name, value in logged.exact.items() if conf.get(name)}
    for name in _DIRECTORIES:  # These matter most, also if they have been removed.
        if name in logged.exact and (conf.source.is_editable or conf.get(name)):
            values[name] = logged.exact[name]
    return values


def _compare(earlier: Mapping[str, str], conf: EtcdConfig, *, is_logged: bool) -> list[ChangedSetting]:
    changed = []
    for name, old in sorted(earlier.items()):
        if not name or _NOT_COMPARED.fullmatch(name):
            continue
        new = conf.get(name)
        default = conf.defaults.get(name, "")
        if _normalize(old or default) != _normalize(new or default):
            changed.append(ChangedSetting(name, _redact(name, old), _redact(name, new), is_logged))
    return changed


def _normalize(value: str) -> frozenset[str]:
    """Return a form that is equal for the values that etcd treats alike."""
    if value and (is_true(value) or is_off(value)):
        return frozenset({str(is_true(value))})
    return frozenset(part.rstrip("/") for part in split_urls(value))


def _redact(name: str, value: str) -> str:
    if not value:
        return ""
    if name not in HARMLESS_SETTINGS:
        return HIDDEN
    return "".join(filter(str.isprintable, redact_value(printable(value))))
