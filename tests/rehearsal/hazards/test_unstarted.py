"""Members that were added with a wrong URL and have never started."""

import pytest

from lab import Lab, wait
from tests.rehearsal.helpers.hazards import LOST, assert_never_forced, empty, healthy_with_writes, recovers
from tests.rehearsal.helpers.interrupted_steps import killed
from tests.rehearsal.helpers.runbook_runs import assert_cluster_complete, assert_outcome, run


def _change_members(lab: Lab, arguments: str) -> None:
    """etcd refuses a change until its members have been connected for five seconds."""
    wait.until(lambda: lab.etcdctl("etcd-0", f"member {arguments}", check=False).returncode == 0, arguments, 30)


def _remove(lab: Lab, host: str) -> None:
    listed = lab.etcdctl("etcd-0", "member list").stdout.splitlines()
    _change_members(
        lab, "remove " + next(line for line in listed if f"{lab.host(host).address}:" in line).split(",")[0]
    )
    empty(lab, [host])


def _add_unused_address(lab: Lab, options: str = "") -> str:
    """Add a member at an address of the lab's own network that no host has. Return how the output describes it."""
    url = f"https://{lab.host('etcd-0').address.rpartition('.')[0]}.99:2380"
    _change_members(lab, f"add typo --peer-urls {url} {options}")
    return f"was added at {url} and has never started"


def test_member_that_cost_the_quorum_is_dropped(lab3: Lab) -> None:
    writes = healthy_with_writes(lab3)
    for host in LOST:
        _remove(lab3, host)
    named = _add_unused_address(lab3)
    killed(lab3, "test_list_only_survivor[etcd-0.example.com] change 1", "after")
    assert_outcome(run(lab3, "--abort"), exit=0, outcome="aborted", verdict="lost")
    assert recovers(lab3, writes, [named]).summary["missing"] == []


@pytest.mark.parametrize(("options", "verdict"), [("", "degraded"), ("--learner", "unfinished")])
def test_with_quorum_it_is_removed_and_the_intended_host_joins(lab3: Lab, options: str, verdict: str) -> None:
    writes = healthy_with_writes(lab3)
    _remove(lab3, "etcd-2")
    named = _add_unused_address(lab3, options)
    done = run(lab3)
    assert_outcome(done, exit=0, outcome="recovered", verdict=verdict, says=[named, "3 of 3 members are healthy"])
    assert_never_forced(done)
    assert_cluster_complete(lab3, writes)
    assert_outcome(run(lab3, "checks/"), exit=0, outcome="checks", verdict="healthy")
