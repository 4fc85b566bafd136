"""Replace members that crash on their data, differ from the others, or are named with --replace."""

from lab import Lab, wait
from lab.kubelet import MANIFESTS
from tests.rehearsal.conftest import Labs
from tests.rehearsal.helpers.degraded_clients import Clients
from tests.rehearsal.helpers.hazards import (
    assert_never_forced,
    change_a_value,
    healthy_with_writes,
    refused,
    start,
    stop,
)
from tests.rehearsal.helpers.kubeadm_clusters import VERSION, assert_control_plane, create
from tests.rehearsal.helpers.loads import unexpected_errors
from tests.rehearsal.helpers.member_logs import assert_explained
from tests.rehearsal.helpers.restores import assert_refused, kill_after, run_unchanged
from tests.rehearsal.helpers.runbook_runs import (
    Done,
    assert_cluster_complete,
    assert_outcome,
    left_behind,
    run,
    written,
)
from tests.rehearsal.helpers.torn_pages import DB, tear_a_page, wait_for_log, zero_pages

CRASHES = "etcd crashes on its data"


def assert_repaired(lab: Lab, done: Done, verdict: str, *says: str) -> None:
    print(done.output)
    assert_outcome(done, exit=0, outcome="recovered", verdict=verdict, says=["3 of 3 members", *says])
    assert_never_forced(done)
    assert left_behind(lab) == []


def test_crashing_members_are_replaced_under_load(past3: Lab) -> None:
    healthy_with_writes(past3)
    past3.lead("etcd-0")
    tear_a_page(past3, "etcd-2")
    assert CRASHES in run(past3, "checks/").flat
    kill_after(past3, "test_back_up_replaced_data[etcd-2.example.com] change 1")
    assert_outcome(run(past3, "--abort"), exit=0, outcome="aborted", verdict="degraded")
    start(past3, ["etcd-2"])
    clients = Clients(past3, ["etcd-2"])
    with clients.load:
        kill_after(past3, "RemoveMember")
        assert_repaired(past3, run(past3), "unfinished", CRASHES)
    assert unexpected_errors(clients.load.failed) == []
    clients.assert_no_write_lost()

    past3.run("etcd-2", "systemctl stop etcd && cp -a /var/lib/etcd/member /root/old && systemctl start etcd")
    past3.wait_healthy()
    writes = written(past3, 20)
    past3.run("etcd-2", "systemctl stop etcd && rm -r /var/lib/etcd/member && mv /root/old /var/lib/etcd/member")
    start(past3, ["etcd-2"])
    wait_for_log(past3, "etcd-2", "panic: tocommit")
    assert_explained(past3, "etcd-2", "entries-lost")
    assert_repaired(past3, run(past3), "degraded", CRASHES, "tocommit")
    assert_cluster_complete(past3, writes)


def test_a_crashing_member_does_not_count_for_a_quorum(lab3: Lab) -> None:
    writes = healthy_with_writes(lab3)
    tear_a_page(lab3, "etcd-2")
    assert_explained(lab3, "etcd-2", "database-damaged")
    lab3.power_off("etcd-1")
    done = run(lab3, "--lost", "etcd-1.example.com")
    assert (done.summary["verdict"], done.summary["survivor"]) == ("lost", "etcd-0.example.com"), done.output
    assert "2 of 3 members" in done.flat, done.output
    assert_cluster_complete(lab3, writes, ["etcd-0", "etcd-2"])


def test_a_diverged_leader_is_replaced_under_load(labs: Labs) -> None:
    lab = labs(release="trixie")
    writes = healthy_with_writes(lab)
    change_a_value(lab, "etcd-2")
    lab.lead("etcd-2")
    clients = Clients(lab, ["etcd-2"])
    with clients.load:
        says = ["another value than on etcd-0.example.com", "etcdctl move-leader"]
        assert_outcome(run(lab, "--plan"), exit=0, outcome="plan", verdict="degraded", says=says)
        kill_after(lab, "test_back_up_replaced_data[etcd-2.example.com] change 1")
        assert_repaired(lab, run(lab), "degraded", "Its data differs")
        assert_repaired(lab, run(lab, "--replace", "etcd-2.example.com"), "degraded", "named with `--replace`")
    assert unexpected_errors(clients.load.failed) == []
    clients.assert_no_write_lost()
    assert_cluster_complete(lab, writes)


def test_without_a_majority_the_operator_names_the_survivor(lab3: Lab) -> None:
    writes = healthy_with_writes(lab3)
    two = ("--replace", "etcd-1.example.com", "--replace", "etcd-2.example.com")
    assert_refused(run_unchanged(lab3, *two), "A quorum needs 2, and 1 would be left", verdict="degraded")
    change_a_value(lab3, "etcd-2")
    lab3.run("etcd-0", f"systemctl stop etcd && sed -i 's/value 5 /value 6 /g' {DB} && systemctl start etcd")
    lab3.wait_healthy()
    refused(lab3, "unproven", ["3 different versions", "--survivor etcd-1.example.com"], of_all=True)
    kill_after(lab3, "RemoveMember", "--survivor", "etcd-1.example.com")
    assert_repaired(lab3, run(lab3), "degraded")
    assert_cluster_complete(lab3, writes)


def test_a_member_with_a_write_of_its_own_is_replaced_only_if_that_loss_is_accepted(lab3: Lab) -> None:
    """A separate etcd writes to its database, which then has another revision at the same Raft index."""
    writes = healthy_with_writes(lab3)
    stop(lab3, ["etcd-2"])
    lab3.run(
        "etcd-2",
        f"""set -e; mkdir /root/alone; cp -a /var/lib/etcd/member /root/alone/
etcd --data-dir /root/alone --force-new-cluster > /dev/null 2>&1 & alone=$!
ETCDCTL_API=3 etcdctl --command-timeout=20s put /only/here 1; kill $alone; wait $alone || true
cat /root/alone/member/snap/db > {DB}""",
    )
    for _ in range(8):  # The member skips as many entries as that etcd has applied, so these must change no key.
        lab3.etcdctl("etcd-0", "del /no/such/key")
    start(lab3, ["etcd-2"])
    lab3.wait_healthy()
    assert_refused(run_unchanged(lab3), "/only/here: not on etcd-0.example.com", "--accept-loss", verdict="unproven")
    kill_after(lab3, "RemoveMember", "--accept-loss")
    assert_repaired(lab3, run(lab3), "unfinished", "Writes that only the replaced members have are lost")
    assert_cluster_complete(lab3, writes)


def test_a_crashing_kubeadm_member_is_replaced(labs: Labs) -> None:
    lab = labs(topology="kubeadm", kubernetes=VERSION)
    objects = create(lab, "cp-0", "torn", 60)
    lab.run("cp-2", f"mv {MANIFESTS}/etcd.yaml /root/")
    wait.until(lambda: not lab.run("cp-2", "pidof etcd || true").stdout.strip(), "etcd stops", 90, 0.5)
    lab.run("cp-2", f"{zero_pages('/torn-10')}\nmv /root/etcd.yaml {MANIFESTS}/")
    wait_for_log(lab, "cp-2", "panic: ", "cat /var/log/pods/kube-system_etcd-*/etcd/*.log")
    done = run(lab)
    print(done.output)
    assert_outcome(done, exit=0, outcome="recovered", verdict="degraded", says=[CRASHES, "3 of 3 members"])
    assert_control_plane(lab, objects)
