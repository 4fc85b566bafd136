"""Facts of a member whose files were deleted while it was running."""

from dataclasses import replace

from requorum.hosts.facts.host import HostFacts
from requorum.hosts.launchers.facts.process import OpenFile
from tests.unit.builders import facts, machine, process

MEMBER = "/var/lib/etcd/member"
DELETED = (OpenFile(9, f"{MEMBER}/snap/db (deleted)"), OpenFile(13, f"{MEMBER}/wal/0-0.wal (deleted)"))


def with_open_files(of: HostFacts, files: tuple[OpenFile, ...] = DELETED) -> HostFacts:
    return replace(of, processes=(replace(process(), only_open=files),))


def gone(n: int, files: tuple[OpenFile, ...] = DELETED) -> HostFacts:
    """Return a running member that has lost its quorum and its data directory."""
    return with_open_files(facts(n, machine=machine(n, has_wal=False)), files)
