"""Enable `--force-new-cluster` for a unit with files under /run alone. After a reboot, the fence applies again."""

from __future__ import annotations

from requorum.changes import Change, ReloadUnits, RemoveFile, WriteFile
from requorum.changes.copies import AssembleFile
from requorum.etcd.config.model import ConfigError
from requorum.etcd.config.unit import UnitSource
from requorum.etcd.config.unit_force import (
    ENVIRONMENT,
    FAST_ELECTION,
    Overlay,
    last_drop_in,
    overlay_for,
    plain_overlay,
)
from requorum.facts.host import HostFacts
from requorum.problems import Problem

_DROP_IN = (
    "# Requorum forces a new cluster at the next start of etcd, and takes this away again.\n"
    "# Its fence does not hold meanwhile.\n"
    f"[Unit]\nAssertPathExists=\n[Service]\nEnvironmentFile=-{ENVIRONMENT}\n"
)
"""Compared with the file on the host, which an earlier release may have written: do not reword it."""


def force(facts: HostFacts) -> list[Change]:
    """Write the files. The facts report a force if the first drop-in exists, so the second never exists without it."""
    host, conf, runtime, overlay = facts.name, facts.conf, facts.unit.runtime, _overlay(facts)
    readers = {"reader": facts.unit.user, "reader_of": conf.data_dir}
    changes: list[Change] = [
        *(
            AssembleFile.of(host, path, parts, conf.texts, like=original, **readers)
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
        AssembleFile.of(host, last, overlay.drop_in, conf.texts, like=runtime.force),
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


def files(facts: HostFacts) -> list[str]:
    """Return the files that `force` writes."""
    drop_ins, others = _files(facts)
    return [*drop_ins, *others]


def check_forceable(facts: HostFacts) -> list[Problem]:
    """Return a problem if no files under /run would make this etcd start with `--force-new-cluster`."""
    try:
        _overlay(facts)
    except ConfigError as error:
        remedy = "Follow etcd's own disaster recovery guide."
        return [Problem("runtime-unsupported", facts.name, str(error), remedy)]
    return []


def _overlay(facts: HostFacts) -> Overlay:
    """Return the overlay. The timers stay as they are if a flag sets one: etcd 3.4 refuses a flag with its variable."""
    source, fast = facts.conf.source, not any(facts.has_flag(flag) for flag in FAST_ELECTION)
    return (
        overlay_for(source, facts.conf.texts, fast=fast) if isinstance(source, UnitSource) else plain_overlay(fast=fast)
    )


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
