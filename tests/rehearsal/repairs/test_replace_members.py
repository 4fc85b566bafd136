"""Replace members that crash on their data, or differ from the others."""

from lab import Lab
from tests.rehearsal.helpers.hazards import (
    assert_never_forced,
    change_a_value,
    healthy_with_writes,
    start,
)
from tests.rehearsal.helpers.interruptions import At, kill
from tests.rehearsal.helpers.member_logs import assert_explained
from tests.rehearsal.helpers.runbook_runs import (
    Done,
    assert_cluster_complete,
    assert_outcome,
    left_behind,
    run,
    written,
)

DB = "/var/lib/etcd/member/snap/db"


def assert_replaced(lab: Lab, done: Done, verdict: str) -> None:
    assert_outcome(done, exit=0, outcome="recovered", verdict=verdict)
    assert_never_forced(done)
    assert left_behind(lab) == []


def test_a_member_that_was_rolled_back_is_replaced(past3: Lab) -> None:
    """It has acknowledged entries that it no longer has, so it crashes at the leader's first heartbeat."""
    past3.lead("etcd-0")
    past3.run("etcd-2", "systemctl stop etcd && cp -a /var/lib/etcd/member /root/old && systemctl start etcd")
    past3.wait_healthy()
    writes = written(past3, 20)
    past3.run("etcd-2", "systemctl stop etcd && rm -r /var/lib/etcd/member && mv /root/old /var/lib/etcd/member")
    start(past3, ["etcd-2"])
    assert_explained(past3, "etcd-2", "entries-lost")

    done = run(past3)
    assert_replaced(past3, done, "degraded")
    assert "back_up_replaced_data" in done.passed_steps
    assert_cluster_complete(past3, writes)


def test_without_a_majority_the_operator_names_the_survivor(lab3: Lab) -> None:
    """All three members differ, and the quorum depends on those that are replaced. The run is killed between them."""
    writes = healthy_with_writes(lab3)
    change_a_value(lab3, "etcd-2")
    lab3.run("etcd-0", f"systemctl stop etcd && sed -i 's/value 5 /value 6 /g' {DB} && systemctl start etcd")
    lab3.wait_healthy()
    kill(lab3, "--survivor", "etcd-1.example.com", after=At(step="remove_while_voting", change="RemoveMember"))
    assert_replaced(lab3, run(lab3), "degraded")
    assert_cluster_complete(lab3, writes)
