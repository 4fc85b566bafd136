"""Every procedure works under Docker Compose and Podman. The three hosts of each lab are configured differently."""

import re
import shlex
from pathlib import Path

import pytest

from lab import Lab, checksums, compose, images
from lab.spec import WITH_DEFINITION
from tests.rehearsal.conftest import Labs
from tests.rehearsal.helpers.engines import (
    assert_comments_kept,
    assert_no_foreign_secret,
    assert_recovered,
    assert_survives_recreation,
    etcd_processes,
    is_compose,
    lose_quorum,
)
from tests.rehearsal.helpers.hazards import assert_never_forced
from tests.rehearsal.helpers.quotas import assert_quota
from tests.rehearsal.helpers.restores import (
    LATE_KEY,
    MOVED_ASIDE,
    assert_restored,
    assert_succeeded,
    back_up,
    corrupt,
    data_files,
    fill,
    kill_after,
    put,
    run_unchanged,
)
from tests.rehearsal.helpers.runbook_runs import (
    assert_outcome,
    left_behind,
    not_undone,
    run,
    written,
)
from tests.rehearsal.helpers.sabotage import sabotaged

each_survivor = pytest.mark.parametrize("survivor", ["etcd-0", "etcd-1", "etcd-2"])
SLOW_RUNC = """#!/bin/bash
[[ " $* " != *" delete "* ]] || sleep 1.5
exec /usr/sbin/runc "$@"
"""


@pytest.fixture(params=WITH_DEFINITION)
def lab(request: pytest.FixtureRequest, labs: Labs) -> Lab:
    return labs(topology=request.param)


def other_service(lab: Lab) -> str:
    """Return the container and the process of the Compose project's second service."""
    if not is_compose(lab):
        return ""
    return lab.run(
        "etcd-2", f"docker inspect --format '{{{{.Id}}}} {{{{.State.Pid}}}}' etcd-{compose.OTHER_SERVICE}-1"
    ).stdout


@pytest.mark.system("2 of 3 emptied, containers created anew")
def test_lost_quorum(lab: Lab) -> None:
    writes, _ = lose_quorum(lab, "etcd-0")
    untouched = other_service(lab)
    assert_recovered(lab, run(lab), writes, verdict="lost")
    assert other_service(lab) == untouched
    assert_survives_recreation(lab, writes)


def test_published_ports_conflict_only_if_another_container_has_them(labs: Labs) -> None:
    """`docker-proxy` listens for any container. A slow runc keeps etcd's ports open longer after etcd exits."""
    lab, conflict = labs(topology="compose"), "Another process listens on port"
    writes, _ = lose_quorum(lab, "etcd-0")
    lab.run("etcd-2", f"echo {shlex.quote(SLOW_RUNC)} | install /dev/stdin /usr/local/sbin/runc")
    for _ in range(3):
        lab.run("etcd-2", f"docker restart {compose.CONTAINER}")  # resets the delay between restarts
        planned = run(lab, "--plan")
        assert conflict not in planned.flat, planned.output
        assert_outcome(planned, exit=0, outcome="plan", verdict="lost")

    lab.run("etcd-2", f"docker stop {compose.CONTAINER} && docker run -d --name other -p 2380:2380 {images.IDLE}")
    says = ["Left out: etcd-2", f"{conflict} 2380", "(docker-proxy)"]
    assert_outcome(run(lab), exit=0, outcome="recovered", verdict="lost", says=says)
    lab.run("etcd-2", "docker rm -f other && rm /usr/local/sbin/runc")
    assert_recovered(lab, run(lab), writes, verdict="unfinished")


def test_check_and_plan_change_nothing(lab: Lab) -> None:
    assert_outcome(run_unchanged(lab, "checks/"), exit=0, outcome="checks", verdict="healthy")
    lose_quorum(lab, "etcd-2")
    assert_outcome(run_unchanged(lab, "checks/"), exit=1, outcome="failed", verdict="lost")
    planned = run_unchanged(lab, "--plan", "-v")
    assert_outcome(planned, exit=0, outcome="plan", verdict="lost", says=["member add"])
    assert_no_foreign_secret(planned)


