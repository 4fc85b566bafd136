"""Check that a file system has room, and say how much is missing.

Invariant: every refusal for lack of disk space comes from `check_room`, so each of them counts both bytes and inodes.
"""

from __future__ import annotations

import math
from collections.abc import Iterable
from dataclasses import dataclass, replace

from requorum.common.problems import Problem
from requorum.common.text import plural, size
from requorum.hosts.diagnosis.wording import lines
from requorum.hosts.facts.host import HostFacts
from requorum.remote.probes.disk import FULL_DISK_ERRORS, MIN_FREE_BYTES, MIN_FREE_INODES, Room

SEGMENT = 64 << 20
"""The bytes that etcd preallocates for a WAL segment."""
OTHER_BACKUP_DIRECTORY = "You can instead set `backup.directory` to a directory on another disk."
_LEAVE_ETCD_FILES = "Do not delete any of etcd's files."


@dataclass(frozen=True, slots=True)
class Place:
    """A directory that is going to be written to."""

    host: str
    """Empty for the control node."""
    name: str
    """The directory as the subject of a sentence."""
    room: Room
    advice: str = OTHER_BACKUP_DIRECTORY
    """What follows the advice to make room."""
    other_files: int | None = None
    """The bytes on its file system that are not etcd's; None if they are unknown."""


@dataclass(frozen=True, slots=True)
class Use:
    """Space that a step will take and keep. A negative size is space that it frees first."""

    place: str
    """`data`, `wal` or `backup`."""
    size: int
    what: str


def check_room(code: str, place: Place, needed: int, purpose: str) -> list[Problem]:
    """Return a problem if a directory cannot take `needed` bytes in new files. `purpose` follows the word "for"."""
    room = place.room
    if room.has_space_for(needed):
        return []
    findings = []
    remedies = []
    if missing := room.missing_bytes(needed):
        findings.append("There is too little free space.")
        findings.append(f"{place.name} has {size(room.free)} free, and needs {size(needed)} for {purpose}.")
        remedies.append(_advise_on_bytes(missing, place.other_files))
    if room.is_out_of_inodes:
        inodes = plural(room.free_inodes or 0, "free inode")
        findings.append(f"{place.name} has {inodes}, and needs {MIN_FREE_INODES} for new files.")
        remedies.append(
            "Each file takes an inode, so remove unneeded files from that file system. `df -i` counts them."
        )
    return [Problem(code, place.host, " ".join(findings), lines(*remedies, place.advice))]


def _advise_on_bytes(missing: int, other_files: int | None) -> str:
    # Round up to two digits, so that the printed amount is enough.
    unit = 10 ** max(0, len(str(missing)) - 2)
    amount = size(math.ceil(missing / unit) * unit)
    if other_files is None or other_files >= missing:
        return f"Free at least {amount} on that file system, or enlarge it."
    if other_files < MIN_FREE_BYTES:
        return f"Enlarge that file system by at least {amount}. etcd's own data fills it."
    return f"Enlarge that file system by at least {amount}. Other files take only {size(other_files)} there."


def check_space(facts: HostFacts, uses: Iterable[Use]) -> list[Problem]:
    """Return which of etcd's file systems cannot hold these uses. Uses that share a file system are added up."""
    provisions = facts.machine.provisions
    wanted = [use for use in uses if use.size]
    problems = []
    for kind, place in _find_places(facts).items():
        here = [use for use in wanted if provisions.is_same_disk(use.place, kind)]
        purpose = " and ".join(use.what for use in here if use.size > 0)
        problems += check_room("data-no-space", place, sum(use.size for use in here), purpose)
    return problems


def working_space(facts: HostFacts) -> Use:
    """Return what must be free next to a member's data before a run changes its host."""
    return Use("data", 2 * facts.machine.data_used, "a recovery (twice the size of the data)")


def check_not_full(facts: HostFacts) -> list[Problem]:
    """Return the file systems on which etcd cannot write. Each problem asks for enough room to recover too."""
    uses = {"data": working_space(facts), "wal": Use("wal", 2 * SEGMENT, "the next WAL segments")}
    problems = []
    for kind, place in _find_places(facts).items():
        if place.room.is_full or _has_run_out_of_space(facts):
            problems += check_room("data-no-space", place, max(uses[kind].size, MIN_FREE_BYTES), uses[kind].what)
    return problems


def _has_run_out_of_space(facts: HostFacts) -> bool:
    """Return whether etcd has ended for lack of space. It allocates many megabytes at once, so some can still be free."""
    errors = "\n".join(facts.ending.errors) if facts.ending else ""
    return any(message in errors for message in FULL_DISK_ERRORS)


def _find_places(facts: HostFacts) -> dict[str, Place]:
    """Return the data directory, and the WAL directory if it is on another file system."""
    machine = facts.machine
    provisions = machine.provisions
    data = Place(facts.name, f"The data directory {facts.conf.data_dir}", machine.data_room, _LEAVE_ETCD_FILES)
    # `data_used` would also count any other file in the data directory.
    if set(machine.data_entries) <= {"member", "lost+found"}:
        data = _with_other_files(data, machine.data_used - provisions.wal_used)
    wal_disk = provisions.disk("wal")
    if wal_disk is None or provisions.is_same_disk("wal", "data"):
        return {"data": data}
    wal = Place(facts.name, f"The WAL directory {facts.conf.wal_dir}", wal_disk.room, _LEAVE_ETCD_FILES)
    if all(name.endswith((".wal", ".tmp")) for name in machine.wal_entries):
        wal = _with_other_files(wal, provisions.wal_used)
    return {"data": data, "wal": wal}


def _with_other_files(place: Place, etcd_bytes: int) -> Place:
    if place.room.used is None:
        return place
    return replace(place, other_files=max(0, place.room.used - etcd_bytes))
