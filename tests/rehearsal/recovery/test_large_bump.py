"""The usual Kubernetes recovery: the database is large, so the survivor's copy is forced and bumped in the background."""

import json
import random
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, suppress
from pathlib import Path

import pytest

from lab import Lab, LabError, wait, writer
from lab.writer import Write
from requorum.audit.journal.file import Journal
from requorum.audit.plan_comparison import compare
from requorum.etcd.bump import MARGIN
from requorum.hosts.changes import sandbox
from requorum.hosts.procedures.bump.early_copy import SMALLEST_BYTES
from tests.rehearsal.conftest import Labs
from tests.rehearsal.helpers.approvals import approve
from tests.rehearsal.helpers.bumps import LOST, POD, SURVIVOR, assert_recovered, lowest_revision, writing
from tests.rehearsal.helpers.restores import kill_after
from tests.rehearsal.helpers.runbook_runs import (
    Done,
    assert_cluster_complete,
    assert_outcome,
    left_behind,
    run,
    written,
)
from tests.rehearsal.helpers.sabotage import assert_bumped_once, sabotaged

pytestmark = pytest.mark.bump_revision(True)

BEGUN = "A second copy is forced and bumped in the background"
MADE_AGAIN = "The copy that was begun in the background is made again"
ADOPTED = "#: stage the copy that was made in the background"
EXPORTS = ("| cksum", "next_page")
UNCOMMITTED = b"/registry/pods/default/uncommitted"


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
    survivor = lab.host(SURVIVOR)
    if (leader := lab.leader()) != survivor:
        status = json.loads(lab.etcdctl(survivor, "endpoint status -w json").stdout)
        lab.etcdctl(leader, f"move-leader {status[0]['Status']['header']['member_id']:x}")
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
    assert done.exit == 0, done.output
    assert "not fully compared" not in done.flat
    assert_cluster_complete(lab, writes)
    assert_bumped_once(lab, writes)
    assert left_behind(lab) == []


@pytest.mark.parametrize("release", ["bookworm", "trixie"])
def test_copy_is_made_in_the_background_and_no_key_is_exported(labs: Labs, tmp_path: Path, release: str) -> None:
    lab = labs(release=release)
    writes = lose_quorum(lab)
    plan = approve(lab, tmp_path / "plan.json")
    with writing(lab) as load:
        done = run(lab, plan)
    assert_recovered(done, "lost", BEGUN, "Keeping the uncommitted WAL entries", "are as planned")
    assert not compare(entry.record for entry in Journal(done.journal).entries()).deviations
    commands = commands_of(done)
    assert ADOPTED in commands, done.output
    assert [text for text in EXPORTS if text in commands] == []
    assert lowest_revision(load) > MARGIN, "a client was served before the bump"
    assert UNCOMMITTED in writer.read_all(lab, SURVIVOR)
    assert_whole(lab, writes, done)


@pytest.mark.parametrize("where", ["CopyTree .*etcd-data", "CommitWal", "AdoptCopy"])
def test_killed_run_is_aborted_or_resumed(labs: Labs, where: str) -> None:
    lab = labs()
    writes = lose_quorum(lab)
    kill_after(lab, where)
    assert list(lab.data_directory(SURVIVOR).glob("*-bump.*"))
    assert_outcome(run(lab, "--abort"), exit=0, outcome="aborted", verdict="lost")
    assert not list(lab.data_directory(SURVIVOR).glob("*-bump*"))

    database = lab.data_directory(SURVIVOR) / "member/snap/db"  # The abort may have restarted etcd.
    wait.until(lambda: time.time() - database.stat().st_ctime > 4, "the database has settled", 30)
    kill_after(lab, where)
    assert_whole(lab, writes, run(lab))


@pytest.mark.parametrize("fault", ["sandbox killed", "connection cut", "power loss"])
def test_fault_in_the_background_costs_only_time(labs: Labs, tmp_path: Path, fault: str) -> None:
    lab = labs()
    writes = lose_quorum(lab)
    # The sandbox's script is a descendant of the sshd that serves the background connection.
    parent = "p=$(ps -o ppid= -p $p | tr -d ' ')"
    own_sshd = f"p=$(pgrep -x {sandbox.NAME}); until [[ $(< /proc/$p/comm) == sshd* ]]; do {parent}; done"
    commands = {"sandbox killed": f"pkill -9 -x {sandbox.NAME}", "connection cut": f"{own_sshd}; kill -9 $p"}
    with ThreadPoolExecutor(max_workers=1) as pool:
        # The run waits before its first fence, so the only sandbox is that of the background.
        first = pool.submit(
            sabotaged, lab, {"change": "WriteFile", "step": "test_fence", "how": "meet", "meet": str(tmp_path)}
        )
        frozen = f"until pkill -STOP -x {sandbox.NAME}; do sleep 0.01; done"
        lab.run(SURVIVOR, frozen, timeout=90)
        if fault == "power loss":
            lab.power_off(SURVIVOR)
            lab.boot(SURVIVOR)
        else:
            lab.run(SURVIVOR, f"{commands[fault]}; pkill -CONT -x {sandbox.NAME}; true")
        (tmp_path / "go").touch()
        output = " ".join(first.result().stdout.split())
    assert "Traceback" not in output
    if fault != "power loss":
        assert (first.result().returncode, MADE_AGAIN in output) == (0, True), output
    assert_whole(lab, writes, run(lab))
