"""Every procedure works under a plain `docker run` and under supervisord, where Requorum changes only data."""

from pathlib import Path

import pytest

from lab import Lab, docker_run, wait, writer
from lab.spec import DATA_ONLY
from requorum.etcd.bump import MARGIN
from tests.rehearsal.conftest import Labs
from tests.rehearsal.helpers import quotas as quota
from tests.rehearsal.helpers.data_only import assert_survives_power_loss, empty, init, reconfigure, recover
from tests.rehearsal.helpers.hazards import assert_never_forced
from tests.rehearsal.helpers.restores import (
    LATE_KEY,
    assert_refused,
    assert_restored,
    assert_succeeded,
    back_up,
    corrupt,
    erase,
    fill,
    keys_of,
    put,
    run_unchanged,
)
from tests.rehearsal.helpers.runbook_runs import assert_outcome, written


@pytest.fixture(params=DATA_ONLY)
def lab(request: pytest.FixtureRequest, labs: Labs, tmp_path: Path) -> Lab:
    healthy = labs(topology=request.param, past=True)
    init(healthy, tmp_path)
    return healthy


@pytest.mark.parametrize("topology", ["docker-run", "supervisord"])
@pytest.mark.bump_revision(False)
def test_lost_quorum_at_first_contact(labs: Labs, tmp_path: Path, topology: str) -> None:
    """Requorum has never seen the two emptied members run."""
    lab = labs(topology=topology, past=True)
    writes = written(lab, 50)
    empty(lab, lab.hosts[1:])
    init(lab, tmp_path)
    recover(lab, writes, verdict="lost")
    assert put(lab, lab.hosts[0], LATE_KEY, b"not bumped") < MARGIN
    assert_survives_power_loss(lab, writes)


@pytest.mark.bump_revision(True)
def test_start_replacement_and_bump(lab: Lab) -> None:
    writes = written(lab, 50)
    assert_outcome(run_unchanged(lab, "checks/"), exit=0, outcome="checks", verdict="healthy")

    lab.break_hosts(lab.hosts, "stopped")
    assert_outcome(run_unchanged(lab, "--plan"), exit=0, outcome="plan", verdict="restartable")
    assert_never_forced(recover(lab, writes, verdict="restartable"))

    empty(lab, lab.hosts[:1])
    assert_never_forced(recover(lab, writes, verdict="degraded"))

    erase(lab, lab.hosts[:2])
    recover(lab, writes, verdict="lost")
    assert put(lab, lab.hosts[0], LATE_KEY, b"bumped") > MARGIN


def test_salvage_and_restore(lab: Lab, tmp_path: Path) -> None:
    original = fill(lab)
    keys = f"{len(writer.read_all(lab, lab.hosts[0]))} keys"
    backup = back_up(lab, tmp_path / "backups")

    corrupt(lab, lab.hosts)
    assert_succeeded(recover(lab, [], verdict="restore"), "This run will salvage", "Data loss: None.", keys)
    assert_restored(lab, original)

    put(lab, lab.hosts[0], LATE_KEY, b"lost")
    erase(lab, lab.hosts)
    assert_succeeded(recover(lab, [], "--restore", str(backup), verdict="restore"), "3 of 3 members", keys)
    assert_survives_power_loss(lab, [])
    assert_restored(lab, original)


def test_undelete_and_quota_repair(lab: Lab) -> None:
    first = lab.hosts[0]
    revision = put(lab, first, LATE_KEY, b"deleted by mistake")
    lab.etcdctl(first, "del", LATE_KEY.decode())
    # Now only a temporary etcd can bring the key back, from the WAL.
    lab.etcdctl(first, f"compact --physical {put(lab, first, b'/later', b'kept')}")
    recover(lab, [], "--undelete=/rehearsal/", f"--from-revision={revision}", verdict="undelete")
    assert keys_of(lab, first)[LATE_KEY].value == b"deleted by mistake"

    reconfigure(lab, {"quota-backend-bytes": str(quota.QUOTA)})
    writes = quota.fill(lab, keys=2)
    wait.until(lambda: "NOSPACE" in lab.etcdctl(first, "alarm list").stdout, "the alarm is raised", 15)
    assert_refused(run_unchanged(lab, "--quota", "64MiB"), str(quota.RAISED), verdict="unfinished")
    assert_never_forced(recover(lab, writes, verdict="unfinished"))
    assert lab.etcdctl(first, "alarm list").stdout == ""


def test_container_with_rm_is_never_stopped(labs: Labs, tmp_path: Path) -> None:
    lab = labs(topology="docker-run")
    survivor = lab.hosts[0]
    lab.run(survivor, f"docker rm --force {docker_run.CONTAINER}")
    lab.run(survivor, f"sed 's/--restart always/--rm/' {docker_run.CREATE} | sh")
    lab.wait_healthy()
    written(lab, 5)
    init(lab, tmp_path)
    erase(lab, lab.hosts[1:])
    assert_refused(run_unchanged(lab), "--rm", verdict="lost")
