"""An operator pastes Requorum's commands on three k3s servers. etcd is real, and k3s is a fake (lab/standins/k3s.py)."""

import base64
from functools import partial
from pathlib import Path

import pytest

from lab import LabError, k3s, wait
from tests.rehearsal.conftest import Labs
from tests.rehearsal.helpers.k3s_clusters import DATA, NEEDS_DECISION, Cluster, Operator, read_blocks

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


def fingerprint(cluster: Cluster, host: str) -> str:
    """Return the state of a stopped server's unit, and the checksums of its settings and data."""
    files = "find /etc/rancher /etc/systemd/system /var/lib/rancher -type f -exec cksum {} + | sort"
    return cluster.lab.run(host, f"systemctl show k3s -p ActiveState -p InvocationID; {files}").stdout


def test_a_healthy_cluster_is_left_alone_and_a_stopped_server_is_started(cluster: Cluster, operator: Operator) -> None:
    members = cluster.member_ids()
    operator.init("etcd-1")
    assert operator.requorum("check").returncode == 0
    operator.follow()
    assert operator.pasted == []

    cluster.stop("etcd-2")
    cluster.write("etcd-0")
    before = fingerprint(cluster, "etcd-2")
    assert operator.requorum("check").returncode != 0
    refusal = operator.requorum("recover")
    assert refusal.returncode == NEEDS_DECISION
    assert fingerprint(cluster, "etcd-2") == before
    operator.follow()
    assert operator.pasted == read_blocks(refusal.stdout)[:-1]
    cluster.assert_complete()
    assert cluster.member_ids() == members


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


@pytest.mark.parametrize("host", ["etcd-0", "etcd-1"])
def test_a_damaged_server_rejoins(cluster: Cluster, operator: Operator, host: str) -> None:
    members = cluster.member_ids()
    old_wal = cluster.wal_inode(host)
    cluster.damage_database(host)
    k3s.wait_ready(cluster.lab, "etcd-2")
    cluster.write("etcd-2")
    for server in cluster.lab.hosts:  # The fake k3s has no S3, so it behaves as if that were down.
        cluster.lab.run(server, f"echo 'etcd-s3: true' >> {k3s.CONFIG}")
    operator.init("etcd-2")
    operator.follow()
    assert not operator.has_pasted(RESET)
    cluster.assert_complete()
    assert [name for name, member in cluster.member_ids().items() if member != members[name]] == [host]
    cluster.assert_kept_aside(host, old_wal)


@pytest.mark.parametrize("host", ["etcd-0", "etcd-1"])
def test_a_removed_server_rejoins(cluster: Cluster, operator: Operator, host: str) -> None:
    operator.init("etcd-2")
    old_wal = cluster.wal_inode(host)
    # A server that has the controllers' lock would exit, and could then rejoin without help.
    cluster.stop(host)
    k3s.wait_ready(cluster.lab, "etcd-2")
    cluster.remove_member(host, through="etcd-2")
    cluster.lab.run(host, "systemctl start --no-block k3s")
    cluster.wait_for_log(host, "has been removed from the cluster")
    cluster.write("etcd-2")
    operator.follow()
    assert not operator.has_pasted(RESET)
    cluster.assert_complete()
    cluster.assert_kept_aside(host, old_wal)


def test_damaged_files_on_a_majority(cluster: Cluster, operator: Operator) -> None:
    cluster.write("etcd-0")
    old_wals = {host.short: cluster.wal_inode(host.short) for host in cluster.lab.hosts}
    cluster.damage_database("etcd-1", "etcd-2")
    operator.init("etcd-0")
    operator.follow()
    cluster.assert_complete()
    assert cluster.revision("etcd-0") > BUMPED
    for host, old_wal in old_wals.items():
        cluster.assert_kept_aside(host, old_wal)
    cluster.assert_survives_restart()


def test_a_restart_renews_expired_certificates(cluster: Cluster, operator: Operator) -> None:
    members = cluster.member_ids()
    operator.init("etcd-0")
    sign = "openssl x509 -in client.crt -CA server-ca.crt -CAkey server-ca.key -days 0 -out new && mv new client.crt"
    for host in cluster.lab.hosts:
        cluster.lab.run(host, f"cd {k3s.HOME}/tls/etcd && {sign}")
        has_expired = f"cd {k3s.HOME}/tls/etcd && ! openssl verify -CAfile server-ca.crt client.crt"
        wait.until_passes(partial(cluster.lab.run, host, has_expired), "the certificate has expired", 10)
    operator.follow()
    assert operator.has_pasted("systemctl restart")
    cluster.assert_complete()
    assert cluster.member_ids() == members