@each_survivor
@pytest.mark.bump_revision(False)
def test_abort_restores_files_and_restart_policies(lab: Lab, survivor: str) -> None:
    _, lost = lose_quorum(lab, survivor)
    before = lab.checksums()
    kill_after(lab, f"test_force_new_cluster[{lab.host(survivor).name}] change 1")
    assert etcd_processes(lab, survivor) == ""

    done = run(lab, "--abort")
    assert_outcome(done, exit=0, outcome="aborted", verdict="lost", says=["back in its original state"])
    # An emptied member stays stopped, so what its failed starts created is now fingerprinted. That must not be a WAL.
    attempts = tuple(f"{host.name}: {lab.record.spec.data_dir_of(host)}/member" for host in lost)
    left = not_undone(before, lab.checksums(), ran_on=True)
    # Compose starts the survivor in a new container, which must have the same name and restart policy.
    recreated = re.compile(rf"{lab.host(survivor).name}: container /etcd(-etcd-1)?: \w+ always → \w+ always")
    left = [one for one in left if not recreated.fullmatch(one)]
    assert [one for one in left if not (one.startswith(attempts) and ": absent → " in one and ".wal" not in one)] == []
    assert left_behind(lab) == []
    assert etcd_processes(lab, survivor) != ""


@pytest.mark.system("resumed after a reboot of all hosts")
@each_survivor
@pytest.mark.bump_revision(False)
def test_resume_after_reboots(lab: Lab, survivor: str) -> None:
    """The hosts reboot while the survivor is forced and the others are fenced."""
    writes, lost = lose_quorum(lab, survivor)
    point = f"test_restart_without_force[{lab.host(survivor).name}] change 1"
    killed = sabotaged(lab, {"point": point, "how": "before"})
    assert killed.returncode == -9, killed.stdout
    forced = re.compile("force.new.cluster", re.IGNORECASE)
    assert forced.search(etcd_processes(lab, survivor))

    lab.reboot(*lab.hosts)
    assert not forced.search(etcd_processes(lab, survivor))
    for host in lost:
        assert etcd_processes(lab, host) == ""
        assert lab.run(host, lab.runtime_of(host).state).stdout.startswith("inactive")

    kill_after(lab, f"test_join[{lost[0].name}] change 2")
    assert_recovered(lab, run(lab), writes, verdict="unfinished")
    lab.reboot(*lab.hosts)
    lab.wait_healthy()
    assert_survives_recreation(lab, writes)
    assert_outcome(run(lab, "checks/"), exit=0, outcome="checks", verdict="healthy")


@pytest.mark.system("backup and restore")
def test_backup_and_restore(lab: Lab, tmp_path: Path) -> None:
    original, before = fill(lab), lab.checksums()
    backup = back_up(lab, tmp_path / "backups")
    assert [line for line in checksums.changes(before, lab.checksums()) if ": /backup" not in line] == []
    put(lab, lab.hosts[0], LATE_KEY, b"lost")
    corrupt(lab, lab.hosts)
    old_data = data_files(lab)

    done = run(lab, "--restore", str(backup))
    assert_succeeded(done, "3 of 3 members", "50 keys")
    assert_no_foreign_secret(done)
    assert left_behind(lab) == []
    assert_survives_recreation(lab, [])
    assert_restored(lab, original)
    assert data_files(lab, MOVED_ASIDE) == old_data
    assert_comments_kept(lab)


def test_repairs(lab: Lab) -> None:
    """Stopped members are started. A new quota then adds a setting to each form of configuration."""
    writes, untouched = written(lab, 50), other_service(lab)
    lab.break_hosts(lab.hosts, "stopped")
    for arguments, verdict in (((), "restartable"), (("--quota", "3GiB"), "unfinished")):
        done = run(lab, *arguments)
        assert_recovered(lab, done, writes, verdict=verdict)
        assert_never_forced(done)
    assert_quota(lab, 3 << 30)
    assert other_service(lab) == untouched
    assert_survives_recreation(lab, writes)
    assert_quota(lab, 3 << 30)
