"""The fake k3s has the traps of the real one, so that wrong advice fails in test_k3s.py."""

import pytest

from lab import k3s
from lab.writer import missing
from tests.rehearsal.conftest import Labs
from tests.rehearsal.helpers.k3s_clusters import DATA, Cluster


@pytest.fixture
def cluster(labs: Labs) -> Cluster:
    return Cluster.healthy(labs)


def assert_ends(cluster: Cluster, host: str, command: str, code: int, says: str) -> None:
    done = cluster.lab.run(host, command, check=False)
    assert done.returncode == code, done.stderr
    assert says in done.stderr


def test_a_host_has_no_etcd_and_a_join_is_checked(cluster: Cluster) -> None:
    lab = cluster.lab
    search = "command -v etcd etcdctl etcdutl; pidof etcd; systemctl list-unit-files --no-legend 'etcd*'"
    assert lab.run("etcd-0", search, check=False).stdout == ""
    assert lab.run("etcd-0", "k3s --version").stdout.startswith("k3s version v1.")
    assert_ends(cluster, "etcd-0", "k3s kubectl get nodes", 1, "does not know")

    cluster.empty("etcd-2", also=("tls", "cred", "token"))
    k3s.wait_ready(lab, "etcd-0")
    assert_ends(cluster, "etcd-2", "k3s server --token wrong", 1, "wrong password")
    assert_ends(cluster, "etcd-2", f"k3s server --token K10{'0' * 64}::server:x", 1, "CA hash")

    lab.run("etcd-2", "systemd-run --unit=other --service-type=notify k3s server --server= --cluster-init")
    assert list(cluster.member_ids("etcd-2")) == ["etcd-2"]
    lab.run("etcd-2", f"systemctl stop other && rm -r {k3s.HOME}/db")
    assert_ends(cluster, "etcd-2", "k3s server", 1, "newer than datastore")
    assert_ends(cluster, "etcd-2", f"k3s server -t {k3s.password(lab, 'etcd-0')}", 1, "certificate verify failed")

    lab.run("etcd-2", f"rm -r {k3s.HOME}/tls {k3s.HOME}/cred")
    assert_ends(cluster, "etcd-2", "k3s server", 0, "duplicate node name found")
    cluster.remove_member("etcd-2", through="etcd-0")
    lab.run("etcd-2", "systemctl start k3s")
    cluster.assert_complete()


def test_a_removed_member_rejoins_only_with_a_server(cluster: Cluster) -> None:
    old_wal = cluster.wal_inode("etcd-2")
    cluster.remove_member("etcd-2", through="etcd-0")
    cluster.wait_for_log("etcd-2", "has been removed from the cluster")
    cluster.stop("etcd-2")
    assert_ends(cluster, "etcd-2", "k3s server --server=", 1, "tombstone")
    cluster.lab.run("etcd-2", "systemctl start k3s")
    cluster.assert_complete()
    cluster.assert_kept_aside("etcd-2", old_wal)


def test_a_restore_needs_the_token_and_brings_back_the_ca(cluster: Cluster) -> None:
    lab = cluster.lab
    token = k3s.token(lab, "etcd-2")
    lab.run("etcd-2", f"k3s etcd-snapshot save --name mine && mv {k3s.HOME}/db/snapshots/mine-etcd-2* /root/snapshot")
    restore = "k3s server --cluster-reset --cluster-reset-restore-path /root/snapshot"
    cluster.stop("etcd-0", "etcd-1")
    cluster.empty("etcd-2", also=("tls", "cred", "token"))
    assert_ends(cluster, "etcd-2", restore, 1, "while server URL is set")
    assert_ends(cluster, "etcd-2", f"{restore} --server= --token=", 1, "needs --token")
    assert_ends(cluster, "etcd-2", f"{restore} --server= --token=wrong", 1, "different token")
    assert_ends(cluster, "etcd-2", f"{restore} --server=", 0, "restart without --cluster-reset flag now")
    assert_ends(cluster, "etcd-2", "k3s server --cluster-reset --server=", 1, "reset-flag")
    assert_ends(cluster, "etcd-2", f"{restore} -s x --server=", 1, "two forms")
    assert_ends(cluster, "etcd-2", f"{restore} --server= --agent-token=", 0, "restart without --cluster-reset flag now")
    assert_ends(cluster, "etcd-2", "k3s server", 1, "newer than datastore")
    assert lab.run("etcd-2", f"{restore} --server= --log /root/log && grep -q 'restart without' /root/log").stderr == ""
    lab.run("etcd-2", f"grep -x 'force-new-cluster: true' {DATA}/config && systemctl start k3s")
    assert k3s.token(lab, "etcd-2") == token
    assert list(cluster.member_ids("etcd-2")) == ["etcd-2"]
    assert missing(cluster.writes, cluster.read("etcd-2")) == []
