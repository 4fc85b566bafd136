"""The forced process leads the joins, and is restarted while the other members accept writes."""

from contextlib import ExitStack
from itertools import pairwise
from pathlib import Path

import pytest

from lab import Lab, writer
from lab.load import Load
from tests.rehearsal.helpers.loads import longest_wait, steady_load, unexpected_errors
from tests.rehearsal.helpers.meetings import run_with_pause
from tests.rehearsal.helpers.runbook_runs import assert_cluster_complete, assert_outcome, broken, left_behind
from tests.rehearsal.helpers.sabotage import LOST, sabotaged

pytestmark = pytest.mark.bump_revision(False)

RESTART = "test_restart_survivor[etcd-0.example.com] change 1"
FORCED = "grep -qa ETCD_FORCE_NEW_CLUSTER /proc/$(pidof etcd)/environ"
ELECTION_SECONDS = 2.5


def test_the_other_members_accept_writes_during_the_restart(lab3: Lab, tmp_path: Path) -> None:
    """The leadership is handed over, so no client waits for an election timeout."""
    broken(lab3, LOST, "destroyed")
    loads: list[Load] = []
    with ExitStack() as running:

        def begin() -> None:
            lab3.run("etcd-0", FORCED)
            loads.append(running.enter_context(steady_load(lab3, LOST)))

        done = run_with_pause(lab3, RESTART, begin, tmp_path / "meet")
    load = loads[0]
    puts = load.writes
    print(f"\n{len(puts)} writes, {len(load.failed)} errors, the slowest in {longest_wait(puts):.2f} s")
    assert_outcome(done, exit=0, outcome="recovered", verdict="lost", says=["3 of 3 members"])
    assert lab3.run("etcd-0", FORCED, check=False).returncode == 1
    assert unexpected_errors(load.failed) == []  # a write that is on its way to the old leader can be dropped
    ends = [put.ended for put in puts if put.revision is not None]
    assert max(later - earlier for earlier, later in pairwise(ends)) < ELECTION_SECONDS
    stored = writer.read_all(lab3, "etcd-0")
    assert all(put.key.encode() in stored for put in puts if put.revision is not None)
    assert left_behind(lab3) == []


def test_a_resumed_run_does_not_restart_one_of_two_voters(lab3: Lab, tmp_path: Path) -> None:
    writes = broken(lab3, LOST, "destroyed")
    killed = sabotaged(lab3, {"point": "test_join[etcd-2.example.com] change 1", "how": "before"})
    assert killed.returncode == -9, killed.stdout
    forced = lab3.run("etcd-0", f"{FORCED} && pidof etcd").stdout
    at_restart = []
    done = run_with_pause(
        lab3, RESTART, lambda: at_restart.append(lab3.run("etcd-0", "pidof etcd").stdout), tmp_path / "meet"
    )
    assert_outcome(done, exit=0, outcome="recovered", verdict="unfinished", says=["3 of 3 members"])
    assert at_restart == [forced]
    assert lab3.run("etcd-0", FORCED, check=False).returncode == 1
    assert_cluster_complete(lab3, writes)
    assert left_behind(lab3) == []
