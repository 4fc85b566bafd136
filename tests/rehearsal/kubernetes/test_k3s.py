"""An operator pastes Requorum's commands on three k3s servers. etcd is real, and k3s is a fake (lab/standins/k3s.py)."""

from pathlib import Path

import pytest

from lab import k3s
from tests.rehearsal.conftest import Labs
from tests.rehearsal.helpers.k3s_clusters import NEEDS_DECISION, Cluster, Operator

RESET = "--cluster-reset"
BUMPED = 1_000_000
"""Far more revisions than a rehearsal writes."""


@pytest.fixture
def cluster(labs: Labs) -> Cluster:
    return Cluster.healthy(labs)


@pytest.fixture
def operator(cluster: Cluster, tmp_path: Path) -> Operator:
    operator = Operator(cluster, tmp_path)
    operator.install_etcd()  # Whether a salvage has to replay the WAL depends on when the servers stopped.
    return operator


def test_two_emptied_servers_including_the_first(cluster: Cluster, operator: Operator) -> None:
    cluster.write("etcd-1")
    old_wal = cluster.wal_inode("etcd-1")
    cluster.empty("etcd-0", "etcd-2")
    for host in ("etcd-1", "etcd-2"):
        cluster.lab.run(host, f"echo 'log: /var/log/k3s.log' >> {k3s.CONFIG}")
    operator.init("etcd-1")
    operator.follow()
    assert operator.has_pasted(RESET)
    cluster.assert_complete()
    assert cluster.revision("etcd-0") > BUMPED
    cluster.assert_kept_aside("etcd-1", old_wal)
    cluster.assert_survives_restart()


def test_a_damaged_first_server_rejoins(cluster: Cluster, operator: Operator) -> None:
    """It has no `server` setting, so it would bootstrap a second cluster once its data is moved aside."""
    host = "etcd-0"
    members = cluster.member_ids()
    old_wal = cluster.wal_inode(host)
    cluster.damage_database(host)
    k3s.wait_ready(cluster.lab, "etcd-2")
    cluster.write("etcd-2")
    for server in cluster.lab.hosts:  # The fake k3s has no S3, so it behaves as if that were down.
        cluster.lab.run(server, f"echo 'etcd-s3: true' >> {k3s.CONFIG}")
    operator.init("etcd-2")
    assert operator.requorum("recover").returncode == NEEDS_DECISION
    operator.follow()
    assert not operator.has_pasted(RESET)
    cluster.assert_complete()
    assert [name for name, member in cluster.member_ids().items() if member != members[name]] == [host]
    cluster.assert_kept_aside(host, old_wal)
    assert operator.requorum("check").returncode == 0
