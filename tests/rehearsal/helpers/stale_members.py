"""Bring removed members back with their old data, and judge what becomes of them."""

import re
from collections.abc import Callable
from pathlib import Path

from lab import Lab
from lab.parallel import in_parallel
from lab.writer import Write
from tests.rehearsal.helpers.hazards import wait_state
from tests.rehearsal.helpers.runbook_runs import (
    Done,
    assert_cluster_complete,
    assert_outcome,
    broken,
    declared_lost,
    left_behind,
    state,
    written,
)
from tests.rehearsal.helpers.sabotage import sabotaged

Labs = Callable[..., Lab]

SURVIVOR = "etcd-0"
LOST = ["etcd-1", "etcd-2"]
DO_NOT_FORCE = (
    "Do not force a new cluster manually. To undo the changes so far, run `pytest runbook/ --abort --inventory"
)
REVISIONS_NOTE = re.compile(
    r"note 47 (\S+): The removed member is at revision \d+, the survivor at \d+\.".replace(" ", r"\s+")
)
"""Matches the note of step 47, however it is wrapped, and captures the host."""
RESTORED = "Every host is back in its original state."


def lab_and_lost(labs: Labs, members: int) -> tuple[Lab, list[str]]:
    """Return a lab with that many members, and all its hosts except the survivor."""
    lab = labs() if members == 3 else labs(members=members)
    return lab, [host.short for host in lab.hosts[1:]]


def power_off_and_declare_lost(lab: Lab, folder: Path, lost: list[str] = LOST) -> tuple[list[Write], Path]:
    """Power these hosts off and declare them lost. Return the writes and the inventory."""
    writes = broken(lab, lost, "dead")
    return writes, declared_lost(lab, lost, folder / "inventory.yaml")


def killed(lab: Lab, point: str, inventory: Path, how: str = "before") -> None:
    """Kill a run with SIGKILL just before or after this change."""
    done = sabotaged(lab, {"point": point, "how": how}, inventory=inventory)
    assert done.returncode == -9, done.stdout


def with_uncommitted_writes(lab: Lab, folder: Path) -> tuple[list[Write], Path]:
    """Give the survivor 12 uncommitted writes that no other member has, power all hosts off, and boot it alone."""

    def make() -> list[Write]:
        writes = written(lab)
        lab.lead(SURVIVOR)
        in_parallel(lambda host: lab.run(host, "kill -STOP $(pidof etcd)"), LOST)
        put = lambda n: lab.etcdctl(SURVIVOR, "--command-timeout=2s", "put", f"alone/{n}", "x", check=False)  # noqa: E731
        in_parallel(put, range(12))
        lab.power_off(SURVIVOR, *LOST)
        lab.boot(SURVIVOR)
        return writes

    return state(lab, "a-tail-of-its-own", make), declared_lost(lab, LOST, folder / "inventory.yaml")


def boot_until_rejected(lab: Lab, old: list[str]) -> None:
    """Boot these hosts, and wait until their etcd has reached the survivor and exited."""
    lab.boot(*old)
    for host in old:
        wait_state(lab, host, "inactive")


def assert_fenced_last(lab: Lab, done: Done, old: list[str]) -> None:
    """Assert that the run during which these hosts came back has fenced them."""
    for host in old:
        assert f"{host}.example.com came back and is now fenced" in done.flat
        assert not lab.run(host, "systemctl start etcd; pidof etcd", check=False).stdout


def assert_rejoined(lab: Lab, done: Done, writes: list[Write], old: list[str], *says: str) -> None:
    """Assert that all hosts are members, and that the run reported both revisions for each host in `old`."""
    number = len(lab.hosts)
    assert_outcome(
        done, exit=0, outcome="recovered", verdict="unfinished", says=[f"{number} of {number} members", *says]
    )
    assert sorted(REVISIONS_NOTE.findall(done.output)) == [f"{host}.example.com" for host in old], done.output
    assert_cluster_complete(lab, writes)
    assert left_behind(lab) == []
