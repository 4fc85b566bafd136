"""The snapshot and the marker of a restore."""

from dataclasses import replace

from requorum.etcd.restore import Restore, RestoredMember
from requorum.etcd.snapshot import Snapshot
from requorum.hosts.facts.marker import Marker
from tests.unit.builders import THREE, data, name, names, node, peer

SNAPSHOT = Snapshot(
    "/backup/a.db", 1 << 20, "a" * 64, 40, 30, consistent_index=80, member_ids=frozenset(map(node, THREE))
)
RECOVERY = "20261201T000000Z"
CORRUPT = replace(data(0), db=None, error="the database cannot be read")


def restore_of(*hosts: int) -> Restore:
    listed = tuple(RestoredMember(name(n), f"m{n}", (peer(n),)) for n in hosts)
    absent = names(*(n for n in THREE if n not in hosts))
    return Restore(SNAPSHOT.sha256, SNAPSHOT.label, listed, "token", revision=40, absent=absent)


def marker_of(restore: Restore, recovery: str = RECOVERY) -> Marker:
    return Marker(recovery, "prod", restore.hosts[0], "ada@desk", recovery, forces=False, restore=restore)


ALL, TWO = restore_of(0, 1, 2), restore_of(0, 1)
