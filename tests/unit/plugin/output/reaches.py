"""The revisions that a history can reach."""

from requorum.etcd.storage.timeline import read_timeline
from requorum.etcd.storage.wal.stretch import Stretch
from requorum.offline.salvage.bases import Base
from requorum.offline.salvage.reach import Reach
from tests.unit.etcd.request_writer import entries


def reach(*data: bytes, is_current: bool = True) -> Reach:
    return Reach(Base(), Stretch(), read_timeline(None, entries(*data)), is_current)
