"""A recovery under an approved plan: it is refused if something relevant has changed, and only then."""

import signal
import subprocess
from collections.abc import Callable
from pathlib import Path

import pytest

from lab import Lab, masters, wait
from requorum.audit.journal.file import Journal
from requorum.audit.plan_comparison import EARLIER, NOT_PENDING, Comparison, compare
from tests import installs
from tests.rehearsal.helpers.ansible_inventories import Inventories
from tests.rehearsal.helpers.approvals import approve
from tests.rehearsal.helpers.runbook_runs import (
    HANGS,
    assert_cluster_complete,
    assert_outcome,
    broken,
    left_behind,
    run,
    written,
)
from tests.rehearsal.helpers.sabotage import sabotaged

Labs = Callable[..., Lab]
LOST = ["etcd-1", "etcd-2"]
OTHER_OPERATOR = {"SUDO_USER": "grace"}


def comparison_of(journal: Path) -> Comparison:
    comparison = compare(entry.record for entry in Journal(journal).entries())
    assert comparison is not None
    return comparison


def kill(lab: Lab, plan: str, step: str, host: int, change: int, reports: Path | None = None) -> None:
    """Run under the plan, and kill the run after a change."""
    point = f"{step}[{lab.hosts[host].name}] change {change}"
    killed = sabotaged(lab, {"point": point, "how": "after"}, plan, reports=reports)
    assert killed.returncode == -signal.SIGKILL, killed.stdout


@pytest.mark.bump_revision(False)
def test_refusal_then_a_recovery_that_is_killed_and_resumed(lab3: Lab, tmp_path: Path) -> None:
    lab, elsewhere = lab3, tmp_path / "elsewhere"
    writes = broken(lab, LOST, "destroyed")
    outdated = approve(lab, tmp_path / "outdated.json")
    lab.run(
        "etcd-2", "sed -i 's/^ETCD_INITIAL_CLUSTER_STATE=.*/ETCD_INITIAL_CLUSTER_STATE=existing/' /etc/etcd/etcd.conf"
    )
    refused = run(lab, outdated)
    says = [
        "does not cover this recovery",
        "Step 51 (Join the cluster) on etcd-2",
        "planned: -ETCD_INITIAL_CLUSTER_STATE=new",
    ]
    assert_outcome(refused, exit=6, outcome="refused", verdict="lost", says=says)
    assert left_behind(lab) == []

    plan = approve(lab, tmp_path / "plan.json")
    kill(lab, plan, "test_force_new_cluster", 0, 8)
    assert "began under another plan" in run(lab, outdated).flat
    kill(lab, plan, "test_join", 1, 1, elsewhere)
    done = run(lab, plan, "-n2", reports=elsewhere, beside=OTHER_OPERATOR)
    print(refused.output, done.output)
    assert_outcome(done, exit=0, outcome="recovered", verdict="unfinished", says=["resumes under it"])
    assert_cluster_complete(lab, writes)
    statuses = {row.heading: row.status for row in comparison_of(done.journal).rows}
    assert statuses["write /run/requorum-force.env"] == NOT_PENDING
    assert statuses["rm /run/requorum-force.env"] == EARLIER

    assert_outcome(run(lab, plan), exit=0, outcome="healthy", verdict="healthy", says=["was not used"])
    lab.break_hosts(LOST, "destroyed")
    says = ["The member list:", "A recovery has finished since the plan was made"]
    assert_outcome(run(lab, plan, reports=tmp_path / "third"), exit=6, outcome="refused", verdict="lost", says=says)


def test_degraded_cluster_that_takes_writes_and_elects_another_leader(lab3: Lab, tmp_path: Path) -> None:
    lab, left = lab3, ["etcd-0", "etcd-1"]
    lab.break_hosts(["etcd-2"], "destroyed")
    lab.wait_healthy(left)
    written(lab, 20, left)
    plan, leader = approve(lab, tmp_path / "plan.json"), lab.leader()
    follower = next(host for host in lab.hosts[:2] if host != leader)
    members = lab.etcdctl(leader, "member list").stdout.splitlines()
    lab.etcdctl(leader, f"move-leader {next(line for line in members if follower.address in line).split(',')[0]}")
    wait.until(lambda: lab.leader() == follower, what="the other leader", within=15)
    writes = written(lab, 50, left)
    done = run(lab, plan, reports=tmp_path / "elsewhere", beside=OTHER_OPERATOR)
    print(done.output)
    assert_outcome(done, exit=0, outcome="recovered", verdict="degraded", says=["are as planned"])
    assert comparison_of(done.journal).deviations == []
    assert_cluster_complete(lab, writes)


def test_static_pods_and_ansible_from_a_wheel_on_another_control_node(labs: Labs, tmp_path: Path) -> None:
    venv = installs.with_borrowed_dependencies(tmp_path / "venv", str(installs.build_wheel(tmp_path)))
    lab = labs(topology="static-pod")
    masters.wait_ready(lab)
    writes = broken(lab, [host.short for host in lab.hosts[1:]], "destroyed")
    group = "[etcd]\n" + "".join(f"{host.name}\n" for host in lab.hosts)
    for name in ("here", "there"):
        (tmp_path / name).mkdir()
    here, there = (Inventories(lab, tmp_path / name, "hosts", group.encode()) for name in ("here", "there"))
    plan = approve(lab, tmp_path / "plan.json", here.requorum)
    done = subprocess.run(
        [venv / "bin/requorum", "recover", "-i", there.requorum, plan, "-n3"],
        cwd=tmp_path / "there", env=installs.environment(**OTHER_OPERATOR), stdin=subprocess.DEVNULL,
        capture_output=True, text=True, timeout=HANGS,
    )  # fmt: skip
    print(done.stdout)
    assert (done.returncode, "are as planned" in done.stdout) == (0, True), done.stdout + done.stderr
    [journal] = tmp_path.glob("there/reports/*/*/journal.jsonl")
    assert comparison_of(journal).deviations == []
    assert_cluster_complete(lab, writes)
