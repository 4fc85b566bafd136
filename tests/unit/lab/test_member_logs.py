"""The rehearsals' checks of `explain` can fail."""

from unittest.mock import Mock

import pytest

from lab import LabError
from lab.statefulset import Etcd
from tests.rehearsal.helpers import member_logs


@pytest.fixture
def cluster(monkeypatch):
    """Return a healthy member whose log ends with a fault."""
    monkeypatch.setattr(member_logs, "_SETTLE_SECONDS", -1)
    monkeypatch.setattr(member_logs, "_FAULT_SECONDS", -1)
    etcd = Mock(Etcd, members=[0], namespace=Mock())
    etcd.namespace.admin().stdout = "walpb: crc mismatch\netcdserver: no leader\n"
    etcd.client().members.return_value = ["etcd-0"]
    etcd.client().call.return_value = {}
    return etcd


def test_only_a_healthy_cluster_must_be_quiet(cluster):
    with pytest.raises(LabError, match=r"wal-damaged .*: walpb: crc mismatch"):
        member_logs.assert_quiet_if_healthy(cluster, [])
    cluster.client().healthy.return_value = False
    member_logs.assert_quiet_if_healthy(cluster, [])


def test_the_injected_fault_must_come_first(cluster):
    member_logs.assert_explained(cluster, 0, "wal-damaged")
    with pytest.raises(LabError, match="names no-leader first"):
        member_logs.assert_explained(cluster, 0, "no-leader")
