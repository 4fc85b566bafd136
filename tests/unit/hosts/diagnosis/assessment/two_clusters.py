"""Facts of an old cluster, and of one that emptied hosts have bootstrapped."""

from collections.abc import Sequence
from dataclasses import replace

from requorum.etcd.storage.data_dir import DataDir
from requorum.etcd.storage.wal.conf_change import ConfChange
from requorum.hosts.facts.host import HostFacts
from tests.unit.builders import CLUSTER, THREE, data, healthy, members, node, peer

REFUSAL = ("other-cluster-bootstrapped", "")


def bootstrap(among: Sequence[int]) -> tuple[ConfChange, ...]:
    return tuple(ConfChange(at, "add", node(n), f"m{n}", (peer(n),)) for at, n in enumerate(among, start=1))


def old(n: int) -> DataDir:
    return replace(data(n, changes=bootstrap(THREE), samples={5: (2, 111)}), first_start=1000)


def new(n: int, among: Sequence[int] = THREE, *, revision: int = 3, cluster: int = CLUSTER) -> DataDir:
    end = revision + 8
    found = data(
        n, members(*among), last=(2, end), commit=end, consistent=end, revision=revision, cluster=cluster,
        changes=bootstrap(among), samples={5: (2, 222)}, unwritten=revision == 1,
    )  # fmt: skip
    return replace(found, first_start=2000)


def serving(n: int, on_disk: DataDir) -> HostFacts:
    assert on_disk.cluster_id is not None
    assert on_disk.revision is not None
    assert on_disk.commit is not None
    facts = healthy(n, members(*(m.id - node(0) for m in on_disk.members)), leader=n, cluster=on_disk.cluster_id)
    assert facts.api.status is not None
    status = replace(facts.api.status, revision=on_disk.revision, raft_index=on_disk.commit)
    return replace(facts, api=replace(facts.api, status=status), live_data=on_disk)
