"""Bring removed members back with their old data, and judge what becomes of them."""

from contextlib import closing
from pathlib import Path

from lab import Lab, writer
from lab.parallel import in_parallel
from lab.writer import Write
from tests.rehearsal.helpers.hazards import firewall, wait_state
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

SURVIVOR = "etcd-0"
LOST = ["etcd-1", "etcd-2"]
OLD_KEYS = 30


def power_off_and_declare_lost(lab: Lab, folder: Path, lost: list[str] = LOST) -> tuple[list[Write], Path]:
    """Power these hosts off and declare them lost. Return the writes and the inventory."""
    writes = broken(lab, lost, "dead")
    return writes, declared_lost(lab, lost, folder / "inventory.yaml")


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


def start_old_quorum(lab: Lab, hosts: list[str]) -> None:
    """Cut the survivor off, boot these hosts, and write OLD_KEYS keys to the quorum that they form."""
    firewall(lab, SURVIVOR, both_ways=True)
    lab.boot(*hosts)
    lab.wait_healthy(hosts)
    with closing(lab.client(hosts[0])) as client:
        for number in range(OLD_KEYS):
            client.put(b"old/%d" % number, b"theirs")


def is_running(lab: Lab, host: str) -> bool:
    return bool(lab.run(host, "pidof etcd", check=False).stdout)


def assert_rejoined(lab: Lab, done: Done, writes: list[Write], *, lost_keys: int | None) -> None:
    """Assert that all hosts are members again, and that the writes of the removed members were counted but not merged."""
    assert_outcome(done, exit=0, outcome="recovered", verdict="unfinished")
    assert {"compare_stale_member", "list_discarded_keys"} <= done.passed_steps
    assert done.summary["lost_keys"] == lost_keys, done.output
    assert [key for key in writer.read_all(lab, SURVIVOR) if key.startswith(b"old/")] == []
    assert_cluster_complete(lab, writes)
    assert left_behind(lab) == []
