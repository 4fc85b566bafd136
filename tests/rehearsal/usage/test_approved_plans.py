"""A recovery under an approved plan: it is refused if something relevant has changed, and only then."""

import subprocess
from pathlib import Path

from lab import Lab, masters, wait
from requorum.audit.journal.file import Journal
from requorum.audit.journal.records import PlanRecorded
from requorum.audit.plan_comparison import Comparison, compare
from tests import installs
from tests.planted import leaks, leaks_in_folder
from tests.rehearsal.conftest import Labs
from tests.rehearsal.helpers.ansible_inventories import Inventories
from tests.rehearsal.helpers.approvals import approve
from tests.rehearsal.helpers.hazards import write_conf
from tests.rehearsal.helpers.interruptions import At, kill
from tests.rehearsal.helpers.journals import step_name
from tests.rehearsal.helpers.killed_runs import entries
from tests.rehearsal.helpers.planted_secrets import etcd_group, plant
from tests.rehearsal.helpers.runbook_runs import (
    HANGS,
    Done,
    assert_cluster_complete,
    assert_outcome,
    broken,
    left_behind,
    run,
    written,
)

LOST = ["etcd-1", "etcd-2"]
OTHER_OPERATOR = {"SUDO_USER": "grace"}


def comparison_of(journal: Path) -> Comparison:
    comparison = compare(entry.record for entry in Journal(journal).entries())
    assert comparison is not None
    return comparison


def read_plan_record(done: Done) -> PlanRecorded:
    """Return the run's last comparison of the cluster with its plan."""
    records = [entry.record for entry in entries(done) if isinstance(entry.record, PlanRecorded)]
    assert records, done.output
    return records[-1]


def assert_not_covered(done: Done, verdict: str) -> None:
    assert_outcome(done, exit=6, outcome="refused", verdict=verdict)
    assert read_plan_record(done).result == "differs"
    assert done.summary["changes_made"] == 0


def test_refusal_then_a_recovery_that_is_killed_and_resumed(lab3: Lab, tmp_path: Path) -> None:
    lab = lab3
    writes = broken(lab, LOST, "destroyed")
    outdated = approve(lab, tmp_path / "outdated.json")
    write_conf(lab, "etcd-2", "ETCD_INITIAL_CLUSTER_STATE", "existing")
    refused = run(lab, outdated)
    assert_not_covered(refused, "lost")
    assert "ETCD_INITIAL_CLUSTER_STATE=new" in "\n".join(read_plan_record(refused).differences)
    assert left_behind(lab) == []

    plan = approve(lab, tmp_path / "plan.json")
    kill(lab, plan, before=At("join", "AddMember"))
    # Another operator has none of the journals. The hosts' markers name the plan that is in force.
    elsewhere = tmp_path / "elsewhere"
    assert_not_covered(run(lab, outdated, reports=elsewhere, beside=OTHER_OPERATOR), "unfinished")
    done = run(lab, plan, "-n2", reports=elsewhere, beside=OTHER_OPERATOR)
    assert_outcome(done, exit=0, outcome="recovered", verdict="unfinished")
    assert read_plan_record(done).result == "resumed"
    # It adds only backups: of the cluster that now has quorum, and for the control node that has none yet.
    deviating_steps = {step_name(row.step) for row in comparison_of(done.journal).deviations}
    assert deviating_steps == {"save_snapshot", "back_up_configuration"}
    assert_cluster_complete(lab, writes)

    # The plan does not cover the next outage, although that looks the same.
    lab.break_hosts(LOST, "destroyed")
    assert_not_covered(run(lab, plan, reports=tmp_path / "third"), "lost")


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
    assert_outcome(done, exit=0, outcome="recovered", verdict="degraded")
    assert read_plan_record(done).result == "matches"
    assert comparison_of(done.journal).deviations == []
    assert_cluster_complete(lab, writes)


def test_static_pods_and_ansible_from_a_wheel_on_another_control_node(labs: Labs, tmp_path: Path) -> None:
    """The plan passes through other hands, so neither it nor the run's records may have a secret of the hosts."""
    venv = installs.with_borrowed_dependencies(tmp_path / "venv", str(installs.build_wheel(tmp_path)))
    lab = labs(topology="static-pod")
    masters.wait_ready(lab)
    secret = plant(lab)
    writes = written(lab, 20)
    lab.break_hosts(lab.hosts[1:], "destroyed")
    group = etcd_group(lab, secret)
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
    assert done.returncode == 0, done.stdout + done.stderr
    [journal] = tmp_path.glob("there/reports/*/*/journal.jsonl")
    assert comparison_of(journal).deviations == []
    secrets = list(secret.values())
    assert leaks(done.stdout + (tmp_path / "plan.json").read_text(), secrets) == []
    assert leaks_in_folder(journal.parent, secrets) == []
    assert_cluster_complete(lab, writes)
