"""Flannel with etcd in a container: the only member needs Docker, Docker needs flanneld, and flanneld needs that member."""

from pathlib import Path

import pytest

from lab import Lab, flannel
from tests.rehearsal.conftest import Labs
from tests.rehearsal.helpers.flannel_hosts import assert_flannel_serves
from tests.rehearsal.helpers.hazards import LOST, refused
from tests.rehearsal.helpers.planted_secrets import plant, run_and_search
from tests.rehearsal.helpers.runbook_runs import assert_cluster_complete, assert_outcome, declared_lost, run, written

DOCKER_START_TIME = "systemctl show docker.service -p ExecMainStartTimestampMonotonic --value"


@pytest.fixture
def lab(labs: Labs) -> Lab:
    lab = labs(topology="container", flannel=True)
    flannel.wait_ready(lab)
    return lab


@pytest.fixture
def inventory(lab: Lab, tmp_path: Path) -> Path:
    """Return an inventory that declares all hosts lost except the first."""
    return declared_lost(lab, LOST, tmp_path / "inventory.yaml")


def test_docker_keeps_running_if_the_subnet_is_the_same(lab: Lab, inventory: Path) -> None:
    """The unit passes a secret to `docker run`, which the run must not record."""
    survivor = lab.hosts[0]
    secret = plant(lab)
    leases = flannel.leases(lab, survivor)
    docker_started = lab.run(survivor, DOCKER_START_TIME).stdout
    writes = written(lab, 20)
    lab.break_hosts(LOST, "dead")

    done = run_and_search(lab, secret, inventory)
    assert_outcome(done, exit=0, outcome="recovered", verdict="lost")
    assert_cluster_complete(lab, writes, [survivor])
    assert_flannel_serves(lab, [survivor], leases, [survivor])
    assert lab.run(survivor, DOCKER_START_TIME).stdout == docker_started


def test_docker_is_restarted_for_a_new_subnet(lab: Lab, inventory: Path) -> None:
    """The survivor's lease has expired, so flanneld gets a new subnet. Docker restarts, and the only member with it."""
    survivor = lab.hosts[0]
    flannel.v2(lab, survivor, "-X DELETE", f"{flannel.PREFIX}/subnets?recursive=true")
    lab.break_hosts(LOST, "dead")
    docker_started = lab.run(survivor, DOCKER_START_TIME).stdout

    assert_outcome(run(lab, inventory=inventory), exit=0, outcome="recovered", verdict="lost")
    assert lab.run(survivor, DOCKER_START_TIME).stdout != docker_started
    assert_flannel_serves(lab, [survivor], flannel.leases(lab, survivor), [survivor])
    written(lab, 20, [survivor.short])


def test_docker_flanneld_deadlock_after_reboot_is_refused(lab: Lab, inventory: Path) -> None:
    """The run changes nothing, and the commands that it prints end the deadlock."""
    survivor = lab.hosts[0]
    # As in RHEL's package, Docker also requires flanneld at boot.
    lab.run(survivor, f"systemctl add-requires docker.service {flannel.UNIT} && sync")
    lab.power_off(*lab.hosts)
    lab.boot(survivor)

    refusal = refused(lab, "lost", ["flannel-docker-deadlock"], inventory=inventory)
    remedy = "systemctl disable flanneld && systemctl start docker"
    assert remedy in refusal.output
    lab.run(survivor, remedy)
    assert_outcome(run(lab, inventory=inventory), exit=0, outcome="recovered", verdict="lost")
    lab.run(survivor, "systemctl start flanneld && systemctl enable flanneld && systemctl restart docker")
    lab.wait_healthy([survivor], within=30)
    written(lab, 20, [survivor.short])
