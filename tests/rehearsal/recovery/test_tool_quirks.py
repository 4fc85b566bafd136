"""Data that etcd's own tools misreport, and tools that fail, do not keep a cluster down."""

from collections.abc import Callable

from lab import Lab, wait
from lab.parallel import in_parallel
from lab.spec import Host
from tests.rehearsal.helpers.hazards import wrap_etcdctl
from tests.rehearsal.helpers.power_loss import assert_tail_kept, grow_tail
from tests.rehearsal.helpers.runbook_runs import assert_cluster_complete, assert_outcome, run, written

Labs = Callable[..., Lab]
SURVIVOR, LOST = "etcd-0", ["etcd-1", "etcd-2"]
BUMP = 1_000_000_000


def restore_with_bump(lab: Lab) -> None:
    """Restore every member from one snapshot, as upstream recommends for Kubernetes."""
    lab.etcdctl(SURVIVOR, "snapshot", "save", "/root/snapshot.db")
    snapshot = lab.run(SURVIVOR, "gzip < /root/snapshot.db | base64 -w0").stdout
    members = ",".join(f"{host.etcd_name}={host.peer_url}" for host in lab.hosts)

    def restore(host: Host) -> None:
        lab.run(host, "base64 -d | gzip -d > /root/snapshot.db", stdin=snapshot)
        lab.run(
            host,
            f"etcdctl snapshot restore /root/snapshot.db --name {host.etcd_name} --initial-cluster {members} "
            f"--initial-advertise-peer-urls {host.peer_url} --initial-cluster-token etcd-cluster-1 "
            f"--data-dir /root/restored --bump-revision {BUMP} --mark-compacted && rm -r /var/lib/etcd/member && "
            "mv /root/restored/member /var/lib/etcd/ && chown -R etcd: /var/lib/etcd && systemctl start --no-block etcd",
        )

    in_parallel(lambda host: lab.run(host, "systemctl stop etcd"), lab.hosts)
    in_parallel(restore, lab.hosts)
    lab.wait_healthy()


def test_data_restored_with_a_revision_bump(labs: Labs) -> None:
    """The bump leaves a record without a key, which steps 41 and 45 must not take for a key."""
    lab = labs(release="trixie", v2=True)
    writes = written(lab, 20)
    restore_with_bump(lab)
    later = lab.client(SURVIVOR)
    assert later.put(b"after the restore", b"x") > BUMP
    later.close()
    lab.power_off(*LOST)
    grow_tail(lab, SURVIVOR)
    for host in LOST:
        lab.destroy_data(host)
    lab.boot(*LOST)
    done = run(lab)
    assert_outcome(done, exit=0, outcome="recovered", verdict="lost", says=["3 of 3 members"])
    assert_tail_kept(done)
    assert "not fully compared" not in done.flat
    assert_cluster_complete(lab, writes)


def test_a_store_compacted_at_a_deletion(lab3: Lab) -> None:
    """Before 3.4.34 `snapshot status` then reports a revision that has been compacted."""
    writes = written(lab3, 20)
    lab3.etcdctl(SURVIVOR, "put", "deleted", "x")
    lab3.etcdctl(SURVIVOR, "del", "deleted")
    client = lab3.client(SURVIVOR)
    revision = client.revision()
    client.close()
    lab3.etcdctl(SURVIVOR, "compact", "--physical", str(revision))
    status = "cp /var/lib/etcd/member/snap/db /root/db && ETCDCTL_API=3 etcdctl snapshot status /root/db"
    wait.until(lambda: int(lab3.run(SURVIVOR, status).stdout.split(", ")[1]) == revision - 2, "the compaction", 10)
    lab3.break_hosts(LOST, "destroyed")
    done = run(lab3)
    assert_outcome(done, exit=0, outcome="recovered", verdict="lost", says=["3 of 3 members"])
    assert "not fully compared" not in done.flat
    assert_cluster_complete(lab3, writes)


def test_snapshot_status_fails_on_the_copy(lab3: Lab) -> None:
    """A fake etcdctl crashes on the copied database, and passes everything else to the real one."""
    writes = written(lab3, 20)
    lab3.break_hosts(LOST, "destroyed")
    fake = """#!/bin/bash
[[ $* != *'snapshot status /backup/etcd-data-'* ]] || { echo 'panic: nil pointer dereference' >&2; exit 2; }
exec /usr/bin/etcdctl.real "$@"
"""
    wrap_etcdctl(lab3, fake)
    says = ["`snapshot status` failed on", "Requorum read its 20 keys instead", "3 of 3 members"]
    assert_outcome(run(lab3), exit=0, outcome="recovered", verdict="lost", says=says)
    assert_cluster_complete(lab3, writes)
