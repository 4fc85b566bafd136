"""The command that a refusal prints continues, and a killed run is resumed without its flags."""

import shlex
from collections.abc import Callable

from lab import Lab
from tests.rehearsal.helpers.hazards import LATER, command_after, stale_member_running
from tests.rehearsal.helpers.runbook_runs import assert_cluster_complete, assert_outcome, run, written
from tests.rehearsal.helpers.sabotage import sabotaged


def kill_before(lab: Lab, step: str, *flags: str) -> None:
    killed = sabotaged(lab, {"point": f"{step} change 1", "how": "before"}, *flags)
    assert killed.returncode == -9, killed.stdout


def test_one_refusal_has_every_decision_and_a_resumed_run_remembers_them(labs: Callable[..., Lab]) -> None:
    lab = labs(members=5)
    writes, away = stale_member_running(lab)[:-LATER], ["etcd-1", "etcd-2"]
    lab.break_hosts(away, "dead")
    lost = [word for host in away for word in ("--lost", lab.host(host).name)]
    done = run(lab, "--survivor", "etcd-4.example.com")
    says = ["[host-not-declared-lost]", "[survivor-behind]", "`--survivor etcd-4.example.com --accept-loss`"]
    assert_outcome(done, exit=6, outcome="refused", verdict="unproven", says=says)
    assert shlex.split(command_after(done, "these decisions, run:"))[-6:] == [*lost, "--survivor", "etcd-0.example.com"]

    kill_before(lab, "test_stop_survivor[etcd-4.example.com]", *lost, "--survivor=etcd-4.example.com", "--accept-loss")
    says = ["Remembered from recovery", "as `--accept-loss` allows", "3 of 5 members"]
    assert_outcome(run(lab, "-n2"), exit=0, outcome="recovered", verdict="lost", says=says)
    assert_cluster_complete(lab, writes, ["etcd-0", "etcd-3", "etcd-4"])


def test_repeating_the_command_does_not_replace_a_member_twice(lab3: Lab) -> None:
    def member_list() -> str:
        return lab3.etcdctl("etcd-0", "member list").stdout

    writes, original, flag = written(lab3), member_list(), "--replace=etcd-2.example.com"
    kill_before(lab3, "test_remove_marker[etcd-2.example.com]", flag)
    replaced = member_list()
    assert_outcome(run(lab3, flag), exit=0, outcome="recovered", verdict="unfinished", says=["not replaced again"])
    assert member_list() == replaced != original
    assert_cluster_complete(lab3, writes)
