"""A survivor that was the leader when its peers lost power hangs on shutdown. The run must not wait for it."""

from datetime import datetime
from pathlib import Path

from lab import Lab, wait
from lab.writer import Write
from requorum.audit.journal.records import ChangeEnded, ChangeIntended
from tests.rehearsal.helpers.killed_runs import entries
from tests.rehearsal.helpers.runbook_runs import (
    Done,
    assert_cluster_complete,
    assert_outcome,
    declared_lost,
    run,
    written,
)

SURVIVOR = "etcd-0"
LOST = ("etcd-1", "etcd-2")


def hang_on_dead_peers(lab: Lab) -> list[Write]:
    """Leave the survivor waiting for a dead peer's reply to GET /version, which a leader sends every 4 s. Return the writes.

    The request uses an existing connection. A leader has four to each peer, and a follower has three. This state cannot be
    saved, because restoring a state reboots the host.
    """
    list_connections = "ss -Htno state established dport = :2380"
    writes = written(lab)
    lab.lead(SURVIVOR)
    wait.until(
        lambda: len(lab.run(SURVIVOR, list_connections).stdout.splitlines()) >= 8,
        "the leader's version requests to both peers",
        30,
    )
    lab.break_hosts(LOST, "dead")
    wait.until(lambda: "timer:(on," in lab.run(SURVIVOR, list_connections).stdout, "a request to a dead peer", 30)
    # The unit's stop timeout must not matter, even if it is infinite.
    folder = "/etc/systemd/system/etcd.service.d"
    text = "[Service]\\nTimeoutStopSec=infinity\\n"
    lab.run(SURVIVOR, f"mkdir -p {folder}; printf '{text}' > {folder}/slow.conf; systemctl daemon-reload")
    return writes


def seconds_to_stop(done: Done) -> float:
    """Return how long it took to stop the survivor."""
    began, ended = (
        datetime.fromisoformat(entry.at.removesuffix("Z"))
        for entry in entries(done)
        if isinstance(entry.record, (ChangeIntended, ChangeEnded)) and "test_stop_survivor[" in entry.record.step
    )
    return (ended - began).total_seconds()


def test_former_leader_that_waits_for_dead_peers_is_stopped_in_time(lab3: Lab, tmp_path: Path) -> None:
    """Its connections are cut, so that it exits without being killed."""
    writes = hang_on_dead_peers(lab3)
    done = run(lab3, inventory=declared_lost(lab3, LOST, tmp_path / "inventory.yaml"))
    assert_outcome(done, exit=0, outcome="recovered", verdict="lost")
    service_log = lab3.run(SURVIVOR, "journalctl -u etcd --no-pager -o cat").stdout
    assert "code=killed, status=9/KILL" not in service_log
    assert seconds_to_stop(done) < 15
    assert_cluster_complete(lab3, writes, [SURVIVOR])
