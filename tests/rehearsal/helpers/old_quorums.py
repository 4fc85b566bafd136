"""Let removed members form their old quorum again."""

from pathlib import Path

from lab import Lab
from tests.rehearsal.helpers.hazards import firewall
from tests.rehearsal.helpers.killed_runs import changes
from tests.rehearsal.helpers.runbook_runs import assert_outcome, run

THIRTY_OLD_KEYS = "has 30 keys that the kept data lacks, and 0 with another value"
"""How the list of discarded keys reports the writes of the old quorum, with or without a revision bump."""
NO_OLD_KEYS = "shows no key or value that the kept data lacks"


def start_old_quorum(lab: Lab, hosts: list[str]) -> None:
    """Cut the survivor off, boot these hosts, and write 30 keys to the quorum that they form."""
    firewall(lab, lab.hosts[0].short, both_ways=True)
    lab.boot(*hosts)
    write_to_old_quorum(lab, hosts)


def write_to_old_quorum(lab: Lab, hosts: list[str]) -> None:
    """Wait until these hosts form the old quorum, and write 30 keys to it."""
    lab.wait_healthy(hosts)
    for number in range(30):
        lab.etcdctl(hosts[0], "put", f"old/{number}", "theirs")


def assert_fences_and_stops(lab: Lab, inventory: Path, old: list[str], *says: str) -> None:
    """Assert that a run fences the removed members first, then stops at the firewall that keeps them from joining."""
    done = run(lab, inventory=inventory)
    assert_outcome(done, exit=1, outcome="failed", verdict="unfinished", says=[*says, "[peer-port-blocked]"])
    assert {change.step.partition("[")[0] for change in changes(done)} == {"test_fence_stale_member"}
    for host in old:
        assert not lab.run(host, "pidof etcd", check=False).stdout
