"""Clients that keep using a degraded cluster."""

import json
import time
from pathlib import Path

from lab import Lab, writer
from tests.rehearsal.helpers.loads import longest_wait, steady_load, unexpected_errors
from tests.rehearsal.helpers.runbook_runs import Done, assert_outcome, run


def term(lab: Lab, host: str) -> int:
    """Return the Raft term. A new term means that there was an election."""
    status = json.loads(lab.etcdctl(host, "endpoint status -w json").stdout)
    return int(status[0]["Status"]["raftTerm"])


def others(lab: Lab, gone: list[str]) -> list[str]:
    """Return the short names of the remaining hosts."""
    return [host.short for host in lab.hosts if host.short not in gone]


class Clients:
    """A write load on the remaining members that starts before the loss. No run may disturb it."""

    def __init__(self, lab: Lab, gone: list[str]) -> None:
        self.lab, self.left = lab, others(lab, gone)
        self.load = steady_load(lab, self.left)

    def lose(self, gone: list[str], how: str) -> None:
        """Break hosts under load, and assert that the clients see no more than a leader change."""
        self.lab.break_hosts(gone, how)
        self.lab.wait_healthy(self.left)
        self.load.wait_for_each(20)
        assert unexpected_errors(self.load.failed) == []

    def run(self, *arguments: str, verdict: str, inventory: Path | None = None) -> Done:
        """Run the runbook and assert that no write fails, except during an election that etcd starts by itself."""
        before, began = term(self.lab, self.left[0]), time.monotonic()
        done = run(self.lab, *arguments, inventory=inventory)
        self.load.wait_for_each(20)
        during = [write for write in self.load.writes if write.ended >= began]
        failed = [write for write in during if write.revision is None]
        elected = term(self.lab, self.left[0]) != before
        print(
            f"\n{verdict}: {done.seconds:.0f} s, {len(during)} writes, {len(failed)} errors, the slowest took "
            f"{longest_wait(during):.2f} s, {'an election' if elected else 'no election'}"
        )
        assert_outcome(done, exit=0, outcome="recovered", verdict=verdict)
        assert "test_force_new_cluster" not in done.journal.read_text(encoding="utf-8")
        if elected:
            assert unexpected_errors(failed) == []
        else:
            assert failed == []
        return done

    def assert_no_write_lost(self, hosts: list[str] | None = None) -> None:
        """Assert that the members are equal and have every acknowledged write at its revision. Stop the load first."""
        wanted = [host.short for host in self.lab.hosts] if hosts is None else hosts
        self.lab.wait_healthy(wanted, within=15)
        acknowledged = self.load.acknowledged
        assert len(acknowledged) > 200
        for host in wanted:
            assert writer.missing(acknowledged, writer.read_all(self.lab, host)) == [], host
        assert writer.differences(self.lab, wanted) == []
