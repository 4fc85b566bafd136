"""Facts of a cluster that was forced once before."""

from dataclasses import replace

from requorum.etcd.api.responses import Member
from requorum.etcd.storage.data_dir import DataDir
from requorum.hosts.facts.marker import Marker, line_of
from tests.unit.builders import THREE, data, member, members, node, recovery_marker


def rejoined(n: int, time: int = 1) -> Member:
    """Return the new member with which host n rejoins."""
    return replace(member(n), id=node(n) + 16 * time)


def marker_of(recovery: str, survivor: int, *listed: Member, earlier: Marker | None = None) -> Marker:
    lines = tuple(line_of(m.id, m.peer_urls, learner=m.is_learner) for m in listed)
    return replace(recovery_marker(survivor), recovery=recovery, members=lines, earlier=earlier)


def stored(own: Member, listed: tuple[Member, ...], removed: tuple[int, ...] = (), index: int = 100) -> DataDir:
    found = data(0, listed, last=(index // 50, index), commit=index, consistent=index, removed=removed)
    assert found.log is not None
    return replace(found, log=replace(found.log, node_id=own.id))


def ids(*listed: Member) -> tuple[int, ...]:
    return tuple(m.id for m in listed)


FIRST, SECOND = "20261105-0300", "20261205-0300"
R1 = marker_of(FIRST, 0, *members(*THREE))
