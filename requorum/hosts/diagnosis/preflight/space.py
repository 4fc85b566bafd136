"""Find the file systems that a recovery uses on a host, and check that each has room."""

from collections.abc import Iterable
from dataclasses import dataclass, replace

from requorum.common.problems import Problem
from requorum.hosts.facts.host import HostFacts
from requorum.remote.probes.disk import FULL_DISK_ERRORS, MIN_FREE_BYTES
from requorum.remote.probes.space import SEGMENT, Place, check_room

_LEAVE_ETCD_FILES = "Do not delete any of etcd's files."


@dataclass(frozen=True, slots=True)
class Use:
    """Space that a step will take and keep. A negative size is space that it frees first."""

    place: str
    """`data`, `wal` or `backup`."""
    size: int
    what: str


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
    # Likewise, `wal_used` is etcd's own share only if the directory has nothing else.
    if all(name.endswith((".wal", ".tmp")) for name in machine.wal_entries):
        wal = _with_other_files(wal, provisions.wal_used)
    return {"data": data, "wal": wal}


def _with_other_files(place: Place, etcd_bytes: int) -> Place:
    """Add how much of a file system is taken by files that are not etcd's, which the operator may be able to remove."""
    if place.room.used is None:
        return place
    return replace(place, other_files=max(0, place.room.used - etcd_bytes))
