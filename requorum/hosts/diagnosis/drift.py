"""Say what has changed since a member last served, and how to undo it. `hosts.facts.state.drift` finds the changes."""

from collections.abc import Iterator
from datetime import UTC, datetime

from requorum.common.parsing.urls import HIDDEN
from requorum.common.text import and_more
from requorum.common.wording import command, lines
from requorum.hosts.diagnosis.advice import advise_edit
from requorum.hosts.facts.host import HostFacts
from requorum.hosts.facts.state.drift import ChangedSetting

_MOST_LINES = 10


def is_edited_by_recovery(facts: HostFacts) -> bool:
    """Return whether a forced start or a restore has begun on a host. The changes there are that recovery's own."""
    return facts.marker is not None and (facts.marker.forces or facts.restore is not None)


def has_wal_behind_database(facts: HostFacts) -> bool:
    data = facts.data
    return data is not None and data.log is not None and (data.consistent_index or 0) > data.log.last_index


def describe_drift(facts: HostFacts) -> str:
    """Return the changes, with a line for each file and each setting; empty if none is known."""
    drift = facts.drift
    if not drift:
        return ""
    if drift.started_at:
        heading = f"etcd last served after its start at {_format_time(drift.started_at)}. This has changed since:"
    else:
        heading = "The service log no longer shows a start after which etcd served. This has changed recently:"
    changes = list(_list_changes(facts))
    if len(changes) > _MOST_LINES + 1:
        changes[_MOST_LINES:] = [and_more(len(changes) - _MOST_LINES)]
    return lines(heading, *map(command, changes))


def _list_changes(facts: HostFacts) -> Iterator[str]:
    drift = facts.drift
    if drift.old_version:
        yield f"etcd's version was {drift.old_version}, and is now {facts.machine.etcd_version}"
    for file in drift.files:
        yield f"{file.path}, at {_format_time(file.at)}"
    for setting in drift.settings:
        yield _describe_setting(facts, setting)


def _describe_setting(facts: HostFacts, setting: ChangedSetting) -> str:
    name = facts.conf.spell(setting.name)
    backup_at = facts.drift.backup_at
    source = f" in the backup of {_format_time(backup_at.timestamp())}" if backup_at and not setting.is_logged else ""
    if setting.old == setting.new == HIDDEN:
        return f"{name} had another value{source}"
    return f"{name} was {_format_value(setting.old)}{source}, and is now {_format_value(setting.new)}"


def _format_value(value: str) -> str:
    return "set" if value == HIDDEN else value or "not set"


def _format_time(seconds: float) -> str:
    return f"{datetime.fromtimestamp(seconds, UTC):%Y-%m-%d %H:%M:%S} UTC"


def advise_undo(facts: HostFacts) -> str:
    """Return how to go back to the settings with which the member last served; empty if none has changed."""
    # An earlier directory may have outdated data. Only `verdict.undo` advises it, after it has judged that data.
    undo = {name: value for name, value in facts.drift.undo.items() if name not in facts.drift.undo_of_directories}
    if not undo:
        return ""
    return lines("Go back to the settings with which etcd last served.", advise_edit(facts, undo))
