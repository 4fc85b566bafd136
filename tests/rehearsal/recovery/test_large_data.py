"""The usual Kubernetes recovery: the database is large, so its copies are bumped and fetched in the background."""

import json
import random
import re
from contextlib import closing, suppress
from pathlib import Path

import pytest

from lab import Lab, LabError, wait, writer
from lab.writer import Write
from requorum.audit.journal.records import BackupVerified, Noted
from requorum.audit.plan_comparison import compare
from requorum.etcd.bump import MARGIN
from requorum.hosts.changes import sandbox
from requorum.hosts.changes.archive import find_fault
from requorum.hosts.procedures.bump.early_copy import SMALLEST_BYTES
from tests.rehearsal.conftest import Labs
from tests.rehearsal.helpers.approvals import approve
from tests.rehearsal.helpers.bumps import (
    LOST,
    POD,
    SURVIVOR,
    assert_fully_compared,
    assert_recovered,
    bumps_on,
    lowest_revision,
    writing,
)
from tests.rehearsal.helpers.interruptions import At, kill
from tests.rehearsal.helpers.killed_runs import entries
from tests.rehearsal.helpers.runbook_runs import (
    Done,
    assert_cluster_complete,
    assert_outcome,
    left_behind,
    run,
    written,
)

pytestmark = pytest.mark.bump_revision(True)

ADOPTED = "#: stage the copy that was made in the background"
EXPORTS = ("| cksum", "next_page")
UNCOMMITTED = b"/registry/pods/default/uncommitted"
DATA_ARCHIVE = f"{SURVIVOR}.example.com-data.tar.gz"
SNAPSHOT_ARCHIVE = f"{SURVIVOR}.example.com-snapshot-after.tar.gz"


def lose_quorum(lab: Lab) -> list[Write]:
    """Fill a cluster as Kubernetes does, with a compaction and later history. The survivor has an uncommitted write."""
    generator = random.Random(1)
    with closing(lab.client(SURVIVOR, 30)) as client:
        for number in range(SMALLEST_BYTES // 1_000_000 + 2):
            revision = client.put(b"/registry/secrets/default/%d" % number, generator.randbytes(1_000_000))
        lab.etcdctl(SURVIVOR, f"compact --physical {revision}")
        client.put(POD, b"an older pod")
        client.put(POD, b"a pod")
    writes = written(lab, 20)
    lab.lead(SURVIVOR)
    with closing(lab.client(SURVIVOR, 1)) as client:
        wait.until(client.healthy, "the survivor leads", 30)
        lab.power_off(*LOST)
        with suppress(LabError):
            client.put(UNCOMMITTED, b"timed out")
        wait.until(lambda: not client.has_leader(), "the survivor has no leader", 30)
    lab.boot(*LOST, wipe=True)
    return writes


def commands_of(done: Done) -> str:
    records = map(json.loads, done.journal.read_text(encoding="utf-8").splitlines())
    return "\n".join(record.get("command", "") for record in records)


def assert_whole(lab: Lab, writes: list[Write], done: Done) -> None:
    assert_recovered(done, "lost")
    assert_fully_compared(done)
    assert_cluster_complete(lab, writes)
    assert UNCOMMITTED in writer.read_all(lab, SURVIVOR)
    assert bumps_on(lab, LOST[0]) == 1
    assert not list(lab.data_directory(SURVIVOR).glob("*-bump.*")), "a staged copy is left"
    assert find_fault(done.copies / SNAPSHOT_ARCHIVE) == ""
    assert left_behind(lab) == []


def assert_data_fetched_after_the_first_write(done: Done) -> None:
    assert find_fault(done.copies / DATA_ARCHIVE) == ""
    events = []
    for entry in entries(done):
        match entry.record:
            case Noted(topic="writable"):
                events.append("writable")
            case BackupVerified(copy=copy) if copy.endswith(DATA_ARCHIVE):
                events.append("fetched")
    assert events.index("writable") < events.index("fetched")


def test_no_copy_keeps_the_cluster_down_and_no_key_is_exported(labs: Labs, tmp_path: Path) -> None:
    """The run follows an approved plan, and the inventory asks for every backup on the control node."""
    lab = labs(release="trixie")
    writes = lose_quorum(lab)
    inventory = tmp_path / "inventory.yaml"
    text = re.sub(r"(?m)^backup:.*\n( .*\n)*", "", lab.inventory_path.read_text(encoding="utf-8"))
    inventory.write_text(text + "backup: {fetch: all}\n", encoding="utf-8")
    plan = approve(lab, tmp_path / "plan.json", inventory)
    with writing(lab) as load:
        done = run(lab, plan, inventory=inventory)
    assert_whole(lab, writes, done)
    assert not compare(entry.record for entry in entries(done)).deviations
    commands = commands_of(done)
    assert ADOPTED in commands, done.output
    assert [text for text in EXPORTS if text in commands] == []
    assert lowest_revision(load) > MARGIN, "a client was served before the bump"
    assert_data_fetched_after_the_first_write(done)


def test_data_without_pending_writes_is_fetched_once(lab3: Lab) -> None:
    with closing(lab3.client(SURVIVOR, 30)) as client:
        for number in range(10):
            client.put(b"/large/%d" % number, random.Random(number).randbytes(1_000_000))
    writes = written(lab3, 20)
    lab3.break_hosts([lab3.host(name) for name in LOST], "destroyed")
    done = run(lab3, is_watched=False)
    assert_recovered(done, "lost")
    assert_cluster_complete(lab3, writes)
    assert_data_fetched_after_the_first_write(done)
    assert "finish_inspection" in done.passed_steps
    assert "was not inspected" not in done.flat
    assert "Fetch the database" not in commands_of(done)
    assert not (done.copies / SNAPSHOT_ARCHIVE).exists()
    lab3.run(SURVIVOR, "test -s /backup/etcd-snapshot-after-*/snapshot.db")


def test_a_fault_in_the_background_costs_only_time(lab3: Lab) -> None:
    """The sandbox of the early copy is killed, so a later step makes that copy again."""
    writes = lose_quorum(lab3)
    kill_first_sandbox = f"until pid=$(pidof -s {sandbox.NAME}); do sleep 0.01; done; kill -9 $pid"
    lab3.run(SURVIVOR, "cat > /root/kill-sandbox && systemd-run bash /root/kill-sandbox", stdin=kill_first_sandbox)
    done = run(lab3)
    assert_whole(lab3, writes, done)
    assert ADOPTED not in commands_of(done)


def test_an_abort_discards_the_early_copy(lab3: Lab) -> None:
    """The run is killed right after its backup, while the host may still be working on the copy."""
    lose_quorum(lab3)
    kill(lab3, after=At("fence", "StopEtcd"))
    assert list(lab3.data_directory(SURVIVOR).glob("*-bump.*"))
    assert_outcome(run(lab3, "--abort"), exit=0, outcome="aborted", verdict="lost")
    assert not list(lab3.data_directory(SURVIVOR).glob("*-bump*"))
