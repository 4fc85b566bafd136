"""How far a restore has got on a host.

A restore works in one directory inside the data directory. The last part of that directory's name is the stage, so each
stage begins with one atomic rename, and the survey reads it from the listing of the data directory.
"""

from collections.abc import Iterable
from enum import StrEnum

from requorum.common.parsing.backup_names import BACKUP_PREFIX
from requorum.hosts.facts.host import HostFacts

STAGING_PREFIX = f"{BACKUP_PREFIX}restore-"
"""Followed by a recovery ID, a dot and the stage. It is a stored format."""


class Stage(StrEnum):
    """The stages of a restore on one host, in order."""

    PARTIAL = "part"
    """`snapshot restore` has begun."""
    STAGED = "staged"
    """The restored data is complete, and is in the staging directory."""
    INSTALLED = "installed"
    """The old data is moved aside. Whatever is in its place is restored data, on which etcd has not been started."""
    STARTED = "started"
    """etcd may have been started on the restored data. No host gets here before every host has that data in place."""


def staging_directory(facts: HostFacts, recovery: str) -> str:
    """Return the path of a recovery's staging directory, without the stage."""
    return f"{facts.conf.data_dir.rstrip('/')}/{STAGING_PREFIX}{recovery}"


def stage_of(facts: HostFacts, recovery: str = "") -> Stage | None:
    """Return the stage of a restore on a host; None if it has not begun. By default, the marker names the recovery."""
    name = f"{STAGING_PREFIX}{recovery or (facts.marker.recovery if facts.marker else '')}"
    return next((stage for stage in reversed(Stage) if f"{name}.{stage.value}" in facts.machine.data_entries), None)


def has_restored_data(facts: HostFacts) -> bool:
    """Return whether the data directory contains the data of the unfinished restore, and no longer the old data."""
    return stage_of(facts) in (Stage.INSTALLED, Stage.STARTED)


def started_hosts(hosts: Iterable[HostFacts]) -> list[str]:
    """Return the hosts that show that the unfinished restore has passed its point of no return.

    etcd may also have been started by hand, in spite of the fence.
    """
    return [
        facts.name
        for facts in hosts
        if stage_of(facts) is Stage.STARTED
        or (facts.processes and (stage_of(facts) is Stage.INSTALLED or facts.has_restored_data))
    ]
