"""Facts of data that lies near an empty data directory."""

from dataclasses import replace

from requorum.etcd.storage.data_dir import DataDir
from requorum.hosts.facts.host import HostFacts
from tests.unit.builders import STOPPED, data, emptied, machine

BAK = "/var/lib/etcd/member.bak"


def near(*paths: str, **more: object) -> HostFacts:
    """Return etcd-1, stopped and without member data, with etcd data in these directories."""
    return replace(emptied(1, STOPPED), machine=machine(1, has_wal=False, nearby_data=paths, **more))


def wal_data(n: int, **more: object) -> DataDir:
    """Return the survivor's data (n = 0, last start at 900), or an older copy that ends at entry 60."""
    if n == 0:
        return replace(data(0, samples={32: (2, 7)}), last_start=900)
    fields = {"last": (2, 60), "commit": 60, "consistent": 60, "revision": 40, "samples": {32: (2, 7)}, **more}
    return replace(data(n, **fields), last_start=800)  # type: ignore[arg-type]
