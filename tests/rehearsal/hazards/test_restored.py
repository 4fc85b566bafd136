"""Clusters in which a snapshot was restored, on every host or by hand on just one.

Up to etcd 3.4, the database of a restored cluster keeps listing the old members.
"""

from collections.abc import Callable

import pytest

from lab import Lab
from lab.parallel import in_parallel
from lab.spec import Host
from lab.writer import Write
from tests.rehearsal.helpers.hazards import empty, plans_start, refused, start, stop
from tests.rehearsal.helpers.runbook_runs import assert_cluster_complete, assert_outcome, run, state, written

Labs = Callable[..., Lab]
SAVED = "/root/snapshot.db"


def _restore_everywhere(lab: Lab, token: str) -> None:
    """Restore one snapshot on every host under its old URL, as etcd's documentation describes."""
    lab.etcdctl("etcd-0", "snapshot", "save", SAVED)
    sent = lab.run("etcd-0", f"gzip -9 < {SAVED} | base64 -w0").stdout
    stop(lab, lab.hosts)

    def restore(host: Host) -> None:
        lab.run(host, f"base64 -d | gzip -d > {SAVED}", stdin=sent)
        _restore(lab, host, token)
        lab.run(
            host, f"sed -i 's/^ETCD_INITIAL_CLUSTER_TOKEN=.*/ETCD_INITIAL_CLUSTER_TOKEN={token}/' /etc/etcd/etcd.conf"
        )

    in_parallel(restore, lab.hosts)
    start(lab, lab.hosts)
    lab.wait_healthy()


def _restore(lab: Lab, host: Host, token: str) -> None:
    """Replace a stopped member's data with the snapshot that is on its host."""
    data = lab.record.spec.data_dir
    cluster = ",".join(f"{one.etcd_name}={one.peer_url}" for one in lab.hosts)
    lab.run(
        host,
        f"ETCDCTL_API=3 etcdctl snapshot restore {SAVED} --name {host.etcd_name} --initial-cluster {cluster} "
        f"--initial-advertise-peer-urls {host.peer_url} --initial-cluster-token {token} --data-dir /root/restored && "
        f"rm -rf {data}/member && mv /root/restored/member {data}/ && rm -r /root/restored {SAVED} && "
        f"chown -R etcd: {data}",
    )


@pytest.mark.parametrize("release", ["bookworm", "bullseye", "trixie"])
@pytest.mark.parametrize("replaced", [False, True], ids=["another token", "replaced before"])
def test_members_from_before_a_restore_are_not_counted(labs: Labs, release: str, replaced: bool) -> None:
    """If the old members counted, two of three would seem to be no quorum, and a new cluster would be forced.

    A member that was replaced before a restore with the same token gets back the ID that was removed earlier.
    """
    lab = labs(release=release)

    def make() -> list[Write]:
        writes = written(lab)
        if replaced:
            empty(lab, ["etcd-2"])
            assert run(lab).exit == 0
        _restore_everywhere(lab, "etcd-cluster-1" if replaced else "etcd-cluster-2")
        writes += written(lab, 20)
        assert_cluster_complete(lab, writes)
        empty(lab, ["etcd-0"])
        stop(lab, ["etcd-1", "etcd-2"])
        return writes

    state(lab, "hazard-restored-once" + "-replaced" * replaced, make)
    done = plans_start(
        lab,
        [
            "3 voting members: ",
            "A quorum needs 2",
            "2 members have their data, which is enough for a quorum. Do not force a new cluster",
            "Rejoin: etcd-0.example.com",
        ],
    )
    assert "test_force_new_cluster" not in done.journal.read_text(encoding="utf-8")
    assert "split-history" not in done.flat


@pytest.mark.parametrize("quorum", [False, True], ids=["lost", "answers"])
def test_snapshot_restored_on_one_host_is_discarded(lab3: Lab, quorum: bool) -> None:
    """The member has its old ID and no conflicting WAL entry. If started, it would apply every write twice."""

    def make() -> list[Write]:
        writes = written(lab3)
        lab3.etcdctl("etcd-1", "snapshot", "save", SAVED)
        stop(lab3, lab3.hosts)
        _restore(lab3, lab3.host("etcd-1"), "etcd-cluster-1")
        if quorum:
            start(lab3, ["etcd-0", "etcd-2"])
            lab3.wait_healthy(["etcd-0", "etcd-2"])
        else:
            empty(lab3, ["etcd-2"])
        return writes

    writes = state(lab3, f"hazard-restored-on-one-{quorum}", make)
    if not quorum:  # The operator may have meant to return to the snapshot.
        done = refused(lab3, "unproven", ["[split-history]", "etcd-1.example.com restored no 201"])
        assert "systemctl start" not in done.flat
    again = run(lab3, *(() if quorum else ("--survivor", "etcd-0.example.com")))
    assert_outcome(
        again, exit=0, outcome="recovered", verdict="degraded" if quorum else "lost", says=["3 of 3 members"]
    )
    assert_cluster_complete(lab3, writes)
