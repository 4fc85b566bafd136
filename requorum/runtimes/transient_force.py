"""Enable `--force-new-cluster` for a unit with files under /run alone. After a reboot, the fence applies again."""

from __future__ import annotations

from collections.abc import Mapping

from requorum.changes import Change
from requorum.changes.files import AssembleFile, RemoveFile, WriteFile
from requorum.changes.service import ReloadUnits
from requorum.diagnosis.preflight.capacity import has_large_database
from requorum.etcd.config.model import ConfigError
from requorum.etcd.config.unit import UnitSource
from requorum.etcd.config.unit_force import (
    DEFAULT_ELECTION,
    ENVIRONMENT,
    FAST_ELECTION,
    Overlay,
    last_drop_in,
    overlay_for,
    plain_overlay,
)
from requorum.facts.deployment.offline import advise_salvage
from requorum.facts.host import HostFacts
from requorum.problems import Problem

_DROP_IN = (
    "# Requorum forces a new cluster at the next start of etcd, and takes this away again.\n"
    "# Its fence does not hold meanwhile.\n"
    f"[Unit]\nAssertPathExists=\n[Service]\nEnvironmentFile=-{ENVIRONMENT}\n"
)
"""Compared with the file on the host, which an earlier release may have written: do not reword it."""


def force(facts: HostFacts, *, leads_joins: bool = False) -> list[Change]:
    """Write the files. The facts report a force if the first drop-in exists, so the second never exists without it."""
    host, conf, runtime, overlay = facts.name, facts.conf, facts.unit.runtime, _overlay(facts, leads_joins=leads_joins)
    texts = {**conf.texts, **(conf.source.generated if isinstance(conf.source, UnitSource) else {})}
    readers = {"reader": facts.unit.user, "reader_of": conf.data_dir}
    changes: list[Change] = [
        *(
            AssembleFile.of(host, path, parts, texts, like=original, **readers)
            for path, (original, parts) in overlay.copies.items()
        ),
        WriteFile(host, ENVIRONMENT, overlay.environment, is_generated=True),
        WriteFile(host, runtime.force, _DROP_IN, is_generated=True),
    ]
    if not overlay.drop_in:
        return [*changes, ReloadUnits(host, runtime.force, present=True)]
    last = last_drop_in(runtime.unit)
    return [
        *changes,
        AssembleFile.of(host, last, overlay.drop_in, texts, like=runtime.force),
        ReloadUnits(host, last, present=True),
        ReloadUnits(host, runtime.force, present=True),
    ]


def unforce(facts: HostFacts) -> list[Change]:
    """Undo `force`."""
    drop_ins, others = _files(facts)
    return [
        *(RemoveFile(facts.name, path) for path in drop_ins),
        *(ReloadUnits(facts.name, path, present=False) for path in drop_ins),
        *(RemoveFile(facts.name, path) for path in others),
    ]


def check_forceable(facts: HostFacts) -> list[Problem]:
    """Return a problem if no files under /run would make this etcd start with `--force-new-cluster`."""
    try:
        _overlay(facts)
    except ConfigError as error:
        remedy = f"Follow etcd's own disaster recovery guide.\n{advise_salvage(facts.conf.data_dir)}"
        return [Problem("runtime-unsupported", facts.name, str(error), remedy)]
    return []


def _overlay(facts: HostFacts, *, leads_joins: bool = False) -> Overlay:
    source, timers = facts.conf.source, _timers(facts, leads_joins=leads_joins)
    return overlay_for(source, facts.conf.texts, timers) if isinstance(source, UnitSource) else plain_overlay(timers)


def _timers(facts: HostFacts, *, leads_joins: bool) -> Mapping[str, str]:
    """Return the timers that shorten the forced start's election; empty to keep the configured ones.

    They stay if a flag sets one, because etcd 3.4 refuses a flag with its variable. A leader steps down if its followers
    are silent for an election timeout, so a process that leads the joins gets nothing shorter than etcd's defaults. It may
    also become a follower, so its timeout has to span two of the configured heartbeats. With a large database it keeps
    the configured timers: the joins then take long and load the disks, and a second hardly matters.
    """
    if any(facts.has_flag(flag) for flag in FAST_ELECTION):
        return {}
    if not leads_joins:
        return FAST_ELECTION
    configured = [facts.conf.get(name) or default for name, default in DEFAULT_ELECTION.items()]
    if has_large_database(facts) or not all(value.isdecimal() for value in configured):
        return {}
    heartbeat, election = map(int, configured)
    return DEFAULT_ELECTION if 2 * heartbeat <= int(DEFAULT_ELECTION["election-timeout"]) < election else {}


def _files(facts: HostFacts) -> tuple[list[str], list[str]]:
    """Return the drop-ins, in the order in which to remove them, and the other files."""
    runtime = facts.unit.runtime
    last = last_drop_in(runtime.unit)
    try:
        overlay = _overlay(facts)
    except ConfigError:  # the operator has changed the unit since
        return [last, runtime.force], [ENVIRONMENT]
    has_last = bool(overlay.drop_in) or last in facts.unit.drop_ins
    return [*([last] if has_last else []), runtime.force], [ENVIRONMENT, *overlay.copies]
