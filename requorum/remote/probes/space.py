"""Check that a file system has room, and say how much is missing."""

import math
from dataclasses import dataclass

from requorum.common.problems import Problem
from requorum.common.text import plural, size
from requorum.common.wording import lines
from requorum.remote.probes.disk import MIN_FREE_BYTES, MIN_FREE_INODES, Room

SEGMENT = 64 << 20
"""The bytes that etcd preallocates for a WAL segment."""
OTHER_BACKUP_DIRECTORY = "You can instead set `backup.directory` to a directory on another disk."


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


def check_room(code: str, place: Place, needed: int, purpose: str) -> list[Problem]:
    """Return a problem if a directory cannot take `needed` bytes in new files. `purpose` follows the word "for"."""
    room = place.room
    if room.has_space_for(needed):
        return []
    findings = []
    remedies = []
    if missing := room.missing_bytes(needed):
        if room.reserved:
            needed += room.reserved
            purpose = f"a snapshot and {purpose}"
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