def test_a_snapshot_in_the_configured_directory_is_found(cluster: Cluster, operator: Operator) -> None:
    operator.init("etcd-0")
    setting = f"mkdir /srv/snapshots && echo 'etcd-snapshot-dir: /srv/snapshots' >> {k3s.CONFIG}"
    cluster.lab.run("etcd-0", f"{setting} && k3s etcd-snapshot save")
    cluster.empty("etcd-0", "etcd-1", "etcd-2")
    operator.follow("--survivor")
    cluster.assert_complete()
    cluster.assert_survives_restart()
    # Nothing is left that would keep the first server from a reset of its own.
    cluster.stop("etcd-0", "etcd-1", "etcd-2")
    assert "restart without" in cluster.lab.run("etcd-0", f"k3s server {RESET}").stderr


def test_a_full_quota(cluster: Cluster, operator: Operator) -> None:
    lab = cluster.lab
    members = cluster.member_ids()
    for host in lab.hosts:
        settings = "etcd-arg:\n  - quota-backend-bytes=4194304\n  - max-txn-ops=256\n"
        lab.run(host, f"cat >> {k3s.CONFIG} && systemctl restart k3s", stdin=settings)
    k3s.wait_ready(lab)

    def is_full() -> bool:
        try:
            k3s.post(lab, "etcd-0", "kv/put", {"key": "ZmlsbGVy", "value": base64.b64encode(bytes(500_000)).decode()})
        except LabError:
            return "alarms" in k3s.post(lab, "etcd-0", "maintenance/alarm", {"action": "GET"})
        return False

    wait.until(is_full, "etcd raises an alarm", 60)
    operator.init("etcd-0")
    assert operator.requorum("check").returncode != 0
    operator.follow()
    cluster.assert_complete()
    assert cluster.member_ids() == members
    for host in lab.hosts:
        lab.run(host, f"grep -x 'max-txn-ops: 256' {DATA}/config")


def test_a_reinstalled_first_server_has_bootstrapped_a_second_cluster(cluster: Cluster, operator: Operator) -> None:
    cluster.empty("etcd-0", also=("tls", "cred", "token"))
    cluster.lab.run("etcd-0", "systemctl start k3s")
    assert list(cluster.member_ids("etcd-0")) == ["etcd-0"]
    k3s.wait_ready(cluster.lab)
    cluster.write("etcd-1")
    operator.init("etcd-1")
    assert operator.requorum("check").returncode != 0
    operator.follow("--survivor")
    assert operator.has_decided
    assert not operator.has_pasted(RESET)
    cluster.assert_complete()
    cluster.assert_survives_restart()


def test_an_emptied_first_server_has_bootstrapped_beside_the_quorum(cluster: Cluster, operator: Operator) -> None:
    """It keeps its certificates and gets its old ID, so the real leader reaches it, and its etcd panics."""
    cluster.empty("etcd-0")
    cluster.lab.run("etcd-0", "systemctl start --no-block k3s")
    cluster.wait_for_log("etcd-0", "is out of range")
    k3s.wait_ready(cluster.lab, "etcd-1")
    cluster.write("etcd-1")
    operator.init("etcd-1")
    operator.follow("--survivor")
    assert not operator.has_pasted(RESET)
    cluster.assert_complete()


def test_two_dead_hosts(cluster: Cluster, operator: Operator) -> None:
    old_wal = cluster.wal_inode("etcd-2")
    cluster.write("etcd-2")
    cluster.lab.power_off("etcd-0", "etcd-1")
    operator.init("etcd-2")
    operator.follow("--lost")
    assert operator.has_decided
    cluster.assert_complete("etcd-2")
    assert cluster.revision("etcd-2") > BUMPED
    cluster.assert_kept_aside("etcd-2", old_wal)


def test_a_second_cluster_has_the_majority_of_the_servers(cluster: Cluster, operator: Operator) -> None:
    cluster.write("etcd-1")
    old_wal = cluster.wal_inode("etcd-1")
    cluster.stop("etcd-1")
    cluster.empty("etcd-0", "etcd-2")
    for host in ("etcd-0", "etcd-2"):
        cluster.lab.run(host, "systemctl start k3s")
    assert sorted(cluster.member_ids("etcd-0")) == ["etcd-0", "etcd-2"]
    operator.init("etcd-1")
    assert operator.requorum("check").returncode != 0
    operator.follow(f"--survivor (?:etcd-1|{cluster.lab.host('etcd-1').address})")
    assert operator.has_decided
    cluster.assert_complete()
    cluster.assert_kept_aside("etcd-1", old_wal)
