"""Lose writes that clients have seen, and judge the revision bump that follows."""

from lab import Lab
from lab.load import Load, numbered_writes
from requorum.audit.journal.records import Noted
from tests.rehearsal.helpers.journals import step_name
from tests.rehearsal.helpers.killed_runs import entries
from tests.rehearsal.helpers.restores import put
from tests.rehearsal.helpers.runbook_runs import Done, assert_outcome, count_bumps

SURVIVOR, LOST = "etcd-0", ["etcd-1", "etcd-2"]
POD = b"/registry/pods/default/web"
COMPACTED = "required revision has been compacted"


def write_pods(lab: Lab, host: str, count: int) -> int:
    """Update one pod `count` times, and return the last revision."""
    return max(put(lab, lab.host(host), POD, b"version %d" % number) for number in range(count))


def watch(lab: Lab, host: str, since: int) -> str:
    """Watch the pods from the revision after `since` for three seconds, as a client that reconnects does."""
    where, paths = lab.host(host), lab.host(host).certificates
    assert paths is not None
    access = f"--endpoints {where.client_url} --cacert {paths.ca} --cert {paths.peer} --key {paths.peer_key}"
    command = f"ETCDCTL_API=3 timeout 3 etcdctl {access} watch --prefix /registry/ --rev {since + 1}"
    return lab.run(host, f"{command} 2>&1; true").stdout


def lose_ahead_of_survivor(lab: Lab) -> int:
    """Let the other members continue without the survivor, and cut their power. Return the revision a watcher saw."""
    before = write_pods(lab, SURVIVOR, 1)
    lab.break_hosts([SURVIVOR], "stopped")
    lab.wait_healthy(LOST)
    seen = write_pods(lab, LOST[0], 300)
    assert "version 299" in watch(lab, LOST[0], before)
    lab.power_off(*LOST)
    lab.run(SURVIVOR, "systemctl start --no-block etcd")
    lab.wait_peers_listen([SURVIVOR])
    return seen


def bumps_on(lab: Lab, host: str) -> int:
    """Return how many bumps a member's revision contains."""
    return count_bumps(write_pods(lab, host, 1))


def writing(lab: Lab) -> Load:
    """Return a client that writes to the survivor so often that it is among the first to be served."""
    return Load([numbered_writes(lab, [SURVIVOR], "/during/", timeout=1)], pause=0.01)


def lowest_revision(load: Load) -> int:
    """Return the lowest revision that a client was told. Raises ValueError if no write was acknowledged."""
    return min(write.revision for write in load.writes if write.revision is not None)


def assert_recovered(done: Done, verdict: str) -> None:
    assert_outcome(done, exit=0, outcome="recovered", verdict=verdict)


def assert_fully_compared(done: Done) -> None:
    """Assert that the survivor was compared with its backup. That step writes a note only if it leaves out some keys."""
    assert "compare_with_backup" in done.passed_steps, done.output
    notes = [entry.record for entry in entries(done) if isinstance(entry.record, Noted)]
    assert [note.text for note in notes if step_name(note.step) == "compare_with_backup"] == []
