"""Which settings and files a recovery edits, and how to distinguish its edits from others."""

import hashlib
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from itertools import combinations

from requorum.etcd.config.env_file import PATH
from requorum.etcd.config.model import ConfigError, EtcdConfig

EDITED_SETTINGS = ("initial-cluster", "initial-cluster-state")
"""The settings that a recovery may change, in the order in which it adds them to a file."""

DISCOVERY_SETTINGS = ("discovery", "discovery-srv", "discovery-endpoints", "discovery-token")
"""etcd refuses to start with one of these next to `initial-cluster`, so a recovery empties them."""

_TRIAL = "requorum=http://requorum.invalid:1"
"""A value that no member has, so that setting it changes a file."""


def without_discovery(conf: EtcdConfig) -> dict[str, str]:
    """Return the values that turn discovery off. They belong to every change of `initial-cluster`."""
    return {setting: "" for setting in DISCOVERY_SETTINGS if setting in conf.settings}


def editable_paths(conf: EtcdConfig) -> tuple[str, ...]:
    """Return the files that a change of the member list would write or create. Raises ConfigError if it is impossible."""
    if not conf.source.is_editable:
        return ()
    return tuple(conf.edits(without_discovery(conf) | dict.fromkeys(EDITED_SETTINGS, _TRIAL)))


def is_single_file(conf: EtcdConfig) -> bool:
    """Return whether every setting is in /etc/etcd/etcd.conf. Markers and backups then have the first release's format."""
    return conf.path == PATH and all(setting.path == PATH for setting in conf.settings.values())


def checksums(conf: EtcdConfig) -> dict[str, str]:
    return {
        path: hashlib.sha256(text.encode("utf-8", "surrogateescape")).hexdigest() for path, text in conf.texts.items()
    }


def foreign_edits(
    current: EtcdConfig, original: EtcdConfig, paths: Iterable[str], moved: Sequence[str] = ()
) -> list[str]:
    """Return those of `paths` that differ from the original in a way that no change of `EDITED_SETTINGS` explains.

    `moved` are further settings that the recovery may have changed, to give them the host's new address.
    """
    foreign = [path for path in paths if current.texts.get(path) != original.texts.get(path)]
    for texts in _own_results(current, original, moved):
        foreign = [path for path in foreign if texts.get(path) != current.texts.get(path)]
    return foreign


def _own_results(current: EtcdConfig, original: EtcdConfig, moved: Sequence[str]) -> Iterator[Mapping[str, str]]:
    """Yield the files as Requorum would have left them, had it set some of `EDITED_SETTINGS` to their current values."""
    edit = original.source.edit
    for count in range(len(EDITED_SETTINGS) + 1):
        for settings in combinations(EDITED_SETTINGS, count):
            values = {setting: current.get(setting) for setting in (*moved, *settings)}
            if settings:
                values = without_discovery(original) | values
            with suppress(ConfigError):  # Requorum never writes such a value
                yield edit(original.texts, values)
                # A value that was changed and changed back may have lost its line breaks, or got quotes for a comma.
                for trial in (_TRIAL, f"{_TRIAL},{_TRIAL}"):
                    between = {setting: trial if setting == "initial-cluster" else _TRIAL for setting in settings}
                    yield edit(edit(original.texts, between), values)
